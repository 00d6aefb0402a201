package harness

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
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// Ledger is a publisher that records what it has published, so that tests can check a pool against it. It is not safe for concurrent use.
type Ledger struct {
	*Chain
	Ads  []LedgerAd // oldest first
	Want Index      // the expected lookup results
}

// LedgerAd is an ad of a ledger; it has multihashes unless it is a removal.
type LedgerAd struct {
	CID         cid.Cid
	Name        string // the context ID
	Multihashes []multihash.Multihash
	Gone        bool // whether a later ad removes this ad's content
}

// NewLedger returns a Ledger with an empty chain.
func NewLedger(t testing.TB, name string) *Ledger {
	t.Helper()
	return &Ledger{Chain: NewChain(t, name), Want: make(Index)}
}

// Publish publishes n multihashes under a new context ID.
func (b *Ledger) Publish(n int) {
	b.T.Helper()
	name := fmt.Sprintf("context %d", len(b.Ads))
	b.PublishWith(name, n, Bitswap)
}

// PublishWith is like Publish, with the given metadata.
func (b *Ledger) PublishWith(name string, n int, metadata []byte) {
	b.T.Helper()
	mhs := Multihashes(b.ID.String()+name, n)
	ad := b.Ad(name, b.Entries(mhs, 1000)[0])
	ad.Metadata = metadata
	b.Ads = append(b.Ads, LedgerAd{CID: b.Push(ad), Name: name, Multihashes: mhs})
	b.Want.With(NewHolding(b.ID, []byte(name), metadata), mhs)
}

// Withdraw publishes the removal of what the n-th ad published.
func (b *Ledger) Withdraw(n int) {
	b.T.Helper()
	a := &b.Ads[n]
	a.Gone = true
	b.Want.With("", a.Multihashes)
	b.Ads = append(b.Ads, LedgerAd{CID: b.Remove(a.Name), Name: a.Name})
}

// WithdrawOldest publishes the removal of the oldest context that has not been removed yet.
func (b *Ledger) WithdrawOldest() {
	b.T.Helper()
	if n := slices.IndexFunc(b.Ads, func(a LedgerAd) bool { return len(a.Multihashes) > 0 && !a.Gone }); n >= 0 {
		b.Withdraw(n)
	}
}

// place returns the index in b.ads of the ad with the given CID, which is one end of a range of the chain. An empty CID means that the
// range is open at that end, and place then returns its second argument. Callers pass -1 for an open start, and the index of the newest ad
// for an open end.
func (b *Ledger) place(ad string, undefined int) (int, error) {
	if ad == "" {
		return undefined, nil
	}
	n := slices.IndexFunc(b.Ads, func(a LedgerAd) bool { return a.CID.String() == ad })
	if n < 0 {
		return 0, fmt.Errorf("range names %s, which is no ad of %s", ad, b.ID)
	}
	return n, nil
}

// part is a range of consecutive ads that one indexer stores. The fields from (exclusive) and to (inclusive) are indexes into ledger.ads.
type part struct {
	On       *Indexer
	From, To int
	grows    bool
}

// coverage returns the indexer's report of which ranges of which chains it stores. It reads the report from the find port.
func (ix *Indexer) coverage() (c admin.Coverage, err error) {
	a, err := Get(ix.Find+admin.CoveragePath, "")
	if err != nil {
		return c, err
	}
	if a.Status != 200 {
		return c, fmt.Errorf("%s: coverage: %d %s", ix.Name, a.Status, a.Body)
	}
	return c, json.NewDecoder(bytes.NewReader(a.Body)).Decode(&c)
}

// Parts returns the ranges of the ledger's chain on all indexers, oldest first, and the indexers that own the publisher.
func (b *Ledger) Parts(indexers []*Indexer) (parts []part, owners []*Indexer, err error) {
	for _, ix := range indexers {
		c, err := ix.coverage()
		if err != nil {
			return nil, nil, err
		}
		for _, p := range c.Publishers {
			if p.Publisher != b.ID {
				continue
			}
			if p.Role == admin.RoleOwner {
				owners = append(owners, ix)
			}
			for _, r := range slices.Concat(p.Ranges, p.Spans) {
				from, ferr := b.place(r.From, -1)
				to, terr := b.place(r.To, len(b.Ads)-1)
				if err := errors.Join(ferr, terr); err != nil {
					return nil, nil, fmt.Errorf("%s: %w", ix.Name, err)
				}
				parts = append(parts, part{ix, from, to, r.To == ""})
			}
		}
	}
	slices.SortFunc(parts, func(a, b part) int {
		if a.From != b.From {
			return a.From - b.From
		}
		return a.To - b.To
	})
	return parts, owners, nil
}

// joined returns nil if the publisher has exactly one owner, and the ranges that the indexers store cover its entire chain without overlap.
// Empty ranges are ignored.
func (b *Ledger) joined(indexers []*Indexer) error {
	parts, owners, err := b.Parts(indexers)
	if err != nil {
		return err
	}
	if len(owners) != 1 {
		return fmt.Errorf("%s has %d owners: %s", b.ID, len(owners), Describe(parts))
	}
	at := -1
	for n, p := range parts {
		if p.From == p.To && !p.grows {
			continue
		}
		if p.From != at || p.grows != (n == len(parts)-1) || p.grows && p.On != owners[0] {
			return fmt.Errorf("pieces of %s do not join: %s; owner %s", b.ID, Describe(parts), owners[0].Name)
		}
		at = p.To
	}
	if at != len(b.Ads)-1 {
		return fmt.Errorf("pieces of %s do not reach the newest ad: %s", b.ID, Describe(parts))
	}
	return nil
}

// caughtUp returns nil if an owner of the publisher has processed every ad up to the newest. It ignores frozen indexers and former owners.
// They ingest no new content, so their checkpoints do not prove that the content is indexed.
func (b *Ledger) caughtUp(indexers []*Indexer) error {
	newest := b.Ads[len(b.Ads)-1].CID.String()
	var owners []string
	for _, ix := range indexers {
		c, err := ix.coverage()
		if err != nil {
			return err
		}
		for _, p := range c.Publishers {
			if p.Publisher != b.ID || p.Role != admin.RoleOwner || c.Frozen {
				continue
			}
			if p.Mark == newest && len(p.Gaps) == 0 && !p.More {
				return nil
			}
			owners = append(owners, fmt.Sprintf("%s is at %s, with %d gaps, more %v", ix.Name, p.Mark, len(p.Gaps), p.More))
		}
	}
	return fmt.Errorf("no mark is at %s: %s", newest, strings.Join(owners, "; "))
}

// Describe formats parts for a test's message.
func Describe(parts []part) (text string) {
	for _, p := range parts {
		text += fmt.Sprintf(" %s(%d,%d]", p.On.Name, p.From, p.To)
		if p.grows {
			text += "+"
		}
	}
	return text
}

// few returns those of an ad's multihashes that keepsToPieces looks up on each indexer: all of them, or only the first if the chain is
// long.
func (b *Ledger) few(mhs []multihash.Multihash) []multihash.Multihash {
	if len(b.Ads) > 1000 {
		return mhs[:min(1, len(mhs))]
	}
	return mhs
}

// keepsToPieces returns an error if an indexer stores content from outside its own ranges of the chain. For an indexer that has handed
// off the publisher, only the ads up to the first handoff are checked, because that indexer may have applied later ads before the
// handoff took effect.
func (b *Ledger) keepsToPieces(indexers []*Indexer) error {
	parts, _, err := b.Parts(indexers)
	if err != nil {
		return err
	}
	for _, ix := range indexers {
		closed := len(b.Ads)
		for _, p := range parts {
			if p.On == ix && !p.grows {
				closed = min(closed, p.To)
			}
		}
		for n, a := range b.Ads {
			if len(a.Multihashes) == 0 || slices.ContainsFunc(parts, func(p part) bool { return p.On == ix && p.From < n && n <= p.To }) {
				continue
			}
			found, err := b.FoundOn(ix, b.few(a.Multihashes))
			if err != nil {
				return err
			}
			if found && n <= closed {
				return fmt.Errorf("%s has ad %d, which belongs to another indexer:%s", ix.Name, n, Describe(parts))
			}
		}
	}
	return nil
}

func (b *Ledger) hasOneOwner(indexers []*Indexer) error {
	_, owners, err := b.Parts(indexers)
	if err == nil && len(owners) != 1 {
		err = fmt.Errorf("%s has %d owners", b.ID, len(owners))
	}
	return err
}

// isStoredOnce returns an error unless exactly one indexer has each ad's content, and none has removed content.
func (b *Ledger) isStoredOnce(indexers []*Indexer) error {
	for n, a := range b.Ads {
		var at []string
		for _, ix := range indexers {
			found, err := b.FoundOn(ix, b.few(a.Multihashes))
			if err != nil {
				return err
			}
			if found {
				at = append(at, ix.Name)
			}
		}
		if isLive := len(a.Multihashes) > 0 && !a.Gone; len(at) > 1 || isLive != (len(at) == 1) {
			return fmt.Errorf("ad %d is on %q; removed: %t", n, at, a.Gone)
		}
	}
	return nil
}

// FoundOn reports whether a direct lookup on the indexer finds any of the multihashes.
func (b *Ledger) FoundOn(ix *Indexer, mhs []multihash.Multihash) (bool, error) {
	for _, mh := range mhs {
		if got, err := FindJSON(ix.Find, Raw(mh)); err != nil || len(got) > 0 {
			return len(got) > 0, err
		}
	}
	return false, nil
}

// MustEnd waits until the pool has converged on what the ledgers have published: the frontend finds all content, each publisher
// has one owner, and the indexers have divided each chain without gaps or overlap.
func (p *Pool) MustEnd(t testing.TB, ledgers ...*Ledger) {
	t.Helper()
	for _, b := range ledgers {
		isJoined, isDivided := b.joined, b.keepsToPieces
		if protocol.Segments {
			isJoined, isDivided = b.hasOneOwner, b.isStoredOnce
		}
		Eventually(t, "one owner, and pieces that join", func() error { return isJoined(p.Indexers) })
		Eventually(t, "the owner has caught up", func() error { return b.caughtUp(p.Indexers) })
		Eventually(t, "everything is found through the frontend", func() error { return b.Want.Check(p.Frontend) })
		Eventually(t, "each indexer has its pieces only", func() error { return isDivided(p.Indexers) })
	}
}

// UntilSomewhere waits until at least one indexer has indexed the ad.
func (p *Pool) UntilSomewhere(t testing.TB, ad cid.Cid) {
	t.Helper()
	Eventually(t, "ad "+ad.String()+" indexed at some indexer", func() error {
		var errs []error
		for _, ix := range p.Indexers {
			st, err := GetAdStatus(ix.Ingest, ad)
			if err == nil && st.Indexed {
				return nil
			}
			errs = append(errs, fmt.Errorf("%s: %+v, %w", ix.Name, st, err))
		}
		return errors.Join(errs...)
	})
}

// Owner waits until exactly one indexer owns the publisher and is not frozen, and returns that indexer.
func (p *Pool) Owner(t testing.TB, publisher peer.ID) *Indexer {
	t.Helper()
	var found []*Indexer
	Eventually(t, fmt.Sprintf("publisher %s has one owner", publisher), func() error {
		var err error
		if found, err = OwnersOf(p.Indexers, publisher); err == nil && len(found) != 1 {
			err = fmt.Errorf("%d owners", len(found))
		}
		return err
	})
	return found[0]
}

// OwnersOf returns the running indexers that own the publisher and are not frozen.
func OwnersOf(indexers []*Indexer, publisher peer.ID) (found []*Indexer, err error) {
	for _, ix := range indexers {
		if !ix.Running() {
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

// Others returns all indexers of the pool except the given indexer.
func (p *Pool) Others(but *Indexer) (out []*Indexer) {
	for _, ix := range p.Indexers {
		if ix != but {
			out = append(out, ix)
		}
	}
	return out
}

// Command runs a "signpost pool" subcommand against the pool's assigner.
func (p *Pool) Command(t testing.TB, args ...string) Result {
	t.Helper()
	return Command(t, append([]string{"pool", args[0], "--admin", p.Admin}, args[1:]...)...)
}
