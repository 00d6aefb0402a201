package schema

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"
)

const (
	// MaxContextIDBytes bounds Advertisement.ContextID. Source: the IPNI specification.
	MaxContextIDBytes = 64
	// MaxMetadataBytes bounds Advertisement.Metadata and the metadata of each
	// extended provider. Source: the IPNI specification.
	MaxMetadataBytes = 1024
)

// Validate checks the fields of the advertisement, but not its signatures. It requires that:
//
//   - Entries is defined, and ContextID and all metadata are within their size limits.
//   - Provider and the IDs of the extended providers are valid peer IDs.
//   - A removal has no extended providers.
//   - A non-empty list of extended providers includes the advertisement's own provider.
//
// All errors match [ErrMalformed]. A valid advertisement may still be rejected by [Advertisement.CheckIngest].
func (a *Advertisement) Validate() error {
	if n := len(a.ContextID); n > MaxContextIDBytes {
		return fmt.Errorf("%w: context ID of %d bytes, limit %d", ErrMalformed, n, MaxContextIDBytes)
	}
	if n := len(a.Metadata); n > MaxMetadataBytes {
		return fmt.Errorf("%w: metadata of %d bytes, limit %d", ErrMalformed, n, MaxMetadataBytes)
	}
	if !a.Entries.Defined() {
		return fmt.Errorf("%w: no entries link", ErrMalformed)
	}
	main, err := a.ProviderID()
	if err != nil {
		return err
	}
	return a.validateExtended(main)
}

func (a *Advertisement) validateExtended(main peer.ID) error {
	xp := a.ExtendedProvider
	if xp == nil {
		return nil
	}
	if a.IsRm {
		return fmt.Errorf("%w: a removal advertisement must not have extended providers", ErrMalformed)
	}
	found := len(xp.Providers) == 0 // an empty list is valid: it removes all extended providers
	for i := range xp.Providers {
		p := &xp.Providers[i]
		id, err := parsePeerID(p.ID)
		if err != nil {
			return fmt.Errorf("extended provider %w", err)
		}
		if n := len(p.Metadata); n > MaxMetadataBytes {
			return fmt.Errorf("%w: extended provider %s: metadata of %d bytes, limit %d", ErrMalformed, p.ID, n, MaxMetadataBytes)
		}
		found = found || id == main
	}
	if !found {
		return fmt.Errorf("%w: the extended providers do not include the ad's own provider %s", ErrMalformed, a.Provider)
	}
	return nil
}

// CheckIngest checks whether an advertisement that passed Verify can be applied. If not, it returns
// [ErrEntriesWithoutMetadata]. The error is permanent, but does not affect later advertisements in the chain.
//
// The rule comes from storetheindex, which enforces it only when it applies an advertisement.
func (a *Advertisement) CheckIngest() error {
	if !a.IsRm && len(a.Metadata) == 0 && a.Entries != NoEntries {
		return ErrEntriesWithoutMetadata
	}
	return nil
}
