package filter

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/features/filter/internal/keymap"
)

// This file keeps the fingerprint set of one indexer up to date. Filter.run runs one session after another, and each
// session is one subscription. Within a session, one goroutine downloads the missing regions while another polls for
// new fingerprints, so that nothing added during the download is missed.
//
// The polling goroutine makes the set available to lookups by storing it in Filter.leased. It does so only for complete
// regions, and only with a lease from the indexer. Without a valid lease, lookups query the indexer, so a failure here
// costs performance but not correctness.

// Filter is a frontend's approximate set of the fingerprints that one indexer has.
type Filter struct {
	pool   *Pool
	url    string
	client client
	log    *slog.Logger
	stop   context.CancelFunc
	leased atomic.Pointer[leasedSet]
	failed atomic.Pointer[Failure] // the current failure to load fingerprints, if any
	wrong  atomic.Pointer[Failure] // the most recent false negative, if any
}

// Failure describes a problem with the Filter of an indexer.
type Failure struct {
	Node  string // the indexer's URL
	Since time.Time
	Err   error
}

// leasedSet is a fingerprint set together with its lease, which limits how long lookups may rely on the set. It is
// immutable, and is replaced whenever the lease is renewed.
type leasedSet struct {
	fingerprintSet
	regions regions       // the regions for which the set is complete
	until   time.Duration // end of the lease, comparable with the result of clock()
	found   chan<- uint64 // reports suspected false negatives to the session
}

// streamPosition is a position in the sequence of fingerprints that an indexer has added.
type streamPosition struct {
	Epoch string
	From  uint64
}

var started = time.Now()

// clock returns the monotonic time since the process started.
func clock() time.Duration { return time.Since(started) }

// Lacks reports whether the indexer definitely has no results for key. False means that it may have some.
func (f *Filter) Lacks(key uint64) bool {
	h := f.leased.Load()
	return h != nil && h.regions.has(key) && clock() < h.until && !h.Has(key)
}

// Found tells the filter that it was contradicted: it had excluded key, but the indexer returned results for key. If
// the indexer has only just ingested the key, the next poll delivers the fingerprint. If the fingerprint is still
// missing after that poll, the set has a false negative, and is downloaded again.
func (f *Filter) Found(key uint64) {
	if h := f.leased.Load(); h != nil && h.regions.has(key) && !h.Has(key) {
		select {
		case h.found <- key:
		default:
		}
	}
}

// Delays before the next session, depending on why the previous session ended:
//
//   - notOfferedDelay: the indexer does not serve fingerprints;
//   - noRoomDelay: the indexer's set did not fit in memory;
//   - falseNegativeDelay: the set had a false negative, and not for the first time;
//   - minBackoff and maxBackoff: the minimum and maximum backoff after other errors.
const (
	notOfferedDelay    = 30 * time.Second
	noRoomDelay        = time.Minute
	falseNegativeDelay = 10 * time.Minute
	minBackoff         = time.Second
	maxBackoff         = 15 * time.Second
)

// run keeps the indexer's fingerprint set up to date until ctx is done, and starts a new session whenever one fails.
// Between sessions, and while the fingerprints are being downloaded, lookups query the indexer without filtering.
func (f *Filter) run(ctx context.Context) {
	failures, distrust := 0, time.Duration(0)
	for ctx.Err() == nil {
		began := time.Now()
		err := f.session(ctx)
		f.leased.Store(nil)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > time.Minute {
			failures = 0
		}
		failures++
		pause := wait.Backoff(failures, minBackoff, maxBackoff)
		status := fetch.StatusOf(err)
		switch {
		case errors.Is(err, errReconfigured):
			pause = 0
		case errors.Is(err, errGrown), errors.Is(err, ErrGone), errors.Is(err, keymap.ErrOutgrown), errors.Is(err, fs.ErrClosed):
			f.log.Debug("reloading the indexer's filter", "why", err)
		case errors.Is(err, errFalseNegative):
			f.pool.metrics.wrong.Inc()
			f.wrong.Store(&Failure{f.url, time.Now(), err})
			f.log.Error("lookups may have missed content of this indexer; reloading its filter", "err", err)
			pause, distrust = distrust, falseNegativeDelay
		case errors.Is(err, errNoRoom):
			pause = noRoomDelay
			f.fail(err)
		case status == http.StatusNotFound || status == http.StatusMethodNotAllowed:
			pause = notOfferedDelay
			f.failed.Store(nil)
		default:
			f.fail(err)
		}
		wait.For(ctx, pause)
	}
}

// fail records why the indexer's fingerprints cannot be loaded. Only the first of consecutive failures is logged.
func (f *Filter) fail(err error) {
	now := Failure{f.url, time.Now(), err}
	if before := f.failed.Load(); before != nil {
		now.Since = before.Since
	} else {
		f.log.Warn("no filter for this indexer; the indexer is queried in every lookup", "err", err)
	}
	f.failed.Store(&now)
}

// errFalseNegative ends a session after a false negative: the indexer has a fingerprint that it never sent.
var errFalseNegative = errors.New("the filter lacked a multihash that the indexer has")

// errReconfigured ends a session because the pool's regions have changed or the on-disk map was replaced.
var errReconfigured = errors.New("the filter must be reloaded, because this frontend's shard has changed or the filter files " +
	"were replaced")

// session runs one subscription until it fails. It downloads the regions that the pool tracks. A region is skipped if
// the on-disk map already has it and the indexer can resume from the saved position.
func (f *Filter) session(ctx context.Context) error {
	s := &session{Filter: f, follower: rand.Text(), wanted: f.pool.keeps(), found: make(chan uint64, 16)}
	known, err := s.begin(ctx)
	if err != nil {
		return err
	}
	defer s.known.Close()
	s.loaded.Store(&known)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if err := s.download(ctx, s.wanted.without(known)); err != nil {
			return fmt.Errorf("read fingerprints: %w", err)
		}
		return nil
	})
	g.Go(func() error { return s.follow(ctx) })
	return g.Wait()
}

// begin starts the session: it subscribes to the indexer and returns the regions that earlier sessions have already
// loaded. If other regions must be downloaded, it first makes the indexer flush its fingerprints. The download then
// includes every fingerprint that is older than the subscription.
func (s *session) begin(ctx context.Context) (known regions, err error) {
	var m *member
	var at streamPosition
	if s.pool.dir != nil {
		m, at, known = s.pool.dir.progressOf(s.url)
		known = known.intersect(s.wanted)
	}
	// A download of regions is complete only if the indexer has first flushed its new fingerprints to those regions.
	// The indexer does not flush when a subscription is resumed, so first subscribe without a position.
	if known != s.wanted || known == (regions{}) {
		if s.opened, err = s.client.open(ctx, s.follower, streamPosition{}); err != nil {
			return known, err
		}
	}
	if known != (regions{}) {
		if s.opened, err = s.client.open(ctx, s.follower, at); err != nil {
			return known, err
		}
		if at != (streamPosition{s.opened.Epoch, s.opened.From}) { // the indexer could not resume, and flushed instead
			known = regions{}
		}
	}
	if s.opened.Entries > math.MaxInt64/(2*Ratio) {
		return known, fmt.Errorf("%d fingerprints: malformed response", s.opened.Entries)
	}
	if s.known, err = s.pool.keysFor(s.Filter, s.opened.Entries); err != nil {
		return known, err
	}
	if k, ok := s.known.(*diskKeys); ok && known != (regions{}) && k.member != m { // the map was replaced
		return known, errReconfigured
	}
	return known, nil
}

type session struct {
	*Filter
	opened   Opened
	follower string
	known    fingerprintSet
	wanted   regions
	loaded   atomic.Pointer[regions] // the regions that are completely loaded
	found    chan uint64             // suspected false negatives, from Filter.Found
}

// download fetches the missing regions, and then marks all wanted regions as complete.
func (s *session) download(ctx context.Context, missing regions) error {
	if missing == (regions{}) {
		return nil
	}
	space := s.known.Space()
	for region := range keyset.Regions {
		if !missing.has(uint64(region) << 56) {
			continue
		}
		for from := uint64(0); from < space.Width(); {
			p, next, err := s.client.fetchPage(ctx, space, region, from)
			if err != nil {
				return err
			}
			if err := s.known.AddPart(region, p); err != nil {
				return err
			}
			from = next
		}
	}
	if err := s.known.Loaded(); err != nil {
		return err
	}
	s.loaded.Store(&s.wanted)
	return nil
}

// tailRetries is how many consecutive requests for new fingerprints may time out before the session ends. A dropped
// connection causes one such timeout. Ending the session is expensive, because the next session may have to read all
// fingerprints again.
const tailRetries = 2

// follow receives the indexer's new fingerprints and renews the lease, until a request fails.
func (s *session) follow(ctx context.Context) error {
	from, saved := s.opened.From, s.opened.From
	var found []uint64
	timeouts := 0
	for {
		if s.wanted != s.pool.keeps() {
			return errReconfigured
		}
		for range len(s.found) {
			found = append(found, <-s.found)
		}
		asked := clock()
		added, next, lease, err := s.client.fetchTail(ctx, s.opened, s.follower, from, s.wanted)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil && timeouts < tailRetries {
			timeouts++ // the lease has expired, so lookups query the indexer in the meantime
			continue
		}
		if err != nil {
			return fmt.Errorf("follow fingerprints: %w", err)
		}
		timeouts = 0
		s.pool.metrics.received.Add(float64(8 * len(added)))
		from = next
		if err := s.known.Add(added); err != nil {
			return err
		}
		whole := *s.loaded.Load()
		if whole == (regions{}) {
			continue
		}
		if lease > 0 {
			// The indexer grants a lease only if the set has every fingerprint that existed when the request was sent.
			// Filter.Found reported these keys before the request, so a key that is still missing is a false negative.
			if slices.ContainsFunc(found, func(key uint64) bool { return whole.has(key) && !s.known.Has(key) }) {
				return errors.Join(errFalseNegative, s.discardPosition())
			}
			found = nil
			s.leased.Store(&leasedSet{s.known, whole, asked + min(lease, maxLease), s.found})
			if whole == s.wanted && s.failed.Swap(nil) != nil {
				s.log.Info("filter loaded; this indexer is queried only for multihashes that it may have")
			}
		}
		k, ok := s.known.(*diskKeys)
		if !ok {
			continue
		}
		position := streamPosition{s.opened.Epoch, from}
		if before := s.pool.dir.setProgress(k.member, position, whole); before != whole || from-saved > saveEvery {
			if err := k.m.Save(); err != nil {
				return err
			}
			saved = from
		}
	}
}

// discardPosition discards the saved position, so that the next session downloads all regions, even after a restart.
func (s *session) discardPosition() error {
	k, ok := s.known.(*diskKeys)
	if !ok {
		return nil
	}
	s.pool.dir.setProgress(k.member, streamPosition{}, regions{})
	return k.m.Save()
}

// saveEvery is the number of new fingerprints from one indexer after which the map is saved. An indexer retains four
// times that number of fingerprints, so a frontend that restarts can resume from the saved position.
const saveEvery = 1 << 20
