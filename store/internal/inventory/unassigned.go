package inventory

import (
	"context"
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// maxExamined is the maximum number of providers that the Unassigned method examines. The assigner waits for that
// method whenever it reads the store's roles, so the method's cost must be bounded.
const maxExamined = 20_000

// maxSampled is the number of a provider's records in which eachProvider looks for content.
const maxSampled = 16

// Unassigned describes content that lookups return although its publisher is not assigned to the store. Both lists are
// sorted.
type Unassigned struct {
	Publishers []peer.ID // publishers that are not assigned to the store
	Relayed    []peer.ID // providers with records stored for a storetheindex daemon
}

// Unassigned reports the content whose publishers are not assigned to the store. It ignores peers that isAllowed
// rejects, because lookups do not return their content. It reads a few records of each provider.
//
// The main check lists the publishers without a role that have a nonzero multihash count and any item.
//
// In case the counts are wrong, Unassigned also checks the publisher of one record per provider. This sample can miss a
// publisher, but it does detect a store that has content and no assignments at all.
func (c Store) Unassigned(ctx context.Context, allowed func(peer.ID) bool) (u Unassigned, err error) {
	u.Publishers = c.publishers(func(p *state.Publisher) bool { return !p.Assignment.HasRole() && p.Progress.Multihashes > 0 })
	u.Publishers = slices.DeleteFunc(u.Publishers, func(id peer.ID) bool { return !allowed(id) || !c.hasItems(id) })
	err = c.eachProvider(ctx, maxExamined, func(provider, publisher peer.ID, relayed bool) {
		switch {
		case !allowed(provider):
		case relayed:
			u.Relayed = append(u.Relayed, provider)
		case !c.s.Known(publisher).Assignment.HasRole():
			u.Publishers = append(u.Publishers, publisher)
		}
	})
	slices.Sort(u.Relayed)
	slices.Sort(u.Publishers)
	u.Publishers = slices.Compact(u.Publishers)
	return u, err
}

// hasItems reports whether the store has the postings of any item of a publisher.
func (c Store) hasItems(publisher peer.ID) bool {
	hasLocal := func(s rows.Segment) bool { return s.Local.N > 0 }
	return c.reader.Logs.Head(publisher).IsUnnamed || slices.ContainsFunc(c.reader.Logs.UnsortedSegments(publisher), hasLocal)
}

// eachProvider calls fn for each provider that lookups can find, among as many as the limit allows. It passes the provider and the
// publisher of one of its records. A provider is reported twice if it has both records from ads and records from Relay. It can overlook
// the former, because it reads only maxSampled of them.
func (c Store) eachProvider(ctx context.Context, limit int, fn func(provider, publisher peer.ID, relayed bool)) error {
	return c.s.ReadSnapshot("list providers with records", nil, func(r engine.Reader) error {
		removed := *c.s.Peers.Removed.Load()
		for from := []byte{rows.PrefixContext}; limit > 0; limit-- {
			if err := ctx.Err(); err != nil {
				return err
			}
			number, err := nextProvider(r, from)
			if err != nil || number == 0 {
				return err
			}
			from = rows.KeyEnd(rows.NumberKey(rows.PrefixContext, number))
			if removed[number] {
				continue
			}
			if err := c.sampleProvider(r, number, fn); err != nil {
				return err
			}
		}
		return nil
	})
}

// nextProvider returns the number of the provider of the first record from the given context key on, or 0 if there is none.
func nextProvider(r engine.Reader, from []byte) (number uint32, err error) {
	err = engine.Scan(r, from, []byte{rows.PrefixContext + 1}, func(_, value []byte) error {
		id, err := rows.DecodeID(value)
		if err != nil {
			return err
		}
		rec, found, err := records.ReadRecord(r, id)
		if err != nil || !found {
			return err
		}
		number = rec.Provider
		return engine.ErrStop
	})
	return number, err
}

// sampleProvider calls fn for a provider's first record that has both metadata and multihashes; see eachProvider.
func (c Store) sampleProvider(r engine.Reader, number uint32, fn func(provider, publisher peer.ID, relayed bool)) error {
	name, err := c.s.Peers.Name(r, number)
	if err != nil {
		return err
	}
	provider, relayed := rows.CutRelayed(name)
	read := 0
	return engine.ScanPrefix(r, rows.NumberKey(rows.PrefixContext, number), func(_, value []byte) error {
		read++
		if read > maxSampled && !relayed {
			return engine.ErrStop
		}
		gen, err := findableGeneration(r, value)
		if err != nil || gen.ID == 0 {
			return err
		}
		publisher, err := c.s.Peers.Name(r, gen.Publisher)
		if err != nil {
			return err
		}
		fn(provider, publisher, relayed)
		return engine.ErrStop
	})
}

// findableGeneration returns a generation of the record that a context row refers to, or the zero value if lookups cannot find any.
func findableGeneration(r engine.Reader, contextRow []byte) (gen rows.Generation, err error) {
	id, err := rows.DecodeID(contextRow)
	if err != nil {
		return gen, err
	}
	rec, _, err := records.ReadRecord(r, id)
	if err != nil || !rec.Held() {
		return gen, err
	}
	err = records.Generations(r, id, rec, func(g rows.Generation) error {
		gen = g
		return engine.ErrStop
	})
	if errors.Is(err, engine.ErrStop) {
		err = nil
	}
	return gen, err
}
