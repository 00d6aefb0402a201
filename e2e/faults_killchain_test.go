package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
)

// The composition of a killChain.
const (
	killAds       = 1000
	killLargeEach = 80 // one in this many ads is large
	killChunks    = 20 // chunks per large ad
	killPerChunk  = 20 // multihashes per chunk
	killSmallMost = 8  // the maximum number of multihashes in a small ad, not counting a shared multihash
	killShared    = 40 // size of the set of multihashes that ads of different contexts draw from
)

// killAd is one ad of a killChain, with the content that it adds.
type killAd struct {
	ad        cid.Cid
	contextID string
	isRm      bool
	metadata  []byte // nil for a removal
	mhs       []multihash.Multihash
	chunks    []cid.Cid
}

// killChain is a random chain that exercises every kind of ad: small and large ads, reused contexts, removals, contexts that are
// added again after their removal, metadata updates, and multihashes that belong to several contexts.
type killChain struct {
	*harness.Chain
	rng    *rand.Rand
	shared []multihash.Multihash
	ads    []killAd
	live   []string // contexts that currently exist
	gone   []string // contexts that were removed and not added again
}

func newKillChain(c *harness.Chain, seed uint64) *killChain {
	k := &killChain{Chain: c, rng: rand.New(rand.NewPCG(seed, 0)), shared: harness.Multihashes("kill shared", killShared)}
	for n := range killAds {
		switch kind := k.rng.IntN(100); {
		case n%killLargeEach == killLargeEach/2:
			k.content(fmt.Sprintf("large %d", n), harness.Multihashes(fmt.Sprintf("kill %d", n), killChunks*killPerChunk))
		case kind < 15 && len(k.live) > 0:
			k.removal()
		case kind < 25 && len(k.live) > 0:
			k.update()
		case kind < 45 && len(k.live) > 0:
			k.content(k.some(k.live), k.small(n))
		case kind < 50 && len(k.gone) > 0:
			k.content(k.some(k.gone), k.small(n))
		default:
			k.content(fmt.Sprintf("small %d", n), k.small(n))
		}
	}
	return k
}

func (k *killChain) some(contexts []string) string { return contexts[k.rng.IntN(len(contexts))] }

// small returns the multihashes of a small ad: a few unique ones, and sometimes a shared one.
func (k *killChain) small(n int) []multihash.Multihash {
	mhs := harness.Multihashes(fmt.Sprintf("kill %d", n), 1+k.rng.IntN(killSmallMost))
	if k.rng.IntN(4) == 0 {
		mhs = append(mhs, k.shared[k.rng.IntN(killShared)])
	}
	return mhs
}

func (k *killChain) anyMetadata() []byte {
	if k.rng.IntN(2) == 0 {
		return harness.Bitswap
	}
	return harness.BitswapGateway
}

func (k *killChain) content(contextID string, mhs []multihash.Multihash) {
	chunks := k.Entries(mhs, killPerChunk)
	ad := k.Chain.Ad(contextID, chunks[0])
	ad.Metadata = k.anyMetadata()
	k.ads = append(k.ads, killAd{ad: k.Push(ad), contextID: contextID, metadata: ad.Metadata, mhs: mhs, chunks: chunks})
	k.gone = slices.DeleteFunc(k.gone, func(o string) bool { return o == contextID })
	if !slices.Contains(k.live, contextID) {
		k.live = append(k.live, contextID)
	}
}

func (k *killChain) removal() {
	contextID := k.some(k.live)
	k.ads = append(k.ads, killAd{ad: k.Remove(contextID), contextID: contextID, isRm: true})
	k.live = slices.DeleteFunc(k.live, func(o string) bool { return o == contextID })
	k.gone = append(k.gone, contextID)
}

func (k *killChain) update() {
	contextID := k.some(k.live)
	ad := k.Chain.Ad(contextID, schema.NoEntries)
	ad.Metadata = k.anyMetadata()
	k.ads = append(k.ads, killAd{ad: k.Push(ad), contextID: contextID, metadata: ad.Metadata})
}

// outcome returns the expected results after all ads have been applied: the multihashes of the existing contexts, with their
// latest metadata, and nothing else.
func (k *killChain) outcome() harness.Index {
	metadata := make(map[string][]byte)
	members := make(map[string]map[string]bool)
	out := make(harness.Index)
	for _, a := range k.ads {
		out.With("", a.mhs)
		if a.isRm {
			delete(members, a.contextID)
			delete(metadata, a.contextID)
			continue
		}
		metadata[a.contextID] = a.metadata
		if members[a.contextID] == nil {
			members[a.contextID] = make(map[string]bool)
		}
		for _, mh := range a.mhs {
			members[a.contextID][string(mh)] = true
		}
	}
	for contextID, mhs := range members {
		h := harness.NewHolding(k.ID, []byte(contextID), metadata[contextID])
		for mh := range mhs {
			out[mh] = append(out[mh], h)
		}
	}
	return out
}

// promise is what lookups must return from the time an ad is reported as indexed until the end of the test, regardless of the
// progress of other ads.
type promise struct {
	mhs     []multihash.Multihash
	held    []harness.Holding // a lookup must return at least one of these results, which differ only in their metadata
	notHeld []harness.Holding // a lookup must return none of these results
}

// promise returns the promise of ad n. Nothing is promised for content that a later ad removes, because that content may be visible for
// a while or not at all. Once a removal is reported as indexed, it overrides all earlier ads, even those not yet applied.
func (k *killChain) promise(n int) promise {
	ad := k.ads[n]
	var p promise
	if ad.isRm {
		p.mhs = k.removedBy(n)
		p.notHeld = k.ways(ad.contextID)
		return p
	}
	p.held = append(p.held, harness.NewHolding(k.ID, []byte(ad.contextID), ad.metadata))
	for _, later := range k.ads[n+1:] {
		if later.contextID != ad.contextID {
			continue
		}
		if later.isRm {
			return promise{}
		}
		p.held = append(p.held, harness.NewHolding(k.ID, []byte(ad.contextID), later.metadata))
	}
	p.mhs = ad.mhs
	return p
}

// removedBy returns the multihashes that the removal ad at position n deletes from its context, except those that a later ad adds back.
func (k *killChain) removedBy(n int) []multihash.Multihash {
	back := make(map[string]bool)
	for _, later := range k.ads[n+1:] {
		if later.contextID == k.ads[n].contextID {
			for _, mh := range later.mhs {
				back[string(mh)] = true
			}
		}
	}
	var out []multihash.Multihash
	for _, before := range k.ads[:n] {
		if before.contextID != k.ads[n].contextID {
			continue
		}
		for _, mh := range before.mhs {
			if !back[string(mh)] {
				out = append(out, mh)
			}
		}
	}
	return out
}

// ways returns every lookup result that a context can have during the test, one for each kind of metadata.
func (k *killChain) ways(contextID string) []harness.Holding {
	return []harness.Holding{harness.NewHolding(k.ID, []byte(contextID), harness.Bitswap),
		harness.NewHolding(k.ID, []byte(contextID), harness.BitswapGateway)}
}

// check looks up mhs at base, and returns an error if a result violates the promise.
func (p promise) check(base string, mhs []multihash.Multihash) error {
	for _, mh := range mhs {
		got, err := harness.FindJSON(base, harness.Raw(mh))
		if err != nil {
			return err
		}
		is := func(h harness.Holding) bool { return slices.Contains(got, h) }
		if p.held != nil && !slices.ContainsFunc(p.held, is) {
			return fmt.Errorf("%s is held by %q, want one of %q", mh.B58String(), got, p.held)
		}
		if slices.ContainsFunc(p.notHeld, is) {
			return fmt.Errorf("%s is held by %q, want none of %q", mh.B58String(), got, p.notHeld)
		}
	}
	return nil
}
