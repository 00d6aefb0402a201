package store

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Provider returns a provider's registry entry. ok is false if there is none.
func (s *Store) Provider(id peer.ID) (p Provider, ok bool, err error) {
	return s.records.Provider(id)
}

// ProviderEntry returns a provider's retrieval addresses and the publisher of its last ad, which is empty if it
// has no ad. ok is false if the provider is not in the registry. ProviderEntry reads only a few rows, whereas
// Provider may read a thousand.
func (s *Store) ProviderEntry(id peer.ID) (addrs []string, publisher peer.ID, ok bool, err error) {
	return s.records.ProviderEntry(id)
}

// ProviderView returns the information about a provider that lookup responses need in addition to its records.
func (s *Store) ProviderView(id peer.ID) (ProviderView, error) {
	return s.records.ProviderView(id)
}

// Providers returns all registry entries, ordered by provider ID.
func (s *Store) Providers() ([]Provider, error) { return s.records.Providers() }

// ProvidersByPublisher returns the IDs of all providers in the registry, grouped by the publisher of their last
// ad.
func (s *Store) ProvidersByPublisher() (map[peer.ID][]peer.ID, error) {
	return s.records.ProvidersByPublisher()
}

// Extended returns the extended provider sets that apply to a record: the chain-level set and the set of the record's
// context. Each is nil if it does not exist.
func (s *Store) Extended(provider peer.ID, contextID []byte) (chain, contextual *ExtendedSet, err error) {
	return s.records.Extended(provider, contextID)
}

// Register sets a provider's retrieval addresses from a signed request with the sequence number seq, adding the
// provider to the registry if necessary. If a later ad contains addresses, they replace the registered addresses. The
// change is durable when Register returns nil.
//
// Register returns ErrOldSequence unless seq is greater than that of the provider's previous request. When
// MaxRegistered is reached, Register evicts expired providers, or returns ErrTooMany if there are none. A provider is
// expired if it is known only through Register, and its last sequence number is below expiryCutoff.
func (s *Store) Register(provider peer.ID, addrs []string, seq, expiryCutoff uint64) error {
	return s.records.Register(provider, addrs, seq, expiryCutoff)
}

// RegisterProvider imports a provider's entry from another indexer. It copies the provider's addresses, last ad,
// publisher and publisher addresses, unless this store knows a later ad. It also copies the extended providers of each
// context, unless this store already has a set for that context. It ignores FrozenAt and LastError.
func (s *Store) RegisterProvider(p Provider) error { return s.records.RegisterProvider(p) }

// RemoveProvider removes a provider's registry entry, extended providers and records, including relayed
// records. It takes constant time, and the space is reclaimed in the background. The removal is durable when
// RemoveProvider returns nil. known reports whether the store had any data for the provider.
//
// Progress marks and the outcomes of ads are kept, so the removed content is not ingested again automatically.
// Ads that are applied or reprocessed later create new records.
func (s *Store) RemoveProvider(provider peer.ID) (known bool, err error) {
	return s.records.RemoveProvider(provider)
}

// ServedOnlyBy reports whether all publishers of a provider satisfy isGone. It checks every publisher that has
// contributed to the provider's registry entry or records, and stops reading records at the first publisher for which
// isGone returns false. For a provider with many records, a later call continues where an earlier one has stopped.
func (s *Store) ServedOnlyBy(ctx context.Context, provider peer.ID, isGone func(publisher peer.ID) bool) (only bool, err error) {
	return s.records.ServedOnlyBy(ctx, provider, isGone)
}
