package records

import (
	"bytes"
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// authorsPage is the number of records that ServedOnlyBy reads from one snapshot.
const authorsPage = 1024

// ServedOnlyBy reports whether all publishers of a provider satisfy isGone. It checks every publisher that has
// contributed to the provider's registry entry or records, and stops reading records at the first publisher for which
// isGone returns false. For a provider with many records, a later call continues where an earlier one has stopped.
//
// It remembers its progress for providers with more than one page of records.
func (c *Store) ServedOnlyBy(ctx context.Context, provider peer.ID, gone func(publisher peer.ID) bool) (only bool, err error) {
	for decided := false; !decided && err == nil; {
		err = c.s.ReadSnapshot("find the publishers of provider", provider, func(r engine.Reader) error {
			only, decided = false, true
			w, registered, err := engine.Get[rows.Provider](r, provider)
			if err != nil || !registered || !allPublishersGone(w, gone) {
				return err
			}
			number, err := storedProviderNumber(r, provider)
			if err != nil || number == 0 {
				only = true
				return err
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			only, decided, err = checkAuthors(c.s, number, gone)
			return err
		})
	}
	return only && err == nil, err
}

// storedProviderNumber returns the number under which a provider's records are stored, or 0 if it has none.
func storedProviderNumber(r engine.Reader, provider peer.ID) (uint32, error) {
	n, ok, err := engine.GetRow(r, rows.PeerKey(rows.PrefixRenumbered, provider), rows.Decode[rows.Number])
	if err == nil && !ok {
		n, _, err = engine.GetRow(r, rows.PeerKey(rows.PrefixNumber, provider), rows.Decode[rows.Number])
	}
	return uint32(n), err
}

// checkAuthors reads the next page of a provider's records, and reports whether all of their publishers are gone. If decided is false, it
// must be called again.
func checkAuthors(s *state.State, provider uint32, gone func(peer.ID) bool) (allGone, decided bool, err error) {
	authors := s.AuthorsOf(provider)
	r := s.Rows.NewSnapshot()
	defer r.Close() // it fails only if it is closed twice
	if !authors.Complete {
		isFirstPage := authors.Next == nil
		if err := readAuthorsPage(r, provider, &authors); err != nil {
			return false, false, err
		}
		if isFirstPage && authors.Complete {
			s.ForgetAuthors(provider)
		} else {
			s.SaveAuthors(authors)
		}
	}
	for publisher, example := range authors.Examples {
		current := make(map[uint32]uint64)
		if err := addAuthors(r, example, current); err != nil {
			return false, false, err
		}
		name, err := s.Peers.Name(r, publisher)
		switch {
		case err == nil && gone(name):
		case current[publisher] == 0: // only another scan can tell whether the publisher has other records
			s.ForgetAuthors(provider)
			return false, false, nil
		default:
			return false, true, err
		}
	}
	return true, authors.Complete, nil
}

// readAuthorsPage continues the scan of a provider's records.
func readAuthorsPage(r engine.Reader, provider uint32, a *state.Authors) error {
	start := rows.NumberKey(rows.PrefixContext, provider)
	end := rows.KeyEnd(start)
	if a.Next != nil {
		start = a.Next
	}
	a.Next, a.Complete = nil, true
	read := 0
	return engine.Scan(r, start, end, func(key, value []byte) error {
		read++
		if read > authorsPage {
			a.Next, a.Complete = bytes.Clone(key), false
			return engine.ErrStop
		}
		id, err := rows.DecodeID(value)
		if err != nil {
			return err
		}
		return addAuthors(r, id, a.Examples)
	})
}

// addAuthors makes a record the example of each publisher that has written its metadata or has multihashes in it.
func addAuthors(r engine.Reader, id uint64, examples map[uint32]uint64) error {
	rec, ok, err := ReadRecord(r, id)
	if err != nil || !ok {
		return err
	}
	examples[rec.Writer] = id
	err = Generations(r, id, rec, func(g rows.Generation) error {
		examples[g.Publisher] = id
		return nil
	})
	delete(examples, 0) // the number of no publisher
	return err
}

// RetireProvider removes a provider if all publishers in its registry entry satisfy isGone.
func RetireProvider(t *state.Tx, p peer.ID, isGone func(peer.ID) bool) error {
	w, ok, err := engine.Get[rows.Provider](t.Batch, p)
	if err != nil || !ok || !allPublishersGone(w, isGone) {
		return err
	}
	_, err = removeProvider(t, p)
	return err
}

// allPublishersGone reports whether all publishers in a provider's registry entry satisfy isGone.
func allPublishersGone(w rows.Provider, isGone func(peer.ID) bool) bool {
	for _, g := range []rows.Register{w.Last, w.AddrsFrom} {
		if g.Publisher != "" && !isGone(g.Publisher) {
			return false
		}
		if slices.ContainsFunc(g.SeenList, func(s rows.Seen) bool { return !isGone(s.Publisher) }) {
			return false
		}
	}
	return true
}
