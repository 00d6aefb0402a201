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

// coverage returns the indexer's report of what it stores of each publisher. It reads the report from the find port.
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
			if p.Mark == newest {
				return nil
			}
			owners = append(owners, fmt.Sprintf("%s is at %s", ix.Name, p.Mark))
		}
	}
	return fmt.Errorf("no mark is at %s: %s", newest, strings.Join(owners, "; "))
}

// few returns those of an ad's multihashes that isStoredOnce looks up on each indexer: all of them, or only the first if the chain is
// long.
func (b *Ledger) few(mhs []multihash.Multihash) []multihash.Multihash {
	if len(b.Ads) > 1000 {
		return mhs[:min(1, len(mhs))]
	}
	return mhs
}

func (b *Ledger) hasOneOwner(indexers []*Indexer) error {
	owners := 0
	for _, ix := range indexers {
		c, err := ix.coverage()
		if err != nil {
			return err
		}
		if slices.ContainsFunc(c.Publishers, func(p admin.CoveredPublisher) bool { return p.Publisher == b.ID && p.Role == admin.RoleOwner }) {
			owners++
		}
	}
	if owners != 1 {
		return fmt.Errorf("%s has %d owners", b.ID, owners)
	}
	return nil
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
// has one owner, and exactly one indexer has the content of each ad.
func (p *Pool) MustEnd(t testing.TB, ledgers ...*Ledger) {
	t.Helper()
	for _, b := range ledgers {
		Eventually(t, "the publisher has one owner", func() error { return b.hasOneOwner(p.Indexers) })
		Eventually(t, "the owner has caught up", func() error { return b.caughtUp(p.Indexers) })
		Eventually(t, "everything is found through the frontend", func() error { return b.Want.Check(p.Frontend) })
		Eventually(t, "all content is stored once", func() error { return b.isStoredOnce(p.Indexers) })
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
