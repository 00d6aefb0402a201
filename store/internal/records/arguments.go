package records

import (
	"cmp"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// CheckRegistration returns ErrInvalid if a provider's addresses or extended providers exceed the limits of the registry's rows. extended
// may be nil.
func CheckRegistration(addrs []string, extended *rows.ExtendedSet) error {
	if err := rows.CheckAddrs(addrs); err != nil || extended == nil {
		return err
	}
	return checkExtended(*extended)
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
	if err := cmp.Or(CheckRegistration(p.Addrs, p.Extended), rows.CheckAddrs(p.PublisherAddrs)); err != nil {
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
