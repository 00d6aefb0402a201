package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	auditEvery       = 40 * time.Millisecond // the interval between lookups
	auditReportEvery = 500 * time.Millisecond
	// Every auditPublishEvery, one of the healthy publishers adds an advertisement. They take turns.
	auditPublishEvery = time.Second
	healthyPublishers = 3
)

// removalGrace is how long lookups may return removed content after a fault.
const removalGrace = time.Minute

// auditedContent is the content of one advertisement. Its fields are guarded by auditedLoad.mu.
type auditedContent struct {
	name     string
	mhs      []multihash.Multihash
	versions []harness.Holding // the valid lookup results: one for each version of the metadata
	addition cid.Cid
	removal  cid.Cid // undefined until the removal is published
	// excusedUntil is set for offline publishers. Until then, lookups may return the content although it has been removed.
	excusedUntil time.Time
}

// auditedLoad publishes to a pool and sends lookups to its frontend in the background. It checks that each answer is consistent with the
// advertisements that the frontend has reported as indexed.
type auditedLoad struct {
	t    *testing.T
	pool *harness.Pool
	// stopPublishing stops the publication of new advertisements, and returns the healthy publishers.
	stopPublishing func() []*harness.Ledger

	mu       sync.Mutex
	dead     []*auditedContent // the content of the offline publishers, which were passed to track
	live     []*auditedContent
	reported map[cid.Cid]time.Time // when the frontend first reported each ad as indexed; zero if it has not

	streak int // consecutive lookups with a complete answer

	// These fields describe the current phase of the test, which is the time since the last call to endPhase.
	began           time.Time
	lookups, failed int
	wrong           map[string]int // the number of times that each wrong answer was given
}

func newAuditedLoad(t *testing.T, p *harness.Pool) *auditedLoad {
	return &auditedLoad{t: t, pool: p, reported: make(map[cid.Cid]time.Time), began: time.Now(), wrong: make(map[string]int)}
}

func startAuditedLoad(t *testing.T, p *harness.Pool) *auditedLoad {
	l := newAuditedLoad(t, p)
	var publishers []*harness.Ledger
	for n := range healthyPublishers {
		publishers = append(publishers, harness.NewLedger(t, fmt.Sprint("healthy ", n)))
	}
	turn := 0
	stop := callEvery(t, auditPublishEvery, func(ctx context.Context) {
		l.extend(ctx, publishers[turn%len(publishers)])
		turn++
	})
	l.stopPublishing = func() []*harness.Ledger {
		stop()
		return publishers
	}
	callEvery(t, auditReportEvery, func(context.Context) { l.pollReports() })
	callEvery(t, auditEvery, func(context.Context) { l.lookUp(l.pick()) })
	return l
}

// callEvery calls f periodically in one goroutine, until stop is called or the test ends.
func callEvery(t *testing.T, interval time.Duration, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(interval); ctx.Err() == nil; <-tick {
			f(ctx)
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// extend adds an advertisement to a healthy publisher's chain. Every third one is a removal.
func (l *auditedLoad) extend(ctx context.Context, b *harness.Ledger) {
	l.mu.Lock() // hold the lock so that no lookup is checked before the new ad is recorded
	if len(b.Ads)%3 == 2 {
		b.WithdrawOldest()
	} else {
		b.Publish(8)
	}
	l.live = l.record(l.live, b, b.Ads[len(b.Ads)-1])
	l.mu.Unlock()
	// Ignore the error. If the assigner is down, the next announce covers this ad too.
	_ = message.NewSender(harness.Client).Send(ctx, l.pool.Announce, b.Announced())
}

// track makes the load look up the content of an offline publisher too. One of its replicas may have missed a removal, so lookups
// may return removed content until endExcuses is called.
func (l *auditedLoad) track(b *harness.Ledger) {
	var list []*auditedContent
	l.mu.Lock()
	for _, ad := range b.Ads {
		list = l.record(list, b, ad)
	}
	l.mu.Unlock()
	for _, c := range list {
		c.excusedUntil = time.Now().Add(time.Hour)
		harness.Eventually(l.t, "a complete answer for "+c.name, func() error {
			_, err := harness.FindJSON(l.pool.Frontend, harness.Raw(c.mhs[0]))
			return err
		})
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dead = append(l.dead, list...)
}

// record applies an advertisement to a list of content, and returns the list. The caller must hold l.mu.
func (l *auditedLoad) record(list []*auditedContent, b *harness.Ledger, ad harness.LedgerAd) []*auditedContent {
	l.reported[ad.CID] = time.Time{}
	name := fmt.Sprintf("%s of %s", ad.Name, b.ID)
	if len(ad.Multihashes) == 0 {
		removed := slices.IndexFunc(list, func(c *auditedContent) bool { return c.name == name })
		list[removed].removal = ad.CID
		return list
	}
	versions := append([]harness.Holding{harness.NewHolding(b.ID, []byte(ad.Name), harness.Bitswap)}, b.Want[string(ad.Multihashes[0])]...)
	return append(list, &auditedContent{name: name, mhs: ad.Multihashes, versions: versions, addition: ad.CID})
}

// pollReports asks the frontend for the status of each advertisement that it has not yet reported as indexed.
func (l *auditedLoad) pollReports() {
	l.mu.Lock()
	reported := maps.Clone(l.reported)
	l.mu.Unlock()
	for ad, at := range reported {
		if !at.IsZero() {
			continue
		}
		if status, err := harness.GetAdStatus(l.pool.Frontend, ad); err == nil && status.Indexed {
			l.mu.Lock()
			l.reported[ad] = time.Now()
			l.mu.Unlock()
		}
	}
}

// checkReported returns an error unless the frontend has reported the advertisements as indexed.
func (l *auditedLoad) checkReported(ads []cid.Cid) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ad := range ads {
		if l.reported[ad].IsZero() {
			return fmt.Errorf("%s is not reported", ad)
		}
	}
	return nil
}

// endExcuses stops tolerating removed content of offline publishers (see track). From now on, a lookup that returns such content counts as
// a wrong answer.
func (l *auditedLoad) endExcuses() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.dead {
		c.excusedUntil = time.Now()
	}
}

// pick chooses random content to look up. It may belong to an offline or a healthy publisher, or may never have been published.
func (l *auditedLoad) pick() *auditedContent {
	l.mu.Lock()
	defer l.mu.Unlock()
	newest := l.live[max(len(l.live)-healthyPublishers, 0):]
	lists := [][]*auditedContent{l.dead, l.dead, l.live, newest, nil}
	list := lists[rand.IntN(len(lists))]
	if len(list) == 0 {
		return &auditedContent{name: "content that was never published", mhs: harness.Multihashes(fmt.Sprint("absent ", rand.Uint64()), 1)}
	}
	return list[rand.IntN(len(list))]
}

// lookUpDead looks up the content of each advertisement of the offline publishers once. The random lookups alone could miss a wrong answer
// that is given only for a moment.
func (l *auditedLoad) lookUpDead() {
	for _, c := range l.dead {
		l.lookUp(c)
	}
}

// lookUp makes one lookup, and records its outcome. A 503 or a partial answer counts as a failed lookup, which is not the same as a
// wrong answer.
func (l *auditedLoad) lookUp(c *auditedContent) {
	sent := time.Now()
	a, err := harness.Get(l.pool.Frontend+"/multihash/"+c.mhs[rand.IntN(len(c.mhs))].B58String(), harness.AsJSON)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lookups++
	l.streak++
	if err != nil || a.Status != http.StatusOK && a.Status != http.StatusNotFound || a.Header.Get(find.HeaderPartial) != "" {
		l.failed++
		l.streak = 0
	}
	if wrong := l.judge(c, sent, a); wrong != "" {
		if l.wrong[wrong] == 0 {
			l.t.Logf("%s: %s", clockTime(sent), wrong)
		}
		l.wrong[wrong]++
	}
}

// judge returns what is wrong with an answer, or "". The caller must hold l.mu.
func (l *auditedLoad) judge(c *auditedContent, sent time.Time, a harness.Answer) string {
	wasReported := func(ad cid.Cid) bool { return !l.reported[ad].IsZero() && l.reported[ad].Before(sent) }
	if a.Status == http.StatusNotFound && wasReported(c.addition) && !c.removal.Defined() {
		return "404 for " + c.name + ", which was reported as indexed"
	}
	if a.Status != http.StatusOK {
		return ""
	}
	// The test keeps restarting indexers that lookups need, so a live publisher's removals always have the grace period.
	if wasReported(c.removal) && !sent.Before(cmp.Or(c.excusedUntil, l.reported[c.removal].Add(removalGrace))) {
		return "found " + c.name + ", whose removal was reported"
	}
	var r find.Response
	if json.Unmarshal(a.Body, &r) != nil || len(r.MultihashResults) != 1 {
		return fmt.Sprintf("malformed answer for %s: %s", c.name, a.Body)
	}
	got, err := harness.Holdings(r.MultihashResults[0].ProviderResults)
	isUnknown := func(h harness.Holding) bool { return !slices.Contains(c.versions, h) }
	if err != nil || len(got) == 0 || slices.ContainsFunc(got, isUnknown) {
		return fmt.Sprintf("unexpected results for %s: %s", c.name, a.Body)
	}
	return ""
}

// expectStreak returns a check that passes once n consecutive lookups after this call have got a complete answer.
func (l *auditedLoad) expectStreak(n int) func() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.streak = 0
	return func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.streak < n {
			return fmt.Errorf("only the last %d lookups got a complete answer, want %d", l.streak, n)
		}
		return nil
	}
}

// endPhase fails the test for each wrong answer since the previous call.
func (l *auditedLoad) endPhase(name string) {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.t.Logf("%s (%v): %d lookups, %d without a complete answer", name, time.Since(l.began).Round(time.Second), l.lookups, l.failed)
	for wrong, count := range l.wrong {
		l.t.Errorf("wrong answer %s, %d times: %s", name, count, wrong)
	}
	l.began, l.lookups, l.failed = time.Now(), 0, 0
	clear(l.wrong)
}
