package fanout

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// teller is a fake Teller. It reports which content a backend stores, unless the test makes it fail or hang.
type teller struct {
	holds atomic.Pointer[string]
	err   error
	hangs atomic.Bool
}

func (l *teller) Coverage(ctx context.Context) (admin.Coverage, error) {
	if l.hangs.Load() {
		<-ctx.Done()
		return admin.Coverage{}, ctx.Err()
	}
	if l.err != nil {
		return admin.Coverage{}, l.err
	}
	return holds("", time.Time{}, *l.holds.Load()).Coverage, nil
}

func tells(words string) *teller {
	l := &teller{}
	l.holds.Store(&words)
	return l
}

// TestPollTracksHoldings checks that a backend's report is valid for ten seconds, even while another backend hangs, and that the
// newer of two reports about a backend is used.
func TestPollTracksHoldings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, foreign := tells("p:x5"), tells("p:x5"), &teller{err: admin.ErrNotSupported}
		f := New(Config{Backends: []Backend{{"a", &actor{}, a}, {"b", &actor{}, b}, {"foreign", &actor{}, foreign}, {"mute", &actor{}, nil}}})
		var others atomic.Pointer[Holdings]
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			ended <- f.FollowHoldings(ctx, func(context.Context) []Holdings {
				if h := others.Load(); h != nil {
					return []Holdings{*h}
				}
				return nil
			})
		}()
		without := func(name string) bool { return f.coverage.Load().CompleteWithout([]string{name}, time.Now()) }
		time.Sleep(time.Second)
		if !without("a") || !without("b") || without("foreign") || without("mute") {
			t.Error("what is held was not asked for")
		}
		if up, text := f.Ready(); !up {
			t.Errorf("not ready: %s", text)
		}
		less := "p:x2/5"
		b.holds.Store(&less)
		time.Sleep(holdings.PollEvery)
		if without("a") || !without("b") {
			t.Error("what has changed was not noticed")
		}
		all := "p:x5"
		b.holds.Store(&all)
		a.hangs.Store(true)
		time.Sleep(ConfirmedFor - time.Second)
		if !without("a") {
			t.Error("what was said does not stand for ten seconds")
		}
		time.Sleep(2 * time.Second)
		if without("a") || without("b") {
			t.Error("what was said stands for longer than ten seconds, or makes up for another")
		}
		said := holds("a", time.Now(), "p:x4")
		said.Coverage.ID = peer.ID("a")
		others.Store(&said)
		time.Sleep(holdings.PollEvery + holdings.PollWithin + time.Millisecond)
		if !without("a") {
			t.Error("what another said later does not count")
		}
		const upAfterResponse = 10 * time.Second // see Finder.Ready
		b.hangs.Store(true)
		time.Sleep(upAfterResponse + holdings.PollEvery)
		if up, text := f.Ready(); !up {
			t.Errorf("not ready although one of four answers: %s", text)
		}
		foreign.hangs.Store(true)
		time.Sleep(upAfterResponse + holdings.PollEvery + holdings.PollWithin)
		if up, text := f.Ready(); up || text != "no answer from a, b, foreign, mute" {
			t.Errorf("ready %v although all are silent: %q", up, text)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// TestPollDoesNotRequireForgottenAddress starts a frontend after an indexer has moved to a new address. The frontend keeps querying the
// old address, but must not report it as missing, even after the assigner has forgotten that address.
func TestPollDoesNotRequireForgottenAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends := []Backend{{"old", &actor{}, &teller{err: admin.ErrUnavailable}}, {"new", &actor{}, nil}, {"mute", &actor{}, nil}}
		f := New(Config{Backends: backends})
		old := Holdings{Backend: "old", AsOf: time.Now().Add(-time.Minute), Rough: true, Coverage: admin.Coverage{ID: "x"}}
		var forgot atomic.Bool
		go f.FollowHoldings(t.Context(), func(context.Context) []Holdings {
			moved := Holdings{Backend: "new", AsOf: time.Now(), Rough: true, Coverage: admin.Coverage{ID: "x"}}
			if forgot.Load() {
				return []Holdings{moved}
			}
			return []Holdings{old, moved}
		})
		without := func(names ...string) bool { return f.coverage.Load().CompleteWithout(names, time.Now()) }
		for round := range 4 {
			time.Sleep(holdings.PollEvery + time.Millisecond)
			if !without("old") || without("new", "old") || without("mute") {
				t.Errorf("round %d: the indexer is missed at its old address, or not at the new one", round)
			}
			forgot.Store(true)
		}
		if f.SetBackends(backends[:1]); without("old") {
			t.Error("the indexer is not missed, although the frontend does not ask its new address")
		}
	})
}
