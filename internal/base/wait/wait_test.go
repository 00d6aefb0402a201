package wait

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitEndsByTimeSignalOrContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start, early := time.Now(), make(chan struct{}, 1)
		Wake(early)
		Wake(early) // a second call must neither block nor queue a second signal
		if !Or(ctx, time.Second, early) || time.Since(start) != 0 {
			t.Errorf("with a signal: ended after %v", time.Since(start))
		}
		if !Or(ctx, time.Second, early) || time.Since(start) != time.Second {
			t.Errorf("without one: ended after %v", time.Since(start))
		}
		if For(ctx, time.Hour) || For(ctx, 0) || time.Since(start) != time.Minute {
			t.Errorf("with a context of a minute: ended after %v", time.Since(start))
		}
	})
}

func TestTicksKeepTheirPaceUntilTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 65*time.Second)
		defer cancel()
		start, takes := time.Now(), []time.Duration{3, 35, 3, 3, 3}
		var at []time.Duration
		for range Ticks(ctx, 10*time.Second) {
			at = append(at, time.Since(start)/time.Second)
			time.Sleep(takes[len(at)-1] * time.Second)
			if len(at) == 4 {
				cancel()
			}
		}
		if want := []time.Duration{0, 10, 45, 55}; !slices.Equal(at, want) {
			t.Errorf("rounds at seconds %d, want %d", at, want)
		}
	})
}

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	for failures, least := range map[int]time.Duration{0: time.Second, 1: time.Second, 3: 4 * time.Second, 13: time.Hour, 1000: time.Hour} {
		if d := Backoff(failures, time.Second, time.Hour); d < least || d > least+least/4 {
			t.Errorf("after %d failures: %v, want %v and up to a quarter more", failures, d, least)
		}
	}
}

func TestLaterRunsOnlyIfNotJoinedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, joinAfter := range []time.Duration{time.Second, 3 * time.Second} {
			finished := false
			join := Later(2*time.Second, func() {
				time.Sleep(time.Minute)
				finished = true
			})
			time.Sleep(joinAfter)
			want := joinAfter > 2*time.Second
			if ran := join(); ran != want || finished != want {
				t.Errorf("joined after %v: got ran %t and finished %t, want %t", joinAfter, ran, finished, want)
			}
		}
	})
}
