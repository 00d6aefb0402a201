package merge

import (
	"bytes"
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// This file compares the advertisements that a holder has applied beyond its ranges with the ledger of another store.

// extraSearch collects one publisher's storeapi.ExtraAds. They are at the positions in the interval (after, last].
type extraSearch struct {
	storeapi.ExtraAds
	after, last rows.Position
	// filled has the holder's filled spans. Their ads are collected too, even outside that interval.
	filled []rows.Span
}

func (s *extraSearch) includes(pos rows.Position) bool {
	isInTail := s.after < pos && pos <= s.last
	return isInTail || slices.ContainsFunc(s.filled, func(span rows.Span) bool { return span.Has(pos) })
}

// ListExtraAds implements storeapi.Merger.
func (c Store) ListExtraAds(ctx context.Context, publishers []peer.ID, pause func() error) (map[peer.ID]storeapi.ExtraAds, error) {
	sharing, err := c.sharingAds()
	if err != nil {
		return nil, err
	}
	lists := make(map[peer.ID]storeapi.ExtraAds)
	searches := make(map[peer.ID]*extraSearch)
	for _, publisher := range publishers {
		a := c.s.Known(publisher).Assignment
		if a.Role != rows.RoleHolder || sharing[publisher] {
			continue
		}
		search := &extraSearch{after: a.Stop.Pos}
		search.filled = slices.DeleteFunc(slices.Clone(a.Spans), func(s rows.Span) bool { return !s.Filled })
		// After states that the holder has content up to its handoff point, which is untrue if it has only filled spans.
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
		if len(s.Keys) > storeapi.MaxExtraAds {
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

// lastExtraPosition returns an upper bound of the positions at which a holder has content. Beyond it, the holder has applied only
// removals and updates.
func (c Store) lastExtraPosition(publisher peer.ID, a rows.Assignment) (last rows.Position, err error) {
	last = rows.MaxPosition
	if len(a.Above) < 2 {
		return last, nil // an older release has not recorded the newest advertisement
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

// HasExtraAds implements storeapi.Merger.
func (c Store) HasExtraAds(publisher peer.ID, theirs storeapi.ExtraAds) (has bool, err error) {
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
			// A borrowed ad counts here, because the comparison of replicas checks separately that other stores have its content.
			isDone := tookEffect(entry.Verdict) || entry.Outcome() == storeapi.OutcomeBorrowed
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
