package find

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// ProviderInfo is a node's record of a provider. Treat it as immutable once it is shared: to change it, replace it with
// a modified copy. Its JSON encoding matches that of storetheindex, the reference implementation. Times are encoded in
// RFC 3339 format, with a precision of one second.
type ProviderInfo struct {
	// AddrInfo holds the provider's ID and the addresses at which it serves content.
	AddrInfo peer.AddrInfo
	// LastAdvertisement is the newest advertisement that was applied for the provider, or undefined if none has been.
	// LastAdvertisementTime is when that advertisement was applied.
	LastAdvertisement     cid.Cid
	LastAdvertisementTime time.Time `json:",omitzero"`
	// Lag is the number of advertisements left in a running sync.
	Lag int `json:",omitempty"`
	// Publisher is the ID and address of the peer whose chain contains the provider's advertisements. Set it whenever
	// it is known, because storetheindex crashes during a handoff if a record has no Publisher.
	Publisher *peer.AddrInfo `json:",omitempty"`
	// ExtendedProviders is nil if the provider has no extended providers.
	ExtendedProviders *ExtendedProviders `json:",omitempty"`
	// FrozenAt is the last advertisement that was stored completely before the node froze. The node is frozen if
	// FrozenAtTime is not zero.
	FrozenAt     cid.Cid
	FrozenAtTime time.Time `json:",omitzero"`
	// Inactive is true if the provider's publisher is unresponsive. Lookups omit the results of an inactive provider.
	Inactive bool `json:",omitempty"`
	// LastError is the most recent error in syncing the publisher's chain, or empty.
	LastError     string    `json:",omitempty"`
	LastErrorTime time.Time `json:",omitzero"`
	// Replica describes the progress of the responding indexer's replica of the chain. It is set only by an indexer that
	// ingests the publisher, if other members of its pool may keep the publisher too. It is a Signpost extension, and is
	// absent from the answers of frontends and assigners.
	//
	// This is an implementation detail of Signpost.
	Replica *ReplicaProgress `json:",omitempty"`
	// ReadHeight is the number of the chain's advertisements whose removals the responding indexer has applied. It is set
	// like Replica, but by an indexer that no longer stores the publisher's new content.
	ReadHeight uint64 `json:",omitzero"`
	// ReadAgeSeconds is how long ago that indexer's checkpoint last advanced, up to a minute. It is set with ReadHeight.
	ReadAgeSeconds float64 `json:",omitzero"`
	// Heads has the newest known advertisement of the publisher's chain while LastAdvertisement is behind it, for example
	// because an older block is missing. It has several elements if the indexers of a pool differ. It is a Signpost
	// extension.
	Heads []cid.Cid `json:",omitempty"`
}

// ExtendedProviders lists additional providers that serve a provider's content, either for its entire chain or for
// individual context IDs.
type ExtendedProviders struct {
	// Providers lists the extended providers for the entire chain. Metadatas has one element for each of them, and a
	// nil element means that the provider inherits the metadata of the indexed record. Encoding and decoding resize
	// Metadatas to the length of Providers, because the reference implementation's cache crashes if the lengths differ.
	Providers  []peer.AddrInfo               `json:",omitempty"`
	Contextual []ContextualExtendedProviders `json:",omitempty"`
	Metadatas  [][]byte                      `json:",omitempty"`
}

// ContextualExtendedProviders is the set of extended providers for one context ID. If Override is set, the extended
// providers for the entire chain do not apply to that context.
//
// ContextID holds the raw bytes of the context ID. The reference implementation writes them as a JSON string, which
// replaces invalid UTF-8 with U+FFFD. Signpost writes the same string, and for such an ID also writes the exact bytes
// in base64 as "ContextIDBytes". That field takes precedence when decoding.
type ContextualExtendedProviders struct {
	Override  bool
	ContextID string
	Providers []peer.AddrInfo
	Metadatas [][]byte
}

// contextualFields is ContextualExtendedProviders without its methods.
type contextualFields ContextualExtendedProviders

// contextualJSON is the JSON form of a ContextualExtendedProviders.
type contextualJSON struct {
	contextualFields
	ContextIDBytes []byte `json:",omitempty"`
}

// MarshalJSON implements [json.Marshaler].
func (c ContextualExtendedProviders) MarshalJSON() ([]byte, error) {
	wire := contextualJSON{contextualFields: contextualFields(c)}
	if !utf8.ValidString(c.ContextID) {
		wire.ContextIDBytes = []byte(c.ContextID)
	}
	return json.Marshal(wire)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (c *ContextualExtendedProviders) UnmarshalJSON(b []byte) error {
	wire := contextualJSON{contextualFields: contextualFields(*c)}
	if err := json.Unmarshal(b, &wire); err != nil {
		return err
	}
	*c = ContextualExtendedProviders(wire.contextualFields)
	c.ContextID = cmp.Or(string(wire.ContextIDBytes), c.ContextID)
	return nil
}

// MarshalJSON encodes p in the format described at [ProviderInfo].
func (p ProviderInfo) MarshalJSON() ([]byte, error) {
	type plain ProviderInfo
	for _, t := range []*time.Time{&p.LastAdvertisementTime, &p.FrozenAtTime, &p.LastErrorTime} {
		*t = t.UTC().Truncate(time.Second)
	}
	p.ExtendedProviders = p.ExtendedProviders.orNil()
	return json.Marshal(plain(p))
}

// UnmarshalJSON decodes the format that MarshalJSON writes. Any field except the provider's ID may be missing or null.
// It ignores addresses that it cannot parse, and invalid values of LastAdvertisementTime and LastErrorTime. An invalid
// FrozenAtTime is an error, because handoffs depend on it.
func (p *ProviderInfo) UnmarshalJSON(b []byte) error {
	type plain ProviderInfo
	var info plain
	wire := struct {
		// The fields that follow override the fields of this embedded type.
		*plain
		AddrInfo, Publisher   *addrInfo
		LastAdvertisementTime string
		ExtendedProviders     *extendedSet
		FrozenAtTime          string
		LastErrorTime         string
		LastAdvertisement     userinput.Link
		FrozenAt              userinput.Link
		Heads                 []userinput.Link
	}{plain: &info}
	if err := json.Unmarshal(b, &wire); err != nil {
		return err
	}
	provider, err := wire.AddrInfo.value()
	if err != nil {
		return err
	}
	if provider == nil {
		return errors.New("provider record without peer ID")
	}
	info.AddrInfo = *provider
	info.LastAdvertisement, info.FrozenAt = wire.LastAdvertisement.Cid, wire.FrozenAt.Cid
	for _, head := range wire.Heads {
		info.Heads = append(info.Heads, head.Cid)
	}
	info.LastAdvertisementTime, info.FrozenAtTime, info.LastErrorTime = textTime(wire.LastAdvertisementTime),
		textTime(wire.FrozenAtTime), textTime(wire.LastErrorTime)
	if wire.FrozenAtTime != "" && info.FrozenAtTime.IsZero() {
		return fmt.Errorf("provider %s: FrozenAtTime %q is not a time", provider.ID, wire.FrozenAtTime)
	}
	if info.Publisher, err = wire.Publisher.value(); err != nil {
		return err
	}
	info.ExtendedProviders, err = wire.ExtendedProviders.value()
	*p = ProviderInfo(info)
	return err
}

// MarshalJSON encodes x as it appears in the JSON of a [ProviderInfo].
func (x ExtendedProviders) MarshalJSON() ([]byte, error) {
	type plain ExtendedProviders
	x.Metadatas, x.Contextual = resized(x.Metadatas, len(x.Providers)), slices.Clone(x.Contextual)
	for i := range x.Contextual {
		c := &x.Contextual[i] // encode empty lists as [], not null
		c.Providers, c.Metadatas = append([]peer.AddrInfo{}, c.Providers...), append([][]byte{}, resized(c.Metadatas, len(c.Providers))...)
	}
	return json.Marshal(plain(x))
}

// orNil returns x, or nil if x is empty.
func (x *ExtendedProviders) orNil() *ExtendedProviders {
	if x == nil || (len(x.Providers) == 0 && len(x.Contextual) == 0) {
		return nil
	}
	return x
}

// extendedSet is used to decode a set of extended providers, for either a chain or one context ID.
type extendedSet struct {
	Override       bool
	ContextID      string
	ContextIDBytes []byte
	Providers      []addrInfo
	Metadatas      [][]byte
	Contextual     []extendedSet
}

// value converts s to ExtendedProviders, skipping providers without an ID. It returns nil if the result is empty.
func (s *extendedSet) value() (*ExtendedProviders, error) {
	if s == nil {
		return nil, nil
	}
	x := &ExtendedProviders{}
	var err error
	if x.Providers, x.Metadatas, err = withIDs(s.Providers, s.Metadatas); err != nil {
		return nil, err
	}
	for _, c := range s.Contextual {
		set := ContextualExtendedProviders{Override: c.Override, ContextID: cmp.Or(string(c.ContextIDBytes), c.ContextID)}
		if set.Providers, set.Metadatas, err = withIDs(c.Providers, c.Metadatas); err != nil {
			return nil, err
		}
		x.Contextual = append(x.Contextual, set)
	}
	return x.orNil(), nil
}

// withIDs returns the providers that have an ID and the metadata of each.
func withIDs(wire []addrInfo, metadatas [][]byte) (infos []peer.AddrInfo, mds [][]byte, err error) {
	metadatas = resized(metadatas, len(wire))
	for i := range wire {
		info, err := wire[i].value()
		if err != nil {
			return nil, nil, err
		}
		if info != nil {
			infos = append(infos, *info)
			mds = append(mds, metadatas[i])
		}
	}
	return infos, mds, nil
}

// resized returns metadatas truncated or padded with nil to n elements.
func resized(metadatas [][]byte, n int) [][]byte {
	if len(metadatas) == n {
		return metadatas
	}
	out := make([][]byte, n)
	copy(out, metadatas)
	return out
}

// textTime parses an RFC 3339 time. It returns the zero time if s is invalid.
func textTime(s string) time.Time {
	t, err := time.Parse(time.RFC3339, s)
	if err != nil {
		return time.Time{}
	}
	return t
}
