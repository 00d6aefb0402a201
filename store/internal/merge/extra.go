package merge

import (
	"bytes"
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// This file compares the advertisements that a holder has applied beyond its ranges with the ledger of another store.

// extraSearch collects the ads of one publisher that a holder has applied beyond its ranges. It looks for them at the positions p with
// after < p <= last.
type extraSearch struct {
	exchange.ExtraAds
	after, last rows.Position
	// filled has the closed ranges that the holder has copied or fetched to restore a replica (rows.Span.Filled). Their ads are collected
	// too, even if their positions are not between the fields after and last.
	filled []rows.Span
}

func (s *extraSearch) includes(pos rows.Position) bool {
	isInTail := s.after < pos && pos <= s.last
	return isInTail || slices.ContainsFunc(s.filled, func(span rows.Span) bool { return span.Has(pos) })
}

// ListExtraAds scans the ledger for the advertisements that this store has applied beyond its ranges, as a holder of the given
// publishers. It omits the chains that have more than MaxExtraAds, or that share advertisements with another.
func (c Store) ListExtraAds(ctx context.Context, publishers []peer.ID, pause func() error) (map[peer.ID]exchange.ExtraAds, error) {
	sharing, err := c.sharingAds()
	if err != nil {
		return nil, err
	}
	lists := make(map[peer.ID]exchange.ExtraAds)
	searches := make(map[peer.ID]*extraSearch)
	for _, publisher := range publishers {
		a := c.s.Known(publisher).Assignment
		if a.Role != rows.RoleHolder || sharing[publisher] {
			continue
		}
		search := &extraSearch{after: a.Stop.Pos}
		search.filled = slices.DeleteFunc(slices.Clone(a.Spans), func(s rows.Span) bool { return !s.Filled })
		// search.After tells other stores that the holder has content up to its checkpoint at the handoff (a.Stop). Set it unless the
		// holder has only filled spans and no ranges, in which case that claim would be false.
		if len(a.Ranges) > 0 || len(search.filled) == 0 {
			search.After = a.Stop.Ad
		}
		switch n := len(a.Ranges); {
		case len(a.Above) > 0:
			if search.last, err = c.lastExtraPosition(publisher, a); err != nil {
				return nil, err
			}
		case n > 0 && a.Ranges[n-1].To != a.Stop.Ad && len(a.Spans) == 0:
			continue
		case len(search.filled) == 0:
			// The holder has no content beyond its ranges, so the ledger need not be scanned.
			lists[publisher] = search.ExtraAds
			continue
		}
		searches[publisher] = search
	}
	if len(searches) == 0 {
		return lists, nil
	}
	err = c.scanLedger(ctx, func(publisher peer.ID, key []byte, entry rows.Ledger) {
		s := searches[publisher]
		if s == nil || entry.Verdict != rows.Applied || !s.includes(entry.Pos) {
			return
		}
		s.Keys = append(s.Keys, bytes.Clone(key))
		if len(s.Keys) > exchange.MaxExtraAds {
			delete(searches, publisher)
		}
	}, pause)
	if err != nil {
		return nil, err
	}
	for publisher, s := range searches {
		lists[publisher] = s.ExtraAds
	}
	return lists, nil
}

// lastExtraPosition returns an upper bound of the positions at which a holder has content. Beyond that position, the holder has applied
// only removals and updates.
func (c Store) lastExtraPosition(publisher peer.ID, a rows.Assignment) (last rows.Position, err error) {
	last = rows.MaxPosition
	if len(a.Above) < 2 {
		// An older release has written a.Above, without the second element, which names the newest applied ad. No tighter bound is known.
		return last, nil
	}
	err = c.s.ReadSnapshot("find the newest content of", publisher, func(r engine.Reader) error {
		entry, known, err := c.currentEntry(r, publisher, c.s.KeySecret.LedgerKey(a.Above[1]))
		if known {
			last = entry.Pos
		}
		return err
	})
	return last, err
}

// HasExtraAds reports whether this store's checkpoint has reached theirs.After, and it has applied all of theirs.Keys.
func (c Store) HasExtraAds(publisher peer.ID, theirs exchange.ExtraAds) (has bool, err error) {
	stand := c.contentEndOf(c.s.Known(publisher))
	err = c.s.ReadSnapshot("compare the ledger of", publisher, func(r engine.Reader) error {
		if theirs.After.Defined() {
			entry, known, err := c.currentEntry(r, publisher, c.s.KeySecret.LedgerKey(theirs.After))
			if err != nil || !known || entry.Pos > stand.Pos {
				return err
			}
		}
		for _, key := range theirs.Keys {
			entry, known, err := c.currentEntry(r, publisher, slices.Concat([]byte{rows.PrefixLedger}, key))
			// A borrowed ad counts as applied, although this store lacks its content. That is safe, because the comparison of replicas
			// checks separately that other stores have each borrowed range.
			isDone := tookEffect(entry.Verdict) || entry.Outcome() == exchange.OutcomeBorrowed
			if err != nil || !known || !isDone {
				return err
			}
		}
		has = true
		return nil
	})
	return has && err == nil, err
}

// currentEntry returns the ledger entry with the given key. known is false if the entry is another publisher's, or is older than the
// last reset of the publisher's progress.
func (c Store) currentEntry(r engine.Reader, publisher peer.ID, key []byte) (entry rows.Ledger, known bool, err error) {
	entry, known, err = engine.GetRow(r, key, rows.Decode[rows.Ledger])
	if err != nil || !known {
		return rows.Ledger{}, false, err
	}
	by, err := c.s.Peers.Name(r, entry.Publisher)
	return entry, err == nil && by == publisher && entry.Pos > c.s.Known(publisher).Progress.Epoch, err
}
