package inventory

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// maxExamined is the maximum number of providers that the Unassigned method examines. The assigner waits for that
// method whenever it reads the store's roles, so the method's cost must be bounded.
const maxExamined = 20_000

// Unassigned implements storeapi.Inventory.
//
// It looks for content whose publisher is not assigned to this store, either as owner or as former owner. The main
// check lists the unassigned publishers that have a nonzero multihash count. It skips a publisher after Store.Release,
// because other indexers have their content.
//
// In case the counts are wrong, Unassigned also checks the publisher of one record per provider. This sample can miss a
// publisher, but it does detect a store that has content and no assignments at all.
func (c Store) Unassigned(ctx context.Context, allowed func(peer.ID) bool) (u storeapi.Unassigned, err error) {
	u.Publishers = c.publishers(func(p *state.Publisher) bool { return mayBeUnassigned(p) && !isReleased(p) })
	u.Publishers = slices.DeleteFunc(u.Publishers, func(id peer.ID) bool { return !allowed(id) })
	err = c.eachProvider(ctx, maxExamined, func(provider, publisher peer.ID, relayed bool) {
		switch {
		case !allowed(provider):
		case relayed:
			u.Relayed = append(u.Relayed, provider)
		case !hasRole(c.s.Known(publisher)):
			u.Publishers = append(u.Publishers, publisher)
		}
	})
	slices.Sort(u.Relayed)
	slices.Sort(u.Publishers)
	u.Publishers = slices.Compact(u.Publishers)
	return u, err
}

// eachProvider calls fn for each provider that lookups can find, up to the given limit. It passes the provider and the
// publisher of one of its records. A provider is reported twice if it has both records from ads and records from Relay.
func (c Store) eachProvider(ctx context.Context, limit int, fn func(provider, publisher peer.ID, relayed bool)) error {
	return c.s.ReadSnapshot("list providers with records", nil, func(r engine.Reader) error {
		removed := *c.s.Peers.Removed.Load()
		from := []byte{rows.PrefixContext}
		for limit > 0 {
			if err := ctx.Err(); err != nil {
				return err
			}
			rec, gen, err := firstFindable(r, from, removed)
			if err != nil || rec.Provider == 0 {
				return err
			}
			from = rows.KeyEnd(rows.NumberKey(rows.PrefixContext, rec.Provider))
			if removed[rec.Provider] {
				continue
			}
			name, err := c.s.Peers.Name(r, rec.Provider)
			if err != nil {
				return err
			}
			publisher, err := c.s.Peers.Name(r, gen.Publisher)
			if err != nil {
				return err
			}
			provider, relayed := rows.CutRelayed(name)
			fn(provider, publisher, relayed)
			limit--
		}
		return nil
	})
}

// firstFindable scans the context rows from the given key, and returns the first record that has both metadata and
// multihashes. It also returns one of that record's generations (groups of postings). The scan stops early at any
// record of a removed provider, so that the caller can skip that provider. The result is the zero record if nothing
// matches.
func firstFindable(r engine.Reader, from []byte, removed map[uint32]bool) (found rows.Record, gen rows.Generation, err error) {
	err = engine.Scan(r, from, []byte{rows.PrefixContext + 1}, func(_, value []byte) error {
		id, err := rows.DecodeID(value)
		if err != nil {
			return err
		}
		rec, _, err := records.ReadRecord(r, id)
		if err == nil && rec.Held() {
			err = records.Generations(r, id, rec, func(g rows.Generation) error {
				gen = g
				return nil
			})
		}
		if err != nil || gen.ID == 0 && !removed[rec.Provider] {
			return err
		}
		found = rec
		return engine.ErrStop
	})
	return found, gen, err
}
