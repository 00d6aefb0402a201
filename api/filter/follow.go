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

	"github.com/signpost-index/signpost/api/filter/internal/keymap"
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store/keyset"
)

// Filter is what is known of the keys of one node.
type Filter struct {
	pool   *Pool
	url    string
	client client
	log    *slog.Logger
	stop   context.CancelFunc
	held   atomic.Pointer[held]
	failed atomic.Pointer[Failure] // nil: the keys are followed, or soon will be
	wrong  atomic.Pointer[Failure] // the last time when the filter lacked a key of the node
}

// Failure is what is wrong with the keys of a node.
type Failure struct {
	Node  string // its URL
	Since time.Time
	Err   error
}

// held are keys and how long they stand. It is replaced, never changed.
type held struct {
	keys
	regions regions       // of which they are
	until   time.Duration // by clock
	found   chan<- uint64 // of the session
}

// place is a place in the sequence of all keys that a node was given.
type place struct {
	Epoch string
	From  uint64
}

var started = time.Now()

// clock only goes forwards.
func clock() time.Duration { return time.Since(started) }

// Lacks tells that the node has nothing of a key. False: it may have something.
func (f *Filter) Lacks(key uint64) bool {
	h := f.held.Load()
	return h != nil && h.regions.has(key) && clock() < h.until && !h.Has(key)
}

// Found tells that the node has something of a key that Lacks said it lacks. If it got that a
// moment ago, its next keys say so too. If not, all its keys are read anew.
func (f *Filter) Found(key uint64) {
	if h := f.held.Load(); h != nil && h.regions.has(key) && !h.Has(key) {
		select {
		case h.found <- key:
		default:
		}
	}
}

// How long the frontend waits before it follows a node again: one that does not offer its keys,
// one whose keys find no room, one whose keys were wrong again, and one that failed.
const (
	notOffered = 30 * time.Second
	noRoom     = time.Minute
	wrongAgain = 10 * time.Minute
	retryFirst = time.Second
	retryMost  = 15 * time.Second
)

// run follows a node until ctx ends. While its keys are read, for the first time or
// anew, the node is asked itself.
func (f *Filter) run(ctx context.Context) {
	retry, distrust := retryFirst, time.Duration(0)
	for ctx.Err() == nil {
		began := time.Now()
		err := f.session(ctx)
		f.held.Store(nil)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > time.Minute {
			retry = retryFirst
		}
		pause := retry
		retry = min(2*retry, retryMost)
		status := fetch.StatusOf(err)
		switch {
		case errors.Is(err, errAnew):
			pause = 0
		case errors.Is(err, errGrown), errors.Is(err, ErrGone), errors.Is(err, keymap.ErrOutgrown), errors.Is(err, fs.ErrClosed):
			f.log.Debug("keys are read anew", "why", err)
		case errors.Is(err, errWrong):
			f.pool.metrics.wrong.Inc()
			f.wrong.Store(&Failure{f.url, time.Now(), err})
			f.log.Error("lookups may have missed content of this indexer: all its keys are read anew", "err", err)
			pause, distrust = distrust, wrongAgain
		case errors.Is(err, errNoRoom):
			pause = noRoom
			f.fail(err)
		case status == http.StatusNotFound || status == http.StatusMethodNotAllowed:
			pause = notOffered
			f.failed.Store(nil)
		default:
			f.fail(err)
		}
		wait.For(ctx, pause)
	}
}

// fail notes why the keys cannot be followed.
func (f *Filter) fail(err error) {
	now := Failure{f.url, time.Now(), err}
	if before := f.failed.Load(); before != nil {
		now.Since = before.Since
	} else {
		f.log.Warn("this indexer is asked in every lookup", "err", err)
	}
	f.failed.Store(&now)
}

// errWrong: the node has a key that it should have told of.
var errWrong = errors.New("a key that the indexer has was not known here")

// errAnew: the frontend has to keep other regions than the session does, or has another map.
var errAnew = errors.New("what is known of keys has changed")

// session follows a node until that fails. It first reads all keys that the node has, but not of
// regions that are known up to a place where the node can go on.
func (f *Filter) session(ctx context.Context) error {
	s := &session{Filter: f, follower: rand.Text(), wanted: f.pool.keeps(), found: make(chan uint64, 16)}
	known, err := s.begin(ctx)
	if err != nil {
		return err
	}
	defer s.known.Close()
	s.whole.Store(&known)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if err := s.read(ctx, s.wanted.without(known)); err != nil {
			return fmt.Errorf("read keys: %w", err)
		}
		return nil
	})
	g.Go(func() error { return s.follow(ctx) })
	return g.Wait()
}

// begin opens the keys, and returns the regions that are known from earlier sessions. Others can
// be read then: the node has flushed all keys before the place where the tail begins.
func (s *session) begin(ctx context.Context) (known regions, err error) {
	var m *member
	var at place
	if s.pool.dir != nil {
		m, at, known = s.pool.dir.reached(s.url)
		known = known.and(s.wanted)
	}
	if known != s.wanted || known == (regions{}) { // a node that goes on at a place does not flush
		if s.opened, err = s.client.open(ctx, s.follower, place{}); err != nil {
			return known, err
		}
	}
	if known != (regions{}) {
		if s.opened, err = s.client.open(ctx, s.follower, at); err != nil {
			return known, err
		}
		if at != (place{s.opened.Epoch, s.opened.From}) { // it cannot go on there, and has flushed
			known = regions{}
		}
	}
	if s.opened.Entries > math.MaxInt64/(2*Ratio) {
		return known, fmt.Errorf("%d keys: unreadable answer", s.opened.Entries)
	}
	if s.known, err = s.pool.keysFor(s.Filter, s.opened.Entries); err != nil {
		return known, err
	}
	if k, ok := s.known.(*diskKeys); ok && known != (regions{}) && k.member != m { // there is a new map
		return known, errAnew
	}
	return known, nil
}

type session struct {
	*Filter
	opened   Opened
	follower string
	known    keys
	wanted   regions
	whole    atomic.Pointer[regions] // that are in
	found    chan uint64             // keys that the node has, and that were not known
}

// read reads regions.
func (s *session) read(ctx context.Context, missing regions) error {
	if missing == (regions{}) {
		return nil
	}
	space := s.known.Space()
	for region := range keyset.Regions {
		if !missing.has(uint64(region) << 56) {
			continue
		}
		for from := uint64(0); from < space.Width(); {
			p, next, err := s.client.page(ctx, space, region, from)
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
	s.whole.Store(&s.wanted)
	return nil
}

// tailRetries is how many consecutive requests for new fingerprints may time out before the session ends. A dropped connection
// costs one. Ending the session is expensive, because the next one may have to read all fingerprints again.
const tailRetries = 2

// follow receives the node's new fingerprints and renews the lease, until a request fails.
func (s *session) follow(ctx context.Context) error {
	from, saved := s.opened.From, s.opened.From
	var found []uint64
	timeouts := 0
	for {
		if s.wanted != s.pool.keeps() {
			return errAnew
		}
		for range len(s.found) {
			found = append(found, <-s.found)
		}
		asked := clock()
		added, next, lease, err := s.client.tail(ctx, s.opened, s.follower, from, s.wanted)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil && timeouts < tailRetries {
			timeouts++ // the lease has expired, so lookups query the node in the meantime
			continue
		}
		if err != nil {
			return fmt.Errorf("follow keys: %w", err)
		}
		timeouts = 0
		s.pool.metrics.received.Add(float64(8 * len(added)))
		from = next
		if err := s.known.Add(added); err != nil {
			return err
		}
		whole := *s.whole.Load()
		if whole == (regions{}) {
			continue
		}
		if lease > 0 {
			// All is known that the node had when it was asked, and so is what was found before.
			if slices.ContainsFunc(found, func(key uint64) bool { return whole.has(key) && !s.known.Has(key) }) {
				return errors.Join(errWrong, s.forget())
			}
			found = nil
			s.held.Store(&held{s.known, whole, asked + min(lease, maxLease), s.found})
			if whole == s.wanted && s.failed.Swap(nil) != nil {
				s.log.Info("this indexer is asked for what it may have only")
			}
		}
		k, ok := s.known.(*diskKeys)
		if !ok {
			continue
		}
		if before := s.pool.dir.reach(k.member, place{s.opened.Epoch, from}, whole); before != whole || from-saved > saveEvery {
			if err := k.m.Save(); err != nil {
				return err
			}
			saved = from
		}
	}
}

// forget has the next session read all keys, also after a restart.
func (s *session) forget() error {
	k, ok := s.known.(*diskKeys)
	if !ok {
		return nil
	}
	s.pool.dir.reach(k.member, place{}, regions{})
	return k.m.Save()
}

// saveEvery is how many keys of a node may come before all is saved. A node keeps four times
// as many for a frontend that starts again.
const saveEvery = 1 << 20
