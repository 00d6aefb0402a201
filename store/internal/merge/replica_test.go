package merge_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/postings"
)

var (
	publisher = peer.ID(hashOf("publisher"))
	testTime  = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
)

func hashOf(text string) multihash.Multihash {
	mh, _ := multihash.Sum([]byte(text), multihash.SHA2_256, -1) // SHA-256 is always available
	return mh
}

func cidOf(text string) cid.Cid { return cid.NewCidV1(cid.DagCBOR, hashOf(text)) }

const (
	add    = store.EffectContent
	update = store.EffectMetadata
	remove = store.EffectRemove
)

// change describes an ad's effect on a context. Each ad that adds content adds a single multihash, which no other ad has.
type change struct {
	kind    store.EffectKind
	context int
}

type testAd struct {
	change
	cid cid.Cid
}

func newChain(changes ...change) (chain []testAd) {
	for i, c := range changes {
		chain = append(chain, testAd{c, cidOf(fmt.Sprint("ad ", i))})
	}
	return chain
}

// randomChain returns a chain of random ads. It uses only a few contexts, so that each is often extended, updated, removed and added again.
func randomChain(rng *rand.Rand, length int) []testAd {
	changes := make([]change, length)
	for i := range changes {
		changes[i] = change{[]store.EffectKind{add, add, add, update, remove}[rng.IntN(5)], rng.IntN(5)}
	}
	return newChain(changes...)
}

// replica is a store that ingests a chain as package ingest does.
type replica struct {
	*store.Store
	t       testing.TB
	chain   []testAd
	givesUp int  // index of an ad that the replica rejects, or -1
	blocks  bool // the replica's policy rejects every provider
	loaded  int  // number of postings that merges have loaded
	// meanwhile, if it is set, is called between the steps of a merge into this replica.
	meanwhile func()
}

func newReplica(t testing.TB, chain []testAd) *replica {
	st, err := store.Open(store.Config{Dir: "store", FS: vfs.NewMem(), MemoryBytes: 16 << 20, ReserveBytes: -1, Secret: bytes.Repeat([]byte{7}, 32)})
	if err != nil {
		t.Fatal(err)
	}
	r := &replica{Store: st, t: t, chain: chain, givesUp: -1}
	t.Cleanup(func() { r.must(st.Close()) })
	r.must(errors.Join(st.Open([]peer.ID{publisher}, testTime)...))
	return r
}

func (r *replica) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *replica) indexOf(ad cid.Cid) int {
	return slices.IndexFunc(r.chain, func(a testAd) bool { return a.cid == ad })
}

// knows reports whether a chain walk would stop at an ad, because the ad is known or an unfinished walk resumes there.
func (r *replica) knows(index int) bool {
	known, err := r.InChain(publisher, r.chain[index].cid)
	r.must(err)
	resumesThere := func(s store.Scan) bool { return s.Next == r.chain[index].cid }
	return known || slices.ContainsFunc(r.ProgressSummary(publisher).Scans, resumesThere)
}

// walk reads at most limit ads, going backwards from the ad whose index is head.
func (r *replica) walk(head, limit int) {
	if !r.knows(head) {
		top, err := r.Top(publisher)
		r.must(err)
		r.walkFrom(head, top+1<<32, 0, limit)
	}
}

// walkFrom reads up to limit ads, and applies their removals. If it continues an unfinished walk, resumed is the position at which
// that walk stopped. For a new walk, resumed is 0.
func (r *replica) walkFrom(index int, pos, resumed store.Position, limit int) {
	var refs []store.AdRef
	for ; index >= 0 && len(refs) < limit && (len(refs) == 0 || !r.knows(index)); index-- {
		ref := store.AdRef{Ad: r.chain[index].cid, Pos: pos - store.Position(len(refs))}
		if index > 0 {
			ref.Prev = r.chain[index-1].cid
		}
		refs = append(refs, ref)
	}
	var next *store.Scan
	if index >= 0 && !r.knows(index) {
		next = &store.Scan{Next: r.chain[index].cid, Pos: pos - store.Position(len(refs))}
	}
	r.must(r.AddScanned(publisher, refs, resumed, next))
	for _, ref := range refs {
		if r.chain[r.indexOf(ref.Ad)].kind == remove {
			r.apply(ref)
		}
	}
}

func (r *replica) resumeWalks(limit func() int) {
	for _, scan := range r.ProgressSummary(publisher).Scans {
		known, err := r.InChain(publisher, scan.Next)
		r.must(err)
		if known {
			r.t.Errorf("a walk resumes at ad %d, which the store knows", r.indexOf(scan.Next))
		}
		if n := limit(); n > 0 {
			r.walkFrom(r.indexOf(scan.Next), scan.Pos, scan.Pos, n)
		}
	}
}

func (r *replica) apply(ref store.AdRef) {
	index := r.indexOf(ref.Ad)
	ad := r.chain[index]
	w, err := r.Begin(store.Ad{
		AdRef: ref, Publisher: publisher, Provider: publisher, ContextID: []byte{byte(ad.context)}, Metadata: []byte{byte(index)},
	})
	r.must(err)
	plan, err := w.Plan(ad.kind, false)
	r.must(err)
	if plan.Passed {
		return
	}
	effect := plan.Effect
	effect.Provider = &store.ProviderUpdate{Addrs: []string{fmt.Sprint("/ip4/127.0.0.1/tcp/", index)}}
	if index == r.givesUp {
		effect = store.Effect{Verdict: store.Rejected, Reason: rejected.GivenUp}
	}
	if effect.Kind == add {
		r.must(w.Put([]multihash.Multihash{ad.cid.Hash()}))
	}
	_, err = w.Commit(effect)
	r.must(err)
}

func (r *replica) applyPending(choose func() bool) {
	backlog, err := r.Backlog(publisher, 0, len(r.chain))
	r.must(err)
	for _, ad := range backlog {
		if choose() {
			r.apply(ad.AdRef)
		}
	}
}

// syncPartly does one of three things at random: it ignores the head, syncs up to the head, or reads and applies only some of the ads.
func (r *replica) syncPartly(rng *rand.Rand, head int) {
	switch rng.IntN(3) {
	case 0:
	case 1:
		r.syncTo(head)
	case 2:
		r.walk(head, 1+rng.IntN(8))
		r.resumeWalks(func() int { return rng.IntN(4) })
		r.applyPending(func() bool { return rng.IntN(3) > 0 })
	}
}

func (r *replica) syncTo(head int) {
	r.walk(head, len(r.chain))
	r.resumeWalks(func() int { return len(r.chain) })
	r.applyPending(func() bool { return true })
}

// skipGaps skips the ads at which walks have stopped, as an operator can.
func (r *replica) skipGaps() {
	for _, scan := range r.ProgressSummary(publisher).Scans {
		ref := store.AdRef{Ad: scan.Next, Prev: scan.Next, Pos: scan.Pos}
		w, err := r.Begin(store.Ad{AdRef: ref, Publisher: publisher, Provider: publisher})
		r.must(err)
		_, err = w.Commit(store.Effect{Kind: store.EffectNone, Verdict: store.Rejected, Reason: rejected.Skipped})
		r.must(errors.Join(err, r.DropScan(publisher, scan.Pos)))
	}
}

func (r *replica) syncFully() { r.syncTo(len(r.chain) - 1) }

func (r *replica) summary() store.ChainSummary {
	summary, _, err := r.Store.Merger.Summary(publisher)
	r.must(err)
	return summary
}

// merge merges another replica into r. If finish is false, it copies the postings but does not commit the merge.
func (r *replica) merge(source *replica, finish bool) store.MergeResult {
	result := r.tryMerge(source, finish)
	r.must(result.Err)
	return result
}

// tryMerge is like merge, but allows a result that asks for another attempt.
func (r *replica) tryMerge(source *replica, finish bool) store.MergeResult {
	ctx, noPause := r.t.Context(), func() error { return nil }
	described, err := source.Store.Merger.Describe(ctx, []store.ChainSummary{r.summary()}, noPause)
	r.must(err)
	r.betweenSteps()
	m, err := r.Store.Merger.Begin(ctx, described, func(_, _ peer.ID) bool { return !r.blocks }, noPause)
	r.must(err)
	r.betweenSteps()
	ids := make(map[uint64]uint64)
	r.must(source.Store.Merger.Export(ctx, m.Selections(), func(records []store.MergedRecord, providers []store.MergedProvider) error {
		return errors.Join(m.AddRecords(records, ids), m.AddProviders(providers))
	}))
	load, err := r.Store.Bulk.Loader("merge")
	r.must(err)
	for from, more := (postings.Hash{}), len(ids) > 0; more; more = from != (postings.Hash{}) {
		var page []postings.Posting
		page, from, err = source.Store.Bulk.PostingsFrom(ctx, nil, from, 1000, 0, func(id uint64) bool { return ids[id] != 0 })
		r.must(err)
		for i := range page {
			page[i].ID = ids[page[i].ID]
		}
		r.loaded += len(page)
		r.must(load.Put(page, nil))
	}
	r.must(load.End())
	r.betweenSteps()
	if finish {
		r.must(m.Commit(ctx, []store.ChainSummary{source.summary()}))
	}
	return m.Results()[0]
}

func (r *replica) betweenSteps() {
	if r.meanwhile != nil {
		r.meanwhile()
	}
}

// applied returns the indexes of the ads that have taken effect.
func (r *replica) applied() map[int]bool {
	applied := make(map[int]bool)
	for i, ad := range r.chain {
		state, _, err := r.AdState(ad.cid)
		r.must(err)
		if state.Verdict == store.Applied || state.Verdict == store.Superseded {
			applied[i] = true
		}
	}
	return applied
}

// content looks up the multihash of every ad. For each hit, it maps the index of that ad to the index of the ad whose metadata the lookup
// returned.
func (r *replica) content() map[int]int {
	found := make(map[int]int)
	for i, ad := range r.chain {
		values, err := r.Find(ad.cid.Hash())
		r.must(err)
		if len(values) > 0 {
			found[i] = int(values[0].Metadata[0])
		}
	}
	return found
}

// check compares the store with the result of applying the given ads in the order of the chain.
func (r *replica) check(applied map[int]bool) {
	r.t.Helper()
	want := make(map[int]int)
	for i, ad := range r.chain {
		if !applied[i] {
			continue
		}
		if ad.kind == add {
			want[i] = i
		}
		for added := range want {
			switch {
			case r.chain[added].context != ad.context:
			case ad.kind == remove:
				delete(want, added)
			default:
				want[added] = i
			}
		}
	}
	if got := r.content(); !maps.Equal(got, want) {
		r.t.Errorf("got the content %v, want %v", got, want)
	}
	if got := r.applied(); !maps.Equal(got, applied) {
		r.t.Errorf("got the applied ads %v, want %v", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(applied)))
	}
}

// verify checks the consistency of the rows.
func (r *replica) verify() {
	r.t.Helper()
	r.must(r.Check(r.t.Context(), func(d store.Damage) error { return errors.New(d.String()) }))
}
