package follow

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// surveyInterval is the interval between two passes over all publishers. If a pass is slow, the interval grows to
	// the duration of the pass multiplied by surveyPauseFactor.
	surveyInterval    = time.Second
	surveyPauseFactor = 10

	// judgeInterval is how often the status of a publisher that is completely indexed is derived again.
	judgeInterval = 10 * time.Second

	// maxChecks limits the concurrent fetches of publishers' heads. Lower limits apply to publishers in the initial
	// sync (maxBacklogChecks) and to publishers that are probably dead (maxDoubtfulChecks), so that there is always
	// capacity for new content.
	maxChecks         = 512
	maxBacklogChecks  = 448
	maxDoubtfulChecks = 64
	// maxServerChecks limits the concurrent head fetches from one server.
	maxServerChecks = 16
	// maxQueued and maxServerQueued limit the head fetches that one pass over the publishers schedules, in total and
	// per server.
	maxQueued       = 4096
	maxServerQueued = 256

	// A failed fetch of a publisher's head is retried with a backoff between these limits. It is retried immediately if
	// the followed index's information about the publisher changes.
	checkRetryMin = 5 * time.Second
	checkRetryMax = time.Hour
	// reannounceDelay is the time after which an announce is repeated if the local index has not acted on it.
	reannounceDelay = 2 * time.Minute
	// maxRechecks limits how often the head is fetched again while a listed advertisement is missing. The delay doubles
	// from reannounceDelay, so the attempts span about two hours.
	maxRechecks = 6

	maxErrorLength   = 300
	logProgressEvery = time.Minute
)

// tracker compares the provider list of one followed index with the local index's progress. It fetches and announces
// the heads that the local index needs. Only the goroutine that calls the run method may use its fields, except for the
// atomic ones and the directory.
type tracker struct {
	site      Site
	selector  *selector
	head      HeadFunc
	frozen    func() bool // may be nil
	log       *slog.Logger
	metrics   *followMetrics
	status    atomic.Pointer[admin.Followed] // never nil
	late      atomic.Bool                    // see summary.late
	leftOut   atomic.Pointer[string]         // the detail of health.FollowIncomplete; never nil
	directory *directory

	entries map[peer.ID]*entry
	index   admin.Followed // the status fields that describe the followed index, not its publishers
	empty   bool           // the last list had no publishers
	rate    adRate
	logged  time.Time // when the progress of the initial sync was last logged

	spreader wait.Spreader // for the checks that are not about new content

	queue    []*entry // publishers whose heads are due to be fetched, the most urgent first
	results  chan *check
	wg       sync.WaitGroup
	running  int
	doubtful int            // running checks of publishers that are probably dead
	servers  map[string]int // running checks by server
}

func newTracker(url string, cfg Config, s *selector, m *followMetrics) *tracker {
	t := &tracker{
		site: cfg.Site, selector: s, head: cfg.Head, frozen: cfg.Frozen, log: cfg.Logger.With("followed", url), metrics: m,
		entries:   make(map[peer.ID]*entry),
		directory: newDirectory(),
		index:     admin.Followed{URL: url},
		results:   make(chan *check, maxChecks),
		servers:   make(map[string]int),
	}
	t.status.Store(new(t.index))
	t.leftOut.Store(new(string))
	return t
}

func (t *tracker) run(ctx context.Context, updates <-chan update) {
	defer t.wg.Wait()
	timer := time.NewTimer(surveyInterval)
	defer timer.Stop()
	var nextSurvey time.Time // earliest start of the next pass over all publishers
	for {
		select {
		case <-ctx.Done():
			return
		case u := <-updates:
			t.apply(u, time.Now())
			timer.Reset(time.Until(nextSurvey))
		case c := <-t.results:
			t.finish(c, time.Now())
		case <-timer.C:
			start := time.Now()
			t.survey(start)
			nextSurvey = start.Add(min(surveyPauseFactor*time.Since(start), surveyPauseFactor*surveyInterval))
			timer.Reset(max(surveyInterval, time.Until(nextSurvey)))
		}
		t.dispatch(ctx)
	}
}

// apply records the result of a request to the index.
func (t *tracker) apply(u update, now time.Time) {
	if u.err != nil || u.refused {
		t.metrics.requests.WithLabelValues(t.index.URL, "failed").Inc()
		if u.err != nil {
			t.setError(u.err.Error())
		}
		return
	}
	t.metrics.requests.WithLabelValues(t.index.URL, "ok").Inc()
	t.index.Live = u.live
	t.index.LastRead = now.UTC()
	if u.complete {
		t.index.Invalid = u.invalid
	}
	t.directory.takeChainless(u)
	t.empty = len(u.hints) == 0 && (u.complete || t.empty)
	if t.empty {
		t.setError(noPublishers)
		return
	}
	t.setError("")
	first := len(t.entries) == 0
	for id, h := range u.hints {
		e := t.entries[id]
		if e == nil {
			if len(t.entries) >= 2*maxProviders {
				continue // bound the number of entries, because only a complete list removes any
			}
			e = &entry{publisher: id, initial: first}
			t.entries[id] = e
		}
		if e.hint == nil || e.unlisted || e.hint.digest != h.digest {
			e.unlisted = false
			e.setHint(h, now)
		}
	}
	if !u.complete {
		return
	}
	for id, e := range t.entries {
		if u.hints[id] == nil && !e.unlisted {
			e.unlisted = true
			e.setHint(e.hint, now)
		}
	}
}

const noPublishers = "the index lists no publishers"

// setError records why the followed index cannot be used. An empty string means that the index works. setError logs
// each change between these two states.
func (t *tracker) setError(problem string) {
	problem = api.PlainText(problem, maxErrorLength)
	switch {
	case problem != "" && t.index.Error == "":
		t.log.Warn("the followed index cannot be used; indexed content is kept", "err", problem)
	case problem == "" && t.index.Error != "":
		t.log.Info("the followed index can be used again")
	}
	t.index.Error = problem
}

// survey compares all publishers with the local index's progress, schedules the checks that are due, and updates the
// status.
func (t *tracker) survey(now time.Time) {
	t.queue = nil
	if !t.site.Active() {
		return
	}
	progressOf := t.site.Progress()
	sum := summary{Followed: t.index}
	sum.Paused = t.frozen != nil && t.frozen()
	var due []*entry
	for id, e := range t.entries {
		allowed := slices.ContainsFunc(e.hint.providers, func(p listedProvider) bool { return t.site.Allows(id, p.id) })
		var p Progress
		if allowed && (!e.caughtUp || e.unconfirmed) {
			p = progressOf(id)
			sum.finished += e.observe(p, now)
			e.judge(p, t.site, now)
		} else if allowed && (!e.standing.State.Found() || now.Sub(e.judgedAt) >= judgeInterval) {
			e.judge(progressOf(id), t.site, now)
		}
		var listed directoryEntry
		if !e.unlisted {
			listed = directoryEntry{e.hint, e.admission(p)}
			listed.admission.Blocked = !allowed
		}
		t.directory.set(id, listed)
		switch {
		case e.unlisted && (!allowed || e.checked || !e.mark.Defined()):
			delete(t.entries, id)
			continue
		case !allowed:
			sum.Excluded++
			e.behindSince = now
			continue
		case !e.unlisted:
			sum.add(e, p, now)
		}
		needsRelays := !e.checked && e.mayCheck(now) && len(t.selector.missingRelays(id, e.hint)) > 0
		if needsRelays || e.needsCheck(p, now) {
			due = append(due, e)
		}
	}
	t.schedule(due)
	sum.NoPublisher = t.directory.numChainless()
	t.late.Store(sum.late)
	t.leftOut.Store(new(sum.describeLeftOut()))
	t.publish(sum.status(t.rate.update(sum.finished, now)), now)
}

// schedule fills the queue with the publishers whose heads are due to be fetched. Among equally urgent publishers,
// those with the most recent advertisements come first.
func (t *tracker) schedule(due []*entry) {
	slices.SortFunc(due, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(b.urgency(), a.urgency()), cmp.Compare(a.failures, b.failures), b.hint.updated.Compare(a.hint.updated))
	})
	queued := make(map[string]int)
	for _, e := range due {
		if len(t.queue) == maxQueued {
			return
		}
		if server := e.server(); queued[server] < maxServerQueued {
			queued[server]++
			t.queue = append(t.queue, e)
		}
	}
}

// dispatch starts as many of the queued head fetches as the concurrency limits allow.
func (t *tracker) dispatch(ctx context.Context) {
	t.queue = slices.DeleteFunc(t.queue, func(e *entry) bool {
		switch {
		case t.running >= maxChecks:
			return false
		case t.running >= maxBacklogChecks && (e.initial || e.probablyDead()):
			return false
		case t.doubtful >= maxDoubtfulChecks && e.probablyDead():
			return false
		case t.servers[e.server()] >= maxServerChecks:
			return false
		}
		t.start(ctx, e)
		return true
	})
}

func (t *tracker) start(ctx context.Context, e *entry) {
	c := &check{publisher: e.publisher, hint: e.hint, siteAddr: e.addr, server: e.server(), doubtful: e.probablyDead()}
	c.timeout = firstCheckTimeout
	if e.failures > 0 {
		c.timeout = retryCheckTimeout
	}
	e.checking = true
	t.running++
	t.servers[c.server]++
	if c.doubtful {
		t.doubtful++
	}
	var delay time.Duration
	if e.initial || c.doubtful {
		delay = t.spreader.Delay(len(t.entries))
	}
	t.wg.Go(func() {
		wait.For(ctx, delay)
		c.run(ctx, t.head, t.announce)
		t.results <- c // never blocks: the buffer has room for all running checks
	})
}

// announce passes a head to the local index, after it has admitted the publisher's providers. Any goroutine may call it.
func (t *tracker) announce(ctx context.Context, a message.Announce, h *hint) error {
	added, err := t.selector.admitRelays(a.Publisher.ID, h)
	if added {
		return errRelaysSpreading
	}
	// An error does not hold up the other providers. Rejected advertisements are applied once their relay is stored.
	return cmp.Or(t.site.Announce(ctx, a), err)
}

// finish records the result of a check.
func (t *tracker) finish(c *check, now time.Time) {
	t.running--
	t.servers[c.server]--
	if t.servers[c.server] == 0 {
		delete(t.servers, c.server)
	}
	if c.doubtful {
		t.doubtful--
	}
	e := t.entries[c.publisher]
	if e == nil {
		return
	}
	e.checking = false
	delay := reannounceDelay
	if c.err != nil {
		e.failures++
		e.err = api.PlainText(text.Cause(c.err.Error()), maxErrorLength)
		delay = wait.Backoff(e.failures, checkRetryMin, checkRetryMax)
		t.log.Debug("publisher listed by the followed index is unreachable", "publisher", c.publisher, "in", delay, "err", c.err)
	} else {
		e.failures = 0
		e.err = ""
	}
	if c.hint != e.hint {
		return // the provider list changed during the check, so the fetched head may be outdated
	}
	if c.refused != nil {
		e.retryAt = now.Add(wait.Backoff(1, checkRetryMin, checkRetryMax))
		t.log.Debug("cannot start syncing a publisher that the followed index lists", "publisher", c.publisher, "err", c.refused)
		return
	}
	if e.progressedAt.IsZero() && c.head.Defined() {
		// Start a grace period in which sync errors are ignored. A pool reports an error for a new publisher until the
		// publisher's owner has received the announce.
		e.progressedAt = now
	}
	if e.unconfirmed && c.err == nil {
		e.rechecks++
		delay = wait.Backoff(e.rechecks+1, reannounceDelay, checkRetryMax)
	}
	e.checked = true
	e.announced = c.head
	e.retryAt = now.Add(delay)
}

// publish makes a status visible to other goroutines, and logs the progress of the initial sync.
func (t *tracker) publish(s admin.Followed, now time.Time) {
	before := t.status.Swap(&s)
	t.metrics.setGauges(s)
	switch {
	case before.InitialSync == nil && s.InitialSync != nil:
		t.logged = now
		t.log.Info("initial sync started", "publishers", s.Behind, "progress", advice.States.With())
	case s.InitialSync != nil && !s.Paused && now.Sub(t.logged) >= logProgressEvery:
		t.logged = now
		t.log.Info("initial sync", "progress", ProgressBar(s),
			"caughtUp", s.CaughtUp, "behind", s.Behind, "unreachable", s.Unreachable)
	case before.InitialSync == nil || s.InitialSync != nil:
	case s.CaughtUp+s.Incomplete == 0 && s.Unreachable > 0:
		t.log.Warn("no publisher of the followed index is reachable", "publishers", s.Unreachable, "example", s.UnreachableError)
	default:
		t.log.Info("initial sync finished", "publishers", s.CaughtUp, "unreachable", s.Unreachable,
			"incomplete", s.Incomplete, "excluded", s.Excluded)
	}
}
