package e2e

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// These constants determine how many blocks the indexer may fetch a second time after it is killed.
const (
	// killLanes is the number of lanes, which are the goroutines that apply a publisher's ads concurrently. After a kill, the indexer may
	// refetch one entry chunk per lane. killLarge is the number of additional chunks that it may refetch for a large ad.
	killLanes = 32
	killLarge = 1
	// killWalk is the longest time for which the progress of a walk may remain unsaved. A walk is the indexer's traversal of a chain,
	// backwards from the head, to find new ads.
	killWalk = 150 * time.Millisecond
	// killUnwritten is the maximum number of ads that are applied, but still buffered in the store's write-ahead log. After a kill, the
	// indexer has to fetch these ads again.
	killUnwritten = 25
)

// TestKillAnywhereInALongChain sends SIGKILL to an indexer at random times while it syncs a chain of 1,000 ads, including during
// startup. The chain is announced only once. After each kill, every ad that was reported as indexed must still be reported, and
// its content must be found. At the end, every ad must be reported as indexed, lookups must match the chain exactly, and few
// blocks may have been fetched twice.
//
// In this file, a life is the time from one start of the indexer to the next kill.
func TestKillAnywhereInALongChain(t *testing.T) {
	kills, delay, mean := 5, 5*time.Millisecond, 600*time.Millisecond
	if harness.Soak() {
		kills, delay, mean = 50, 15*time.Millisecond, 600*time.Millisecond
	}
	seed := seedtest.Seed(t)
	s := &killStory{
		t: t, k: newKillChain(harness.NewChain(t, "kill"), seed), rng: rand.New(rand.NewPCG(seed, 1)),
		fetched: newFetchLog(), indexed: make(map[int]bool),
	}
	for _, a := range s.k.ads {
		s.fetched.ads[a.ad.String()] = true
	}
	s.wire = harness.NewWire(s.k.Chain, delay)
	s.wire.Served = s.fetched.served
	s.wire.Start()
	s.ix = harness.StartIndexer(t, harness.WorkDir(t), "indexer")
	s.k.Announce(s.ix.Ingest)
	for long := false; s.kills < kills; long = !long {
		// Alternate between short and long lives. A short life may end before the indexer has saved any progress. A long life lasts until
		// at least one more ad is indexed, however busy the machine is.
		life := time.Duration(s.rng.Int64N(int64(mean)))
		if long {
			life += mean
		}
		s.watch(life, long)
		s.kill()
		if s.rng.IntN(5) == 0 && s.kills < kills {
			s.ix.Launch() // do not wait until it is ready, so that the next kill interrupts its startup
			<-time.After(time.Duration(s.rng.Int64N(int64(60 * time.Millisecond))))
			s.kill()
		}
		s.ix.Restart()
		s.mustKeep()
	}
	s.mustEnd()
	s.mustFetchLittle()
}

// killStory holds the state of TestKillAnywhereInALongChain across restarts of the indexer.
type killStory struct {
	t       *testing.T
	ix      *harness.Indexer
	k       *killChain
	wire    *harness.Wire
	rng     *rand.Rand
	fetched *fetchLog

	kills   int
	midway  int          // number of kills after the indexer had made new progress, but before it had finished the chain
	before  int          // number of ads that were reported as indexed when the current life began
	indexed map[int]bool // keys are the positions of the ads reported as indexed; true once all of an ad's content was checked
	walked  int          // total number of ads that were first fetched within killWalk before a kill
}

// watch polls the indexer for the duration d, and records which ads it reports as indexed. If progress is true, watch continues until at
// least one ad has been indexed in this life.
func (s *killStory) watch(d time.Duration, progress bool) {
	s.t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	begun, at := time.Now(), 0
	for time.Since(begun) < d || progress && len(s.indexed) == s.before && s.before < len(s.k.ads) {
		var some []int
		for range s.k.ads {
			if _, done := s.indexed[at]; !done {
				some = append(some, at)
			}
			if at = (at + 1) % len(s.k.ads); len(some) == 4*harness.Workers {
				break
			}
		}
		now, err := s.ask(some)
		if err != nil {
			s.t.Fatal(err)
		}
		for n := range now {
			s.indexed[n] = false
		}
		<-tick.C
	}
}

// ask returns the subset of ads that are reported as indexed.
func (s *killStory) ask(ads []int) (map[int]bool, error) {
	var mu sync.Mutex
	out := make(map[int]bool)
	err := s.each(ads, func(n int) error {
		st, err := harness.GetAdStatus(s.ix.Ingest, s.k.ads[n].ad)
		if err == nil && st.Indexed {
			mu.Lock()
			out[n] = true
			mu.Unlock()
		}
		return err
	})
	return out, err
}

func (s *killStory) each(ads []int, do func(n int) error) error {
	g := new(errgroup.Group)
	g.SetLimit(harness.Workers)
	for _, n := range ads {
		g.Go(func() error {
			if err := do(n); err != nil {
				return fmt.Errorf("ad %d, %s: %w", n, s.k.ads[n].ad, err)
			}
			return nil
		})
	}
	return g.Wait()
}

func (s *killStory) kill() {
	s.t.Helper()
	at := time.Now()
	s.ix.Kill()
	s.kills++
	if n := len(s.indexed); s.before < n && n < len(s.k.ads) {
		s.midway++
	}
	s.before = len(s.indexed)
	s.walked += s.fetched.next(s.wire.Life.Add(1), at.Add(-killWalk))
	harness.Client.CloseIdleConnections()
}

// mustKeep checks that every ad that was reported as indexed before the kill still is, and that its content is found. For ads
// that were fully checked after an earlier kill, it looks up only one multihash.
func (s *killStory) mustKeep() {
	s.t.Helper()
	var ads []int
	for n := range s.indexed {
		ads = append(ads, n)
	}
	still, err := s.ask(ads)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, n := range ads {
		if !still[n] {
			s.t.Errorf("kill %d: ad %d, %s, was indexed before it and is not after it", s.kills, n, s.k.ads[n].ad)
		}
	}
	err = s.each(ads, func(n int) error {
		p := s.k.promise(n)
		if s.indexed[n] {
			return p.check(s.ix.Find, p.mhs[:min(1, len(p.mhs))])
		}
		return p.check(s.ix.Find, p.mhs)
	})
	if err != nil {
		s.t.Fatalf("after kill %d: %v", s.kills, err)
	}
	for _, n := range ads {
		s.indexed[n] = true
	}
}

// mustEnd waits until every ad is indexed, and checks that lookups match the chain exactly.
func (s *killStory) mustEnd() {
	s.t.Helper()
	verdicts := make(map[string]int)
	for _, a := range s.k.ads {
		harness.UntilIndexed(s.t, s.ix.Ingest, a.ad)
		st, err := harness.GetAdStatus(s.ix.Ingest, a.ad)
		if err != nil {
			s.t.Fatal(err)
		}
		verdicts[st.Verdict]++
	}
	out := s.k.outcome()
	out.MustFind(s.t, s.ix.Find, "in the end")
	harness.CommandOK(s.t, "store", "check", "--admin", s.ix.Admin)
	s.t.Logf("%d multihashes as the chain says; verdicts %v; %d of %d kills amid progress, %d ads indexed before the last",
		len(out), verdicts, s.midway, s.kills, s.before)
	// A life that is shorter than the store's sync interval of 500 ms may make no durable progress.
	if s.midway < s.kills/4 {
		s.t.Errorf("only %d of %d kills came amid progress: this shows little", s.midway, s.kills)
	}
}

// mustFetchLittle checks that the number of blocks that were fetched more than once is within the limits. After each kill, the indexer may
// refetch the ads that it was applying, with one chunk of each (killLanes), the ads that it had just discovered (killWalk), and the ads
// that it had just completed (killUnwritten). The log shows the limits without killUnwritten as "promised".
//
// In addition, any ad may be fetched one more time, regardless of the number of kills. The indexer's on-disk backlog of unprocessed ads
// holds only their CIDs, so after a kill the indexer has to fetch those ads again.
func (s *killStory) mustFetchLittle() {
	s.t.Helper()
	ads, chunks, most := s.fetched.again()
	promisedAds := s.kills*killLanes + s.walked + len(s.k.ads)
	promisedChunks := s.kills * (killLanes + killLarge)
	maxAds, maxChunks := promisedAds+s.kills*killUnwritten, promisedChunks+s.kills*killUnwritten
	s.t.Logf("fetched again after %d kills: %d of %d ads (promised %d, of which %d for the last %v of walks; at most %d), %d chunks (promised %d; at most %d)",
		s.kills, ads, len(s.k.ads), promisedAds, s.walked, killWalk, maxAds, chunks, promisedChunks, maxChunks)
	s.t.Logf("most after one kill: %d ads, %d chunks (promised %d); without a kill between: %d",
		most.ads, most.chunks, killLanes+killLarge, s.fetched.twice)
	if ads > maxAds || chunks > maxChunks {
		s.t.Errorf("%d ads and %d chunks were fetched again, want at most %d and %d", ads, chunks, maxAds, maxChunks)
	}
	if s.fetched.twice > 0 {
		s.t.Errorf("%d blocks were fetched twice without a kill between", s.fetched.twice)
	}
}

// fetchLog records the blocks that a publisher served in each life of the indexer. It is safe for concurrent use.
type fetchLog struct {
	ads map[string]bool // the set of blocks that are ads; immutable after setup

	mu    sync.Mutex
	life  int64
	last  map[string]int64 // the life in which each block was last fetched
	walk  []time.Time      // the fetch times of the ads that were fetched for the first time in the current life
	lives map[int64]refetched
	twice int // blocks fetched twice in one life
}

// refetched counts the blocks that an earlier life had already fetched.
type refetched struct{ ads, chunks int }

func newFetchLog() *fetchLog {
	return &fetchLog{ads: make(map[string]bool), last: make(map[string]int64), lives: make(map[int64]refetched)}
}

// served implements wire.served. It ignores responses to a process that has since been killed.
func (l *fetchLog) served(life int64, resource string) {
	if _, err := cid.Decode(resource); err != nil {
		return // a request for the head, not for a block
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if life != l.life {
		return
	}
	before, again := l.last[resource]
	l.last[resource] = life
	r := l.lives[life]
	switch {
	case again && before == life:
		l.twice++
	case again && l.ads[resource]:
		r.ads++
	case again:
		r.chunks++
	case l.ads[resource]:
		l.walk = append(l.walk, time.Now())
	}
	l.lives[life] = r
}

// next starts a new life. It returns the number of ads that were first fetched in the previous life, later than the given time.
func (l *fetchLog) next(life int64, since time.Time) (walked int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, at := range l.walk {
		if at.After(since) {
			walked++
		}
	}
	l.life, l.walk = life, nil
	return walked
}

// again returns the total numbers of refetched ads and chunks, and the maximum of each in a single life.
func (l *fetchLog) again() (ads, chunks int, most refetched) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.lives {
		ads, chunks = ads+r.ads, chunks+r.chunks
		most = refetched{max(most.ads, r.ads), max(most.chunks, r.chunks)}
	}
	return ads, chunks, most
}
