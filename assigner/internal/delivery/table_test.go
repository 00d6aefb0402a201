package delivery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/assigner/internal/announcetest"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// fakePool is a pool with one indexer, which owns some publishers.
type fakePool struct {
	mu     sync.Mutex
	owned  map[peer.ID]bool
	dead   map[peer.ID]bool // the publishers from which the indexer has failed to fetch
	answer error            // the error that Announce returns; nil if the indexer accepts announces
	calls  int              // number of announces sent to the indexer
	got    []string         // heads of the announces that the indexer has accepted
}

func (p *fakePool) Having(publisher peer.ID) []Indexer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.owned[publisher] {
		return []Indexer{p}
	}
	return nil
}
func (p *fakePool) Want()                                      {}
func (p *fakePool) OwnerURL(peer.ID) (string, bool)            { return "", false }
func (p *fakePool) Unfetched() map[peer.ID]multiaddr.Multiaddr { return nil }
func (p *fakePool) Owned() ([]peer.ID, bool)                   { return nil, true }
func (p *fakePool) Stuck() []peer.ID                           { return nil }
func (p *fakePool) Name() string                               { return "indexer" }

func (p *fakePool) Trials(publishers []peer.ID) []pool.Trial {
	p.mu.Lock()
	defer p.mu.Unlock()
	results := make([]pool.Trial, len(publishers))
	for n, id := range publishers {
		if p.dead[id] {
			results[n] = pool.TrialFailed
		} else if p.owned[id] {
			results[n] = pool.TrialPassed
		}
	}
	return results
}

func (p *fakePool) Dismiss(publishers []peer.ID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range publishers {
		delete(p.owned, id)
	}
}

func (p *fakePool) Poll(context.Context, peer.ID, multiaddr.Multiaddr) (bool, error) {
	return true, nil
}

func (p *fakePool) Announce(_ context.Context, an message.Announce) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls++
	if p.answer == nil {
		p.got = append(p.got, announcetest.Word(an.Head))
	}
	return p.answer == nil, p.answer
}

func (p *fakePool) set(answer error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answer = answer
}

// tableCase is a Table connected to a fakePool whose indexer owns the test publishers 0 to 9.
type tableCase struct {
	*Table
	t    *testing.T
	pool *fakePool
	out  *fakePool // records the announces that are forwarded to a URL outside the pool
}

func newTableCase(t *testing.T, journal JournalConfig) *tableCase {
	t.Helper()
	c := &tableCase{t: t, pool: &fakePool{owned: make(map[peer.ID]bool)}, out: new(fakePool)}
	for i := range 10 {
		c.pool.owned[announcetest.Publisher(i)] = true
	}
	var err error
	c.Table, err = Open(Config{
		Pool: c.pool, Having: c.pool.Having, Allowed: func(peer.ID) bool { return true }, Journal: journal, CallTimeout: time.Second,
		ForwardURLs: []string{"http://other.example"},
		Links: Links{Forward: func(ctx context.Context, _ string, an message.Announce) error {
			_, err := c.out.Announce(ctx, an)
			return err
		}},
		Logger: slog.New(slog.DiscardHandler), Metrics: NewMetrics(nil),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// run starts delivering announces, and returns a function that stops it.
func (c *tableCase) run() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = c.Run(ctx) })
	wg.Go(func() { c.RunIndexer(ctx, c.pool) })
	return func() { cancel(); wg.Wait() }
}

func (c *tableCase) hear(publisher int, word string) error {
	return c.Hear(c.t.Context(), announcetest.Of(announcetest.Publisher(publisher), word))
}

// mustHear adds an announce to the table, and waits until the table's goroutines are idle.
func (c *tableCase) mustHear(publisher int, word string) {
	c.t.Helper()
	if err := c.hear(publisher, word); err != nil {
		c.t.Fatal(err)
	}
	synctest.Wait()
}

func (p *fakePool) sent() (calls int, got []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.calls, slices.Clone(p.got)
}

func (p *fakePool) expect(t *testing.T, calls int, got ...string) {
	t.Helper()
	if n, all := p.sent(); n != calls || !slices.Equal(all, got) {
		t.Errorf("%d calls, taken %q; want %d, %q", n, all, calls, got)
	}
}

func TestTableEvictsOnlyLongUndeliveredAnnounces(t *testing.T) {
	for name, journalled := range map[string]bool{"in memory": false, "in the journal": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				journal, keep, full := JournalConfig{Bytes: 8 << 10}, keepUndelivered, ErrNoRoom
				if journalled {
					journal.Dir, keep, full = t.TempDir(), keepJournalled, ErrJournalFull
				}
				c := newTableCase(t, journal)
				defer c.Close()
				n := 10
				for ; c.hear(n, "h") == nil; n++ {
				}
				time.Sleep(keep)
				if err := c.hear(n, "h"); !errors.Is(err, full) || !errors.Is(err, message.ErrUnavailable) {
					t.Errorf("a waiting announce was given up: %v", err)
				}
				if err := c.hear(n-1, "i"); err != nil {
					t.Errorf("no room for a newer announce of a publisher that waits: %v", err)
				}
				time.Sleep(time.Second)
				if err := c.hear(n, "h"); err != nil || slices.Contains(c.Publishers(), announcetest.Publisher(10)) {
					t.Errorf("the oldest does not make room: %v", err)
				}
				if got := testutil.ToFloat64(c.cfg.Metrics.expired); got != 1 {
					t.Errorf("%v counted as given up, want 1", got)
				}
				if err := c.hear(1, "h"); err != nil {
					t.Errorf("no room for a publisher that an indexer has: %v", err)
				}
			})
		})
	}
}

func TestTableSurvivesFloodOfUnknownPublishers(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	c := newTableCase(t, JournalConfig{Dir: t.TempDir()})
	refused := 0
	for i := range 100_000 {
		if c.hear(i+10, "h") != nil {
			refused++
		}
	}
	if refused == 0 || c.unassigned.bytes > journalBytes/8 {
		t.Errorf("%d refused, %d bytes kept", refused, c.unassigned.bytes)
	}
	if err := c.Accept(t.Context(), announcetest.Of(announcetest.Publisher(1), "h")); err != nil {
		t.Errorf("an announce of a publisher that an indexer has: %v", err)
	}
}

// TestTableBoundsDeliveredAnnounces checks that the memory for delivered announces is limited. The table keeps such announces only so that
// it can send them to indexers that are assigned the publisher later.
func TestTableBoundsDeliveredAnnounces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		c.Table.delivered.maxBytes = 500
		defer c.run()()
		for i := range 10 {
			c.mustHear(i, "h")
		}
		if kept := c.Publishers(); len(kept) != 4 || !slices.Contains(kept, announcetest.Publisher(9)) || c.Table.delivered.bytes > 500 {
			t.Errorf("%d kept, %d bytes", len(kept), c.Table.delivered.bytes)
		}
	})
}

func TestReceiversGetTheNewestOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		c.mustHear(1, "1")
		c.mustHear(1, "2")
		defer c.run()()
		synctest.Wait()
		c.pool.expect(t, 1, "2")
		c.out.expect(t, 1, "2")
		c.mustHear(1, "2") // a repeated announce is sent to the owner again, because the publisher may have fixed a fetch problem
		c.pool.expect(t, 2, "2", "2")
		c.out.expect(t, 1, "2")
		c.mustHear(1, "3")
		c.pool.expect(t, 3, "2", "2", "3")
		gossiped := announcetest.Of(announcetest.Publisher(1), "3")
		gossiped.Direct = false
		if err := c.Hear(t.Context(), gossiped); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		c.pool.expect(t, 3, "2", "2", "3")
	})
}

func TestGossipOfAPublisherThatMovesOrReturnsReachesItsOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		defer c.run()()
		hearAt := func(addr string) {
			an := announcetest.Of(announcetest.Publisher(1), "1")
			an.Direct = false
			an.Publisher.Addrs = []multiaddr.Multiaddr{multiaddr.StringCast(addr)}
			if err := c.Hear(t.Context(), an); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		const a, b = "/dns/a.example/tcp/80/http", "/dns/b.example/tcp/80/http"
		hearAt(a)
		hearAt(b)
		hearAt(a)
		c.pool.expect(t, 3, "1", "1", "1")
		hearAt(a) // a duplicate of the previous announce, which must not be sent to the owner again
		c.pool.expect(t, 3, "1", "1", "1")
		time.Sleep(8 * 24 * time.Hour)
		hearAt(a)
		c.pool.expect(t, 4, "1", "1", "1", "1")
	})
}

func TestReceiverRefusalIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		defer c.run()()
		c.pool.set(&message.StatusError{Code: http.StatusInternalServerError})
		c.mustHear(1, "1")
		c.pool.expect(t, 1)
		time.Sleep(2 * minBackoff)
		c.pool.expect(t, 2)
		time.Sleep(24 * time.Hour)
		if n, _ := c.pool.sent(); n < 24*10 || n > 24*12+10 {
			t.Errorf("%d tries in a day, want one in about five minutes", n)
		}
		c.pool.set(nil)
		c.mustHear(1, "1") // a repeated announce ends the backoff
		c.mustHear(2, "2")
		if _, got := c.pool.sent(); !slices.Equal(got, []string{"1", "2"}) {
			t.Errorf("it got %q", got)
		}
	})
}

func TestReceiverIsBackedOffIfUnresponsive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		defer c.run()()
		c.pool.set(errors.New("connection refused"))
		for i := range 10 {
			c.mustHear(i, fmt.Sprint(i))
		}
		time.Sleep(time.Minute - time.Millisecond)
		c.pool.expect(t, 60*workers)
		c.pool.set(nil)
		time.Sleep(noResponseDelay)
		if _, got := c.pool.sent(); len(got) != 10 {
			t.Errorf("it got %q", got)
		}
	})
}

func TestReceiverOutsideThePoolMayRefuse(t *testing.T) {
	for code, tries := range map[int]int{http.StatusForbidden: 1, http.StatusBadRequest: 1, http.StatusInternalServerError: maxOutsideAttempts} {
		synctest.Test(t, func(t *testing.T) {
			c := newTableCase(t, JournalConfig{})
			defer c.run()()
			c.out.set(&message.StatusError{Code: code})
			c.mustHear(1, "1")
			time.Sleep(24 * time.Hour)
			c.out.expect(t, tries)
			if n := testutil.ToFloat64(c.cfg.Metrics.passed.WithLabelValues("url", "dropped")); n != 1 {
				t.Errorf("%v dropped, want 1", n)
			}
		})
	}
}

func TestOversizedAnnounceIsTruncated(t *testing.T) {
	an := announcetest.Of("p", "h")
	if kept, _ := trim(an); len(kept.Publisher.Addrs) != 1 {
		t.Error("a short one was cut")
	}
	for i := range 5000 {
		an.Publisher.Addrs = append(an.Publisher.Addrs, multiaddr.StringCast(fmt.Sprintf("/dns4/host-%d.example/tcp/3104/http", i)))
	}
	an, size := trim(an)
	record, err := encode(an, time.Now())
	if n := len(an.Publisher.Addrs); err != nil || len(record) > 2*maxAddrBytes || n < 50 || size < len(record)*9/10 || size > len(record)*11/10 {
		t.Errorf("%d addresses, %d bytes, taken for %d: %v", n, len(record), size, err)
	}
}

// TestAnnouncesGoBelowThePathOfAProxy checks that the path of an ingest URL is kept, because one proxy may serve several indexers.
func TestAnnouncesGoBelowThePathOfAProxy(t *testing.T) {
	for ingest, want := range map[string]string{
		"http://10.0.0.1:3001":               "http://10.0.0.1:3001/announce",
		"https://proxy.example.com/indexer/": "https://proxy.example.com/indexer/announce",
	} {
		if got := URL(ingest); got != want {
			t.Errorf("announces for %s go to %s, want %s", ingest, got, want)
		}
	}
}

func TestBacklogCountsFromTheFirstWaitingAnnounce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		defer c.run()()
		c.mustHear(0, "accepted")
		time.Sleep(time.Hour)
		c.pool.set(errors.New("connection refused"))
		c.mustHear(0, "first")
		time.Sleep(time.Minute)
		c.mustHear(0, "second")
		c.mustHear(20, "without an indexer")
		time.Sleep(time.Minute)
		want := Backlog{Announces: 2, Publisher: announcetest.Publisher(0), Longest: 2 * time.Minute}
		if got := c.Backlog(time.Now(), time.Second); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		c.pool.set(nil)
		time.Sleep(time.Minute)
		want = Backlog{Announces: 1, Publisher: announcetest.Publisher(20), Longest: 2 * time.Minute}
		if got := c.Backlog(time.Now(), time.Second); got != want {
			t.Errorf("after the indexer recovered: got %+v, want %+v", got, want)
		}
	})
}

func TestReceiverRefusalsCauseOneWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		var log strings.Builder
		c.log = slog.New(slog.NewTextHandler(&log, nil))
		c.pool.set(&message.StatusError{Code: 503})
		stop := c.run()
		for publisher := range 5 {
			c.mustHear(publisher, "refused")
		}
		time.Sleep(time.Hour)
		stop()
		calls, _ := c.pool.sent()
		if got := strings.Count(log.String(), "level=WARN"); got != 1 || calls < 50 {
			t.Errorf("got %d warnings for %d refusals, want 1 for at least 50", got, calls)
		}
	})
}

func TestOnlyTheNewestDeniedAnnouncesAreRemembered(t *testing.T) {
	c := newTableCase(t, JournalConfig{})
	c.cfg.Allowed = func(peer.ID) bool { return false }
	for n := range 2 * maxDenied {
		if err := c.hear(n, "h"); !errors.Is(err, message.ErrNotAllowed) {
			t.Fatalf("got %v, want ErrNotAllowed", err)
		}
	}
	if got := c.Denied(); len(got) != maxDenied || slices.Contains(got, announcetest.Publisher(0)) || c.size() > 0 {
		t.Errorf("%d announces are remembered and %d stored, want the newest %d and none", len(got), c.size(), maxDenied)
	}
}
