package peersync

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/content/recent"
	"github.com/signpost-index/signpost/store"
)

const (
	// Chains are compared after each change at another member, but not more often than minInterval. They are also compared
	// every maxInterval, because this indexer's own state changes too.
	minInterval = time.Second
	maxInterval = 5 * time.Second
	// announceWithin is how long another member may know an advertisement before this indexer assumes that it has missed the
	// announce, and asks the publisher.
	announceWithin = 3 * time.Second
	// After a comparison that repairs nothing, the next one for the same chain waits for costFactor times its duration, up to
	// maxPause. This limits the cost of a busy publisher with a permanent fault.
	costFactor = 100
	maxPause   = 20 * time.Second
	// maxRunning limits the concurrent repairs.
	maxRunning = 8
)

// Config holds the settings and components that a Repairer uses.
type Config struct {
	Self     peer.ID
	Store    *store.Store
	Cache    *recent.Cache
	Policy   *policy.Keeper
	Liveness *liveness.Tracker
	Ingester *ingest.Ingester
	// Members returns the find URLs of the other members of the pool.
	Members func() map[peer.ID]string
	// MayKeep reports whether another member may have a role for a publisher.
	MayKeep  func(member, publisher peer.ID) bool
	HTTP     *http.Client // must not have an overall timeout
	Token    string
	Log      *slog.Logger
	Repaired prometheus.Counter // counts the repaired ads
	Stopping <-chan struct{}    // closed when the indexer starts to shut down; may be nil
}

// shares reports whether the indexer exchanges a publisher's blocks with other members. It does not while it denies or hides the
// publisher, so that a repair never brings back blocked or expired content.
func (c *Config) shares(publisher peer.ID) bool {
	if _, assigned := c.Store.Assignment(publisher); !assigned || !c.Policy.Fetches(publisher) {
		return false
	}
	phase := c.Liveness.State(publisher).Phase
	return phase != store.PhaseInactive && phase != store.PhaseRemoved
}

// downSince is like ingest.Ingester.DownSince, but treats a publisher that the pool denies as having always been down.
func (c *Config) downSince(publisher peer.ID) time.Time {
	if c.Policy.Pool().Denies(publisher) {
		return time.Unix(0, 0)
	}
	return c.Ingester.DownSince(publisher)
}

// Repairer fetches from other members what the indexer has failed to fetch from publishers.
type Repairer struct {
	cfg      Config
	failures wait.Streak
	wake     chan struct{}

	failed          *failureFeed
	failuresChanged chan struct{} // signals new failures at another member
	digests         atomic.Pointer[map[peer.ID][]string]
	matches         atomic.Pointer[map[peer.ID]extraMatches]

	// Only Run changes members, and does so with membersMu held.
	membersMu sync.Mutex
	members   map[peer.ID]*member

	// Only Run uses these fields.
	compared map[pair]comparison // the replicas that differed
	next     changetrack.Position
	running  map[peer.ID]bool // by publisher
	results  chan result
	tasks    sync.WaitGroup
}

// pair identifies another member's replica of a chain.
type pair struct{ member, publisher peer.ID }

// comparison records the last comparison with another replica. It is repeated only when one of the two has changed.
type comparison struct {
	theirs    progress
	ours      state
	notBefore time.Time
	awaited   awaitedAd // independent of the repairs
}

// awaitedAd is an advertisement that another member has reported, and that this indexer may not have heard of.
type awaitedAd struct {
	ad     cid.Cid
	since  time.Time // when it was first reported
	synced bool      // the publisher was asked for it
}

type result struct {
	pair
	comparison
}

// state summarizes what this indexer has of a chain, and what it has failed to get.
type state struct {
	role     time.Time
	mark     cid.Cid
	pending  int
	gaps     int
	rejected int
	revisit  uint64 // number of the reprocessing request, or 0 if there is none
	failedAt time.Time
	failing  bool // the publisher has a last error, or no address
}

// New returns a Repairer that does nothing until Run is called.
func New(cfg Config) *Repairer {
	return &Repairer{
		cfg:             cfg,
		wake:            make(chan struct{}, 1),
		failed:          newFailureFeed(cfg.Store, cfg.downSince),
		failuresChanged: make(chan struct{}, 1),
		members:         make(map[peer.ID]*member),
		running:         make(map[peer.ID]bool),
		results:         make(chan result, maxRunning),
	}
}

// Run repairs chains until ctx ends, and then returns nil.
func (r *Repairer) Run(ctx context.Context) error {
	defer r.cfg.HTTP.CloseIdleConnections()
	defer r.tasks.Wait()
	r.tasks.Go(func() { r.compareFailures(ctx) })
	r.tasks.Go(func() { r.compareExtraAds(ctx) })
	for {
		start := time.Now()
		r.updateMembers(ctx)
		due := r.compareAll()
		pause := max(minInterval, min(20*time.Since(start), maxPause))
		r.repairAll(ctx, due)
		if !wait.For(ctx, pause) || !wait.Or(ctx, maxInterval-pause, r.wake) {
			return nil
		}
	}
}

// updateMembers starts to watch the members that have joined or moved, and stops watching those that have left.
func (r *Repairer) updateMembers(ctx context.Context) {
	urls := r.cfg.Members()
	r.membersMu.Lock()
	defer r.membersMu.Unlock()
	for id, m := range r.members {
		if urls[id] != m.url {
			m.stop()
			delete(r.members, id)
		}
	}
	for id, url := range urls {
		if r.members[id] != nil {
			continue
		}
		server, err := fetch.At(url, r.cfg.HTTP, r.cfg.Token)
		if err != nil {
			r.cfg.Log.Debug("the pool map has an invalid URL", "member", id, "err", err)
			continue
		}
		watching, stop := context.WithCancel(ctx)
		m := &member{id: id, self: r.cfg.Self, url: url, server: server, stop: stop, changed: make(map[peer.ID]bool)}
		r.members[id] = m
		r.tasks.Go(func() { m.watch(watching, r.cfg.Log, r.wake, r.failuresChanged) })
	}
}

// compareAll returns the replicas that may have something for this indexer. It skips those that were equal, unless one of
// the two has changed.
func (r *Repairer) compareAll() (due []result) {
	for len(r.results) > 0 {
		r.finish(<-r.results)
	}
	before := r.compared
	r.compared = make(map[pair]comparison)
	if r.cfg.Store.Condition().Failed != nil {
		r.next = 0
		return nil
	}
	own := r.cfg.Store.ChangeLog.Since(r.next)
	r.next = own.Next
	for p := range before {
		own.Publishers = append(own.Publishers, p.publisher)
	}
	for id, m := range r.members {
		for publisher, theirs := range m.takeReports(own) {
			if !r.cfg.shares(publisher) {
				continue
			}
			p := pair{id, publisher}
			last, ours := before[p], r.stateOf(publisher)
			if theirs.stopping && !last.theirs.stopping {
				last.notBefore = time.Time{}
			}
			if ours.mark == theirs.newest && ours.rejected == 0 && ours.revisit == 0 {
				continue // the usual case needs no entry
			}
			last.awaited = r.awaitAnnounce(publisher, theirs.newest, last.awaited)
			mayNeedRepair := ours.failing || ours.rejected > 0 || theirs.stopping
			changed := last.theirs != theirs || last.ours != ours
			if mayNeedRepair && changed && !time.Now().Before(last.notBefore) {
				due = append(due, result{p, comparison{theirs: theirs, ours: ours}})
			}
			r.compared[p] = last
		}
	}
	return due
}

func (r *Repairer) stateOf(publisher peer.ID) state {
	st := r.cfg.Store
	role, _ := st.Assignment(publisher)
	at := st.ProgressSummary(publisher)
	lastError, failedAt := st.PublisherError(publisher)
	s := state{
		role:     role.Time,
		mark:     at.Mark.Ad,
		pending:  at.Pending,
		gaps:     len(at.Scans),
		failedAt: failedAt,
		failing:  lastError != "" || len(st.PublisherAddrs(publisher)) == 0,
	}
	for _, count := range st.Rejections.Counts(publisher) {
		if !count.Policy {
			s.rejected += count.Ads
		}
	}
	if request, ok, _ := st.Revisit(publisher); ok {
		s.revisit = request.Number + 1
	}
	return s
}

// awaitAnnounce starts a sync if another member has known an advertisement for a while, and this indexer has not heard of it.
// If the publisher has died in the meantime, the sync fails, and that starts a repair.
func (r *Repairer) awaitAnnounce(publisher peer.ID, newest cid.Cid, a awaitedAd) awaitedAd {
	isKnown := func(ad cid.Cid) bool {
		known, err := r.cfg.Store.InChain(publisher, ad)
		return known || err != nil
	}
	switch {
	case a.ad.Defined() && !a.synced && !isKnown(a.ad):
		if time.Since(a.since) >= announceWithin {
			r.cfg.Liveness.Sync(peer.AddrInfo{ID: publisher})
			a.synced = true
		}
	case a.ad != newest:
		a = awaitedAd{ad: newest, since: time.Now()}
	}
	return a
}

// repairAll starts the repairs that are due. It returns when the last one has started.
func (r *Repairer) repairAll(ctx context.Context, due []result) {
	for _, next := range due {
		for len(r.running) == maxRunning {
			r.finish(<-r.results)
		}
		if r.running[next.publisher] || ctx.Err() != nil {
			continue
		}
		r.running[next.publisher] = true
		m := r.members[next.member]
		r.tasks.Go(func() {
			next.comparison = r.repair(ctx, m, next.publisher, next.comparison)
			r.results <- next
			wait.Wake(r.wake)
		})
	}
}

func (r *Repairer) finish(done result) {
	delete(r.running, done.publisher)
	done.awaited = r.compared[done.pair].awaited
	r.compared[done.pair] = done.comparison
}

// repair applies what a member has of a publisher's chain. It returns c if nothing is left to do until one of the replicas
// changes, and otherwise a comparison that will be repeated.
func (r *Repairer) repair(ctx context.Context, m *member, publisher peer.ID, c comparison) comparison {
	start := time.Now()
	var finished int
	var more bool
	var offered recent.Offer
	newest, _, err := r.cfg.Store.Newest(publisher)
	if err == nil {
		offered, err = m.offer(ctx, publisher, newest.Ad)
	}
	if err == nil {
		offered.Final = c.theirs.stopping
		finished, more, err = r.cfg.Ingester.Repair(ctx, publisher, offered)
	}
	if finished > 0 {
		r.cfg.Repaired.Add(float64(finished))
		r.cfg.Log.Info("fetched ads from another replica", "publisher", publisher, "from", m.id, "ads", finished)
	}
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, ingest.ErrClosed): // the indexer is shutting down
		return comparison{notBefore: time.Now().Add(maxInterval)}
	case errors.Is(err, ingest.ErrBusy):
		return comparison{notBefore: time.Now().Add(maxInterval)}
	case err != nil:
		r.cfg.Log.Log(ctx, r.failures.Fail(slog.LevelWarn),
			"cannot fetch ads from another replica; will retry", "publisher", publisher, "from", m.id, "err", err)
		return comparison{notBefore: time.Now().Add(maxInterval)}
	case more:
		return comparison{}
	case finished == 0 && !offered.Final:
		c.notBefore = time.Now().Add(min(costFactor*time.Since(start), maxPause))
	}
	r.failures.End()
	return c
}
