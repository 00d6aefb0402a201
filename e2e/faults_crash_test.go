package e2e

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// The amount of content that one round of TestKillMidAdResumes publishes.
const (
	crashChunks   = 12 // chunks in the large ad
	crashPerChunk = 300
	crashSmall    = 50 // multihashes in the small ad
	// crashSample is the number of multihashes per ad that are looked up after a restart, for ads from before the previous round. At the
	// end of the test, all multihashes are looked up.
	crashSample = 20
)

// TestKillMidAdResumes repeatedly kills an indexer with SIGKILL while it fetches the entries of a large ad. The publisher stalls at a
// different chunk each time. After each restart, while that chunk is still unavailable, the test checks that:
//   - newer ads are applied;
//   - ads that were reported as indexed before the kill still are;
//   - all content that is reported as indexed is found.
//
// Then the publisher resumes. Without another announce, all content must be found and removed content must be absent.
func TestKillMidAdResumes(t *testing.T) {
	t.Parallel()
	rounds := 5
	if harness.Soak() {
		rounds = 50
	}
	s := &crashStory{t: t, ix: harness.StartIndexer(t, harness.WorkDir(t), "indexer"), c: harness.NewChain(t, "crash")}
	for s.round = range rounds {
		small, large := fmt.Sprintf("small %d", s.round), fmt.Sprintf("large %d", s.round)
		smallMhs, largeMhs := harness.Multihashes(small, crashSmall), harness.Multihashes(large, crashChunks*crashPerChunk)
		s.published(s.c.Add(small, smallMhs), harness.NewHolding(s.c.ID, []byte(small), harness.Bitswap), smallMhs)
		links := s.c.Entries(largeMhs, crashPerChunk)
		s.published(s.c.Push(s.c.Ad(large, links[0])), harness.NewHolding(s.c.ID, []byte(large), harness.Bitswap), largeMhs)
		if s.round > 0 {
			before := fmt.Sprintf("small %d", s.round-1)
			s.published(s.c.Remove(before), "", harness.Multihashes(before, crashSmall))
		}
		s.crash(links[(s.round*7+1)%crashChunks])
	}
	for _, e := range s.effects {
		harness.UntilIndexed(t, s.ix.Ingest, e.ad)
	}
	all := s.effectOf(func(effect) (bool, int) { return true, crashChunks * crashPerChunk })
	all.MustFind(t, s.ix.Find, "in the end")
	harness.CommandOK(t, "store", "compact", "--admin", s.ix.Admin)
	harness.CommandOK(t, "store", "check", "--admin", s.ix.Admin)
	all.MustFind(t, s.ix.Find, "after a compaction")
	s.removeProvider()
}

// removeProvider removes the provider from the store. Lookups must stop finding its content immediately. After a compaction, the store must
// report no postings, records or garbage.
func (s *crashStory) removeProvider() {
	s.t.Helper()
	harness.CommandOK(s.t, "store", "remove-provider", s.c.ID.String(), "--admin", s.ix.Admin)
	none := make(harness.Index)
	for _, e := range s.effects {
		for _, mh := range e.mhs[:min(crashSample, len(e.mhs))] {
			none.With("", []multihash.Multihash{mh})
		}
	}
	none.MustFind(s.t, s.ix.Find, "after the provider was removed")
	harness.CommandOK(s.t, "store", "compact", "--admin", s.ix.Admin)
	var st admin.StoreStatus
	if err := json.Unmarshal([]byte(harness.CommandOK(s.t, "store", "status", "--json", "--admin", s.ix.Admin).Stdout), &st); err != nil {
		s.t.Fatal(err)
	}
	if st.Postings != 0 || st.Records != 0 || st.Garbage != 0 || st.Bytes.Total <= 0 {
		s.t.Errorf("store after its only provider was removed: %+v", st)
	}
}

// crashStory is the state that all rounds of TestKillMidAdResumes share.
type crashStory struct {
	t       *testing.T
	ix      *harness.Indexer
	c       *harness.Chain
	round   int
	effects []effect // the expected result of each published ad, oldest first
}

// effect is the expected result of one ad. A lookup of any multihash in mhs must return the record in the field held, or nothing if that
// field is empty.
type effect struct {
	ad    cid.Cid
	round int
	held  harness.Holding
	mhs   []multihash.Multihash
}

func (s *crashStory) published(ad cid.Cid, held harness.Holding, mhs []multihash.Multihash) {
	s.effects = append(s.effects, effect{ad, s.round, held, mhs})
}

// effectOf returns the combined expected results of a selection of ads. It calls the function choose for each ad, which returns whether to
// include the ad, and how many of the ad's first multihashes to include.
func (s *crashStory) effectOf(choose func(effect) (bool, int)) harness.Index {
	out := make(harness.Index)
	for _, e := range s.effects {
		if ok, n := choose(e); ok {
			for _, mh := range e.mhs[:min(n, len(e.mhs))] {
				delete(out, string(mh))
				out.With(e.held, []multihash.Multihash{mh})
			}
		}
	}
	return out
}

// crash announces the chain, kills the indexer when it requests the chunk stallAt, and restarts it. It checks the indexer's state while
// that chunk is still unavailable, and then lets the sync finish.
func (s *crashStory) crash(stallAt cid.Cid) {
	s.t.Helper()
	reached := s.c.Gate.Close(stallAt.String())
	s.c.Announce(s.ix.Ingest)
	s.c.Await(reached)
	before := s.indexed()
	s.ix.Kill()
	s.ix.Restart()
	if s.round > 0 {
		harness.UntilIndexed(s.t, s.ix.Ingest, s.c.Head) // the head is a removal, which must be applied although an earlier ad is stalled
	}
	after := s.indexed()
	for ad := range before {
		if !after[ad] {
			s.t.Errorf("round %d: ad %s was indexed before the kill and is not after it", s.round, ad)
		}
	}
	large := s.effects[len(s.effects)-1]
	if large.held == "" {
		large = s.effects[len(s.effects)-2]
	}
	if after[large.ad] {
		s.t.Errorf("round %d: the large ad is indexed although a chunk of it cannot be fetched", s.round)
	}
	s.effectOf(func(e effect) (bool, int) {
		if e.round < s.round-1 {
			return after[e.ad], crashSample
		}
		return after[e.ad], len(e.mhs)
	}).MustFind(s.t, s.ix.Find, fmt.Sprintf("round %d, right after the restart", s.round))
	harness.CommandOK(s.t, "store", "check", "--admin", s.ix.Admin)
	s.c.Gate.LetGo()
	harness.UntilIndexed(s.t, s.ix.Ingest, large.ad)
	harness.UntilIndexed(s.t, s.ix.Ingest, s.c.Head)
}

// indexed returns the set of ads that the indexer reports as indexed.
func (s *crashStory) indexed() map[cid.Cid]bool {
	s.t.Helper()
	out := make(map[cid.Cid]bool)
	for _, e := range s.effects {
		st, err := harness.GetAdStatus(s.ix.Ingest, e.ad)
		if err != nil {
			s.t.Fatal(err)
		}
		if st.Indexed {
			out[e.ad] = true
		}
	}
	return out
}
