package records

import (
	"cmp"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// CheckUpdate returns ErrInvalid if an update exceeds the limits of the registry's rows.
func CheckUpdate(u ProviderUpdate) error {
	if err := rows.CheckAddrs(u.Addrs); err != nil {
		return err
	}
	if err := rows.CheckAddrs(u.PublisherAddrs); err != nil {
		return err
	}
	if u.Extended == nil {
		return nil
	}
	return checkExtended(*u.Extended)
}

func checkExtended(set rows.ExtendedSet) error {
	if len(set.Providers) > rows.MaxRowItems {
		return fmt.Errorf("%d extended providers: %w", len(set.Providers), rows.ErrInvalid)
	}
	for _, p := range set.Providers {
		size := rows.CheckSize("extended provider metadata", len(p.Metadata), 0, rows.MaxMetadataBytes)
		if err := cmp.Or(rows.CheckPeer("extended provider", p.ID), rows.CheckAddrs(p.Addrs), size); err != nil {
			return err
		}
	}
	return nil
}

// CheckProvider returns ErrInvalid if a provider entry is malformed or exceeds the limits of the registry's
// rows.
func CheckProvider(p Provider) error {
	if err := rows.CheckPeer("provider", p.ID); err != nil {
		return err
	}
	if p.Publisher != "" {
		if err := rows.CheckPeer("publisher", p.Publisher); err != nil {
			return err
		}
	}
	if p.LastAd.Defined() {
		if err := rows.CheckCID("last ad", p.LastAd); err != nil {
			return err
		}
	}
	if err := CheckUpdate(ProviderUpdate{Addrs: p.Addrs, PublisherAddrs: p.PublisherAddrs, Extended: p.Extended}); err != nil {
		return err
	}
	for _, set := range p.Contextual {
		size := rows.CheckSize("context ID", len(set.ContextID), 1, rows.MaxContextIDBytes)
		if err := cmp.Or(size, checkExtended(set.ExtendedSet)); err != nil {
			return err
		}
	}
	return nil
}
