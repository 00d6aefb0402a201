package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	lookupsPerSecond  = 300
	emptyPerSecond    = 47 // not a divisor of lookupsPerSecond, so that the two do not always coincide
	liveAdsPerSecond  = 3
	statusesPerSecond = 10
	// cachedFor is slightly more than the default of --cache-for. An answer can be that old.
	cachedFor = 6 * time.Second
	// findableTarget is the time within which new content should be found. Longer times are logged.
	findableTarget = 2 * time.Second
	// findableLimit is the time after which a client stops looking for new content, and counts a failure.
	findableLimit = 2 * time.Minute
)

// clients publish new advertisements, and check lookups. They reach the machines as if through a load balancer.
//
// An answer may reflect any published advertisement. It must reflect those that the pool has reported as indexed, and the whole backlog
// once the pool has reported the end of its initial sync.
type clients struct {
	workload   *mix.Workload
	publishers *rig.Publishers
	machines   atomic.Pointer[[]*machine]
	turn       atomic.Uint64
	published  atomic.Int64   // the number of published advertisements
	reportedAt []atomic.Int64 // for each advertisement, in Unix nanoseconds; 0 until it is reported
	staleFor   time.Duration  // the age that an answer may have
	// forgottenAt has, for each publisher, the time at which the pool was seen to have removed it, in Unix nanoseconds, or 0.
	forgottenAt []atomic.Int64
	nextLookup  func(*rand.Rand) mix.Key
	logs        rate.Sometimes
	wrongLogs   rate.Sometimes // separate, so that failed requests do not hide a wrong answer
	running     sync.WaitGroup

	mu      sync.Mutex
	current sample
}

func newClients(w *mix.Workload, publishers *rig.Publishers, published int) *clients {
	c := &clients{workload: w, publishers: publishers, reportedAt: make([]atomic.Int64, len(w.Ads))}
	c.staleFor, c.nextLookup = cachedFor, w.NextLookup
	c.forgottenAt = make([]atomic.Int64, len(w.Publishers))
	c.logs = rate.Sometimes{First: 10, Interval: time.Second}
	c.wrongLogs = rate.Sometimes{First: 100, Interval: time.Second}
	c.machines.Store(new([]*machine))
	for n := range published {
		publishers.Publish(n)
	}
	c.published.Store(int64(published))
	return c
}

// traffic describes what the clients send.
type traffic struct {
	bursts, ads, statuses int // per second
	lookupsPerBurst       int
	timesNewContent       bool // look up the content of each new advertisement until it is found
}

// start starts the clients, which run until ctx is done.
func (c *clients) start(ctx context.Context, t traffic) {
	c.repeat(ctx, t.bursts, func(rnd *rand.Rand) {
		for range t.lookupsPerBurst {
			key, filter := c.nextLookup(rnd), mix.AnyProtocol
			if rnd.Float64() < rig.RoutingShare {
				filter = mix.IPFS
			}
			c.running.Go(func() { c.timeCheck(ctx, key, filter) })
		}
	})
	c.repeat(ctx, t.ads, func(*rand.Rand) {
		if n := int(c.published.Load()); n < len(c.workload.Ads) {
			c.published.Add(1)
			publisher := c.publishers.Publish(n)
			c.running.Go(func() { c.announce(ctx, n, publisher, t.timesNewContent) })
		}
	})
	c.repeat(ctx, t.statuses, func(rnd *rand.Rand) {
		// Prefer the advertisements that lookups depend on most often.
		for range 20 {
			ads := c.workload.AdsOf(c.workload.NextLookup(rnd))
			if len(ads) > 0 && c.stageAt(time.Now())(ads[0]) == mix.Published {
				c.askStatus(ctx, ads[0])
				return
			}
		}
	})
}

// startCallingEmpty starts the client of the empty handler, which runs until ctx is done.
func (c *clients) startCallingEmpty(ctx context.Context) {
	c.repeat(ctx, emptyPerSecond, func(*rand.Rand) { c.running.Go(func() { c.callEmpty(ctx) }) })
}

// repeat calls f at a fixed rate, which may be 0, in one goroutine.
func (c *clients) repeat(ctx context.Context, perSecond int, f func(*rand.Rand)) {
	if perSecond == 0 {
		return
	}
	rnd := rand.New(rand.NewPCG(uint64(c.published.Load()), uint64(perSecond)))
	c.running.Go(func() {
		for next := time.Now(); rig.Sleep(ctx, time.Until(next)) == nil; next = next.Add(time.Second / time.Duration(perSecond)) {
			f(rnd)
		}
	})
}

func (c *clients) note(change func(*sample)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.current)
}

// take returns what the clients have measured since the last call.
func (c *clients) take() (taken sample) {
	c.note(func(s *sample) { taken, *s = *s, sample{} })
	return taken
}

// pick returns the next machine that is ready, or any machine if none is.
func (c *clients) pick() *machine {
	all := *c.machines.Load()
	ready := slices.DeleteFunc(slices.Clone(all), func(m *machine) bool { return !m.ready.Load() })
	if len(ready) == 0 {
		ready = all
	}
	return ready[c.turn.Add(1)%uint64(len(ready))]
}

// noteReported records that the pool has reported the advertisements as indexed.
func (c *clients) noteReported(ads mix.Phase) {
	now := time.Now().UnixNano()
	for n := ads.From; n < ads.To; n++ {
		c.reportedAt[n].CompareAndSwap(0, now)
	}
}

// stageAt returns the stages of the advertisements for a lookup that began at the given time, and has just ended.
func (c *clients) stageAt(began time.Time) func(int) mix.Stage {
	published, due := int(c.published.Load()), began.Add(-c.staleFor).UnixNano()
	return func(n int) mix.Stage {
		reported, forgotten := c.reportedAt[n].Load(), c.forgottenAt[c.workload.Ads[n].Publisher].Load()
		switch {
		case n >= published, forgotten != 0 && forgotten <= due:
			return mix.Unpublished
		case reported == 0 || reported > due:
			return mix.Published
		default:
			return mix.Applied
		}
	}
}

// timeCheck is like check, and records the latency.
func (c *clients) timeCheck(ctx context.Context, key mix.Key, filter mix.Filter) {
	_, latency := c.check(ctx, key, filter)
	c.note(func(s *sample) { s.Lookups = append(s.Lookups, latency) })
}

// check looks up a key, and compares the answer with the model.
func (c *clients) check(ctx context.Context, key mix.Key, filter mix.Filter) (found bool, latency time.Duration) {
	m, began := c.pick(), time.Now()
	body, err := m.checker.Lookup(ctx, key, filter)
	latency = time.Since(began)
	if err != nil {
		c.fail(ctx, m, "lookup", err)
		return false, latency
	}
	allowed := c.workload.ProvidersAt(key, filter, c.stageAt(began))
	for _, required := range allowed {
		if required {
			c.note(func(s *sample) { s.Required++ })
			break
		}
	}
	if err := m.checker.CompareProviders(body, allowed); err != nil {
		c.note(func(s *sample) { s.Wrong++ })
		c.wrongLogs.Do(func() {
			log.Printf("wrong answer of machine %d for %s (key %#x): %v%s", m.number, m.checker.CIDOf(key), key, err, c.describeAds(key))
		})
	}
	return len(body) > 0, latency
}

// describeAds returns one line for each of the first advertisements that add a key, and for those that change them. A line says when
// the pool reported the advertisement as indexed.
func (c *clients) describeAds(key mix.Key) string {
	const maxAds = 4
	var b strings.Builder
	describe := func(verb string, n int) {
		ad, reported := &c.workload.Ads[n], "not reported"
		if at := c.reportedAt[n].Load(); at != 0 {
			reported = fmt.Sprintf("reported %v ago", time.Since(time.Unix(0, at)).Round(time.Millisecond))
		}
		fmt.Fprintf(&b, "\n\t%s by %s of %s, %s", verb, ad.CID, c.workload.Publishers[ad.Publisher].ID, reported)
	}
	ads := c.workload.AdsOf(key)
	for _, n := range ads[:min(len(ads), maxAds)] {
		describe("added", n)
		if change := c.workload.Ads[n].ChangedBy; change != 0 {
			describe("changed", change)
		}
	}
	return b.String()
}

// fail counts a failed request, unless the rehearsal has destroyed the machine in the meantime.
func (c *clients) fail(ctx context.Context, m *machine, what string, err error) {
	if ctx.Err() == nil && !m.destroyed.Load() {
		c.note(func(s *sample) { s.Failed++ })
		c.logs.Do(func() { log.Printf("%s at machine %d failed: %v", what, m.number, err) })
	}
}

func (c *clients) callEmpty(ctx context.Context) {
	began := time.Now()
	if _, _, err := rig.Get(ctx, "http://"+emptyAddr, ""); err == nil {
		latency := time.Since(began)
		c.note(func(s *sample) { s.Empty = append(s.Empty, latency) })
	}
}

// announce announces advertisement n. If its publisher is healthy, it waits for its report. If timed is set, it first measures when
// the content is found.
func (c *clients) announce(ctx context.Context, n int, publisher *rig.Publisher, timed bool) {
	m, began := c.pick(), time.Now()
	if err := c.publishers.Announce(ctx, m.url, false, publisher); err != nil {
		c.fail(ctx, m, "announce", err)
		return
	}
	if publisher.Health != mix.Healthy {
		return
	}
	if ad := &c.workload.Ads[n]; timed && ad.Kind == mix.Content && ad.ChangedBy == 0 {
		// Three round trips are the minimum. From there, the pauses add at most a fifth to the time.
		for pause := 3 * distance; rig.Sleep(ctx, pause) == nil; pause = time.Since(began) / 5 {
			if found, _ := c.check(ctx, mix.OwnKey(n), mix.AnyProtocol); found {
				break
			}
			if time.Since(began) > findableLimit {
				c.fail(ctx, m, "the search for the content of "+ad.CID.String(), context.DeadlineExceeded)
				break
			}
		}
		took := time.Since(began)
		if took > findableTarget {
			c.logs.Do(func() { log.Printf("%d entries of publisher %d were found after %v", ad.Entries(), ad.Publisher, took) })
		}
		c.note(func(s *sample) { s.Findable = append(s.Findable, took) })
	}
	for pause := time.Second; pause < findableLimit && rig.Sleep(ctx, pause) == nil; pause *= 4 {
		if c.askStatus(ctx, n) && rig.Sleep(ctx, cachedFor) == nil {
			c.check(ctx, c.workload.KeyShowing(n), mix.AnyProtocol)
			return
		}
	}
}

// askStatus reports whether the pool says that advertisement n is indexed, and records that.
func (c *clients) askStatus(ctx context.Context, n int) bool {
	_, body, err := rig.Get(ctx, c.pick().url+"/sync/status/ad/"+c.workload.Ads[n].CID.String(), "application/json")
	var status struct{ Indexed bool } // State is also "indexed" if a frozen indexer has skipped the content
	if err != nil || json.Unmarshal(body, &status) != nil || !status.Indexed {
		return false
	}
	c.noteReported(mix.Phase{From: n, To: n + 1})
	return true
}
