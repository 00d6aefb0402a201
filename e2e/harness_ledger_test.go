package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
)

// ledger is a publisher that records what it has published, so that tests can check a pool against it. It is not safe for concurrent use.
type ledger struct {
	*chain
	ads  []ledgerAd // oldest first
	want index      // the expected lookup results
}

// ledgerAd is an ad of a ledger; it has multihashes unless it is a removal.
type ledgerAd struct {
	cid  cid.Cid
	name string // the context ID
	mhs  []multihash.Multihash
	gone bool // whether a later ad removes this ad's content
}

func newLedger(t testing.TB, name string) *ledger {
	t.Helper()
	return &ledger{chain: newChain(t, name), want: make(index)}
}

// publish publishes n multihashes under a new context ID.
func (b *ledger) publish(n int) {
	b.t.Helper()
	name := fmt.Sprintf("context %d", len(b.ads))
	b.publishWith(name, n, bitswap)
}

func (b *ledger) publishWith(name string, n int, metadata []byte) {
	b.t.Helper()
	mhs := multihashes(b.id.String()+name, n)
	ad := b.ad(name, b.entries(mhs, 1000)[0])
	ad.Metadata = metadata
	b.ads = append(b.ads, ledgerAd{cid: b.push(ad), name: name, mhs: mhs})
	b.want.with(newHolding(b.id, []byte(name), metadata), mhs)
}

// withdraw publishes the removal of what the n-th ad published.
func (b *ledger) withdraw(n int) {
	b.t.Helper()
	a := &b.ads[n]
	a.gone = true
	b.want.with("", a.mhs)
	b.ads = append(b.ads, ledgerAd{cid: b.remove(a.name), name: a.name})
}

// withdrawOldest publishes the removal of the oldest context that has not been removed yet.
func (b *ledger) withdrawOldest() {
	b.t.Helper()
	if n := slices.IndexFunc(b.ads, func(a ledgerAd) bool { return len(a.mhs) > 0 && !a.gone }); n >= 0 {
		b.withdraw(n)
	}
}

// place returns the index in b.ads of the ad with the given CID, which is one end of a range of the chain. An empty CID means that the
// range is open at that end, and place then returns its second argument. Callers pass -1 for an open start, and the index of the newest ad
// for an open end.
func (b *ledger) place(ad string, undefined int) (int, error) {
	if ad == "" {
		return undefined, nil
	}
	n := slices.IndexFunc(b.ads, func(a ledgerAd) bool { return a.cid.String() == ad })
	if n < 0 {
		return 0, fmt.Errorf("range names %s, which is no ad of %s", ad, b.id)
	}
	return n, nil
}

// part is a range of consecutive ads that one indexer stores. The fields from (exclusive) and to (inclusive) are indexes into ledger.ads.
type part struct {
	on       *indexer
	from, to int
	grows    bool
}

// coverage returns the indexer's report of which ranges of which chains it stores. It reads the report from the find port.
func (ix *indexer) coverage() (c admin.Coverage, err error) {
	a, err := get(ix.Find+admin.CoveragePath, "")
	if err != nil {
		return c, err
	}
	if a.status != 200 {
		return c, fmt.Errorf("%s: coverage: %d %s", ix.name, a.status, a.body)
	}
	return c, json.NewDecoder(bytes.NewReader(a.body)).Decode(&c)
}

// parts returns the ranges of the ledger's chain on all indexers, oldest first, and the indexers that own the publisher.
func (b *ledger) parts(indexers []*indexer) (parts []part, owners []*indexer, err error) {
	for _, ix := range indexers {
		c, err := ix.coverage()
		if err != nil {
			return nil, nil, err
		}
		for _, p := range c.Publishers {
			if p.Publisher != b.id {
				continue
			}
			if p.Role == admin.RoleOwner {
				owners = append(owners, ix)
			}
			for _, r := range slices.Concat(p.Ranges, p.Spans) {
				from, ferr := b.place(r.From, -1)
				to, terr := b.place(r.To, len(b.ads)-1)
				if err := errors.Join(ferr, terr); err != nil {
					return nil, nil, fmt.Errorf("%s: %w", ix.name, err)
				}
				parts = append(parts, part{ix, from, to, r.To == ""})
			}
		}
	}
	slices.SortFunc(parts, func(a, b part) int {
		if a.from != b.from {
			return a.from - b.from
		}
		return a.to - b.to
	})
	return parts, owners, nil
}

// joined returns nil if the publisher has exactly one owner, and the ranges that the indexers store cover its entire chain without overlap.
// Empty ranges are ignored.
func (b *ledger) joined(indexers []*indexer) error {
	parts, owners, err := b.parts(indexers)
	if err != nil {
		return err
	}
	if len(owners) != 1 {
		return fmt.Errorf("%s has %d owners: %s", b.id, len(owners), describe(parts))
	}
	at := -1
	for n, p := range parts {
		if p.from == p.to && !p.grows {
			continue
		}
		if p.from != at || p.grows != (n == len(parts)-1) || p.grows && p.on != owners[0] {
			return fmt.Errorf("pieces of %s do not join: %s; owner %s", b.id, describe(parts), owners[0].name)
		}
		at = p.to
	}
	if at != len(b.ads)-1 {
		return fmt.Errorf("pieces of %s do not reach the newest ad: %s", b.id, describe(parts))
	}
	return nil
}

// caughtUp returns nil if an owner of the publisher has processed every ad up to the newest. It ignores frozen indexers and former owners.
// They ingest no new content, so their checkpoints do not prove that the content is indexed.
func (b *ledger) caughtUp(indexers []*indexer) error {
	newest := b.ads[len(b.ads)-1].cid.String()
	var owners []string
	for _, ix := range indexers {
		c, err := ix.coverage()
		if err != nil {
			return err
		}
		for _, p := range c.Publishers {
			if p.Publisher != b.id || p.Role != admin.RoleOwner || c.Frozen {
				continue
			}
			if p.Mark == newest && len(p.Gaps) == 0 && !p.More {
				return nil
			}
			owners = append(owners, fmt.Sprintf("%s is at %s, with %d gaps, more %v", ix.name, p.Mark, len(p.Gaps), p.More))
		}
	}
	return fmt.Errorf("no mark is at %s: %s", newest, strings.Join(owners, "; "))
}

func describe(parts []part) (text string) {
	for _, p := range parts {
		text += fmt.Sprintf(" %s(%d,%d]", p.on.name, p.from, p.to)
		if p.grows {
			text += "+"
		}
	}
	return text
}

// few returns those of an ad's multihashes that keepsToPieces looks up on each indexer: all of them, or only the first if the chain is
// long.
func (b *ledger) few(mhs []multihash.Multihash) []multihash.Multihash {
	if len(b.ads) > 1000 {
		return mhs[:min(1, len(mhs))]
	}
	return mhs
}

// keepsToPieces returns an error if an indexer stores content from outside its own ranges of the chain. For an indexer that has handed
// off the publisher, only the ads up to the first handoff are checked, because that indexer may have applied later ads before the
// handoff took effect.
func (b *ledger) keepsToPieces(indexers []*indexer) error {
	parts, _, err := b.parts(indexers)
	if err != nil {
		return err
	}
	for _, ix := range indexers {
		closed := len(b.ads)
		for _, p := range parts {
			if p.on == ix && !p.grows {
				closed = min(closed, p.to)
			}
		}
		for n, a := range b.ads {
			if len(a.mhs) == 0 || slices.ContainsFunc(parts, func(p part) bool { return p.on == ix && p.from < n && n <= p.to }) {
				continue
			}
			found, err := b.foundOn(ix, b.few(a.mhs))
			if err != nil {
				return err
			}
			if found && n <= closed {
				return fmt.Errorf("%s has ad %d, which belongs to another indexer:%s", ix.name, n, describe(parts))
			}
		}
	}
	return nil
}

// foundOn reports whether a direct lookup on the indexer finds any of the multihashes.
func (b *ledger) foundOn(ix *indexer, mhs []multihash.Multihash) (bool, error) {
	for _, mh := range mhs {
		if got, err := findJSON(ix.Find, raw(mh)); err != nil || len(got) > 0 {
			return len(got) > 0, err
		}
	}
	return false, nil
}

// mustEnd waits until the pool has converged on what the ledgers have published: the frontend finds all content, each publisher
// has one owner, and the ranges of each chain are contiguous.
func (p *pool) mustEnd(t testing.TB, ledgers ...*ledger) {
	t.Helper()
	for _, b := range ledgers {
		eventually(t, "one owner, and pieces that join", func() error { return b.joined(p.indexers) })
		eventually(t, "the owner has caught up", func() error { return b.caughtUp(p.indexers) })
		eventually(t, "everything is found through the frontend", func() error { return b.want.check(p.frontend) })
		eventually(t, "each indexer has its pieces only", func() error { return b.keepsToPieces(p.indexers) })
	}
}

// untilSomewhere waits until at least one indexer has indexed the ad.
func (p *pool) untilSomewhere(t testing.TB, ad cid.Cid) {
	t.Helper()
	eventually(t, "ad "+ad.String()+" indexed at some indexer", func() error {
		var errs []error
		for _, ix := range p.indexers {
			st, err := getAdStatus(ix.Ingest, ad)
			if err == nil && st.Indexed {
				return nil
			}
			errs = append(errs, fmt.Errorf("%s: %+v, %w", ix.name, st, err))
		}
		return errors.Join(errs...)
	})
}

// owner waits until exactly one indexer owns the publisher and is not frozen, and returns that indexer.
func (p *pool) owner(t testing.TB, publisher peer.ID) *indexer {
	t.Helper()
	var found []*indexer
	eventually(t, fmt.Sprintf("publisher %s has one owner", publisher), func() error {
		var err error
		if found, err = ownersOf(p.indexers, publisher); err == nil && len(found) != 1 {
			err = fmt.Errorf("%d owners", len(found))
		}
		return err
	})
	return found[0]
}

// ownersOf returns the running indexers that own the publisher and are not frozen.
func ownersOf(indexers []*indexer, publisher peer.ID) (found []*indexer, err error) {
	for _, ix := range indexers {
		if !ix.running() {
			continue
		}
		c, err := ix.coverage()
		if err != nil {
			return nil, err
		}
		if !c.Frozen && slices.ContainsFunc(c.Publishers, func(p admin.CoveredPublisher) bool {
			return p.Publisher == publisher && p.Role == admin.RoleOwner
		}) {
			found = append(found, ix)
		}
	}
	return found, nil
}

// others returns all indexers of the pool except the given indexer.
func (p *pool) others(but *indexer) (out []*indexer) {
	for _, ix := range p.indexers {
		if ix != but {
			out = append(out, ix)
		}
	}
	return out
}

// command runs a "signpost pool" subcommand against the pool's assigner.
func (p *pool) command(t testing.TB, args ...string) result {
	t.Helper()
	return command(t, append([]string{"pool", args[0], "--admin", p.admin}, args[1:]...)...)
}
