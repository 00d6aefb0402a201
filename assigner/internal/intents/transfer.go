package intents

import (
	"cmp"
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Transfer replaces indexers by their successors in all pins, drains and exemptions, and reports whether there were any.
func (in *Requests) Transfer(successors map[peer.ID]peer.ID) (changed bool, err error) {
	before := in.Intents
	for _, pin := range before.Pins {
		if !slices.ContainsFunc(pin.Indexers, func(id peer.ID) bool { return successors[id] != "" }) {
			continue
		}
		var indexers []peer.ID
		for _, id := range pin.Indexers {
			indexers = append(indexers, cmp.Or(successors[id], id))
		}
		changed = true
		err = errors.Join(err, in.Pin(pin.Publisher, indexers))
	}
	for _, d := range before.Drains {
		if successor := successors[d.Indexer]; successor != "" {
			changed = true
			drop(&in.Drains, d.Indexer)
			d.Indexer = successor
			err = errors.Join(err, in.Drain(d))
		}
	}
	for _, e := range before.Exempt {
		if successor := successors[e.Indexer]; successor != "" {
			changed = true
			drop(&in.Exempt, e.Indexer)
			e.Indexer = successor
			err = errors.Join(err, in.AddExemption(e))
		}
	}
	return changed, err
}
