package ingest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlotIsGivenBackWhenOthersWait checks that a time slice expires only if another publisher is waiting for the slot.
func TestSlotIsGivenBackWhenOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlots(1, time.Second)
		first, err := s.acquire(t.Context(), new(account))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if first.expired() {
			t.Error("the slice is over though nobody waits")
		}
		got := make(chan error)
		go func() {
			second, err := s.acquire(t.Context(), new(account))
			if err == nil {
				second.release()
			}
			got <- err
		}()
		synctest.Wait()
		if !first.expired() {
			t.Error("the slice is not over though another waits")
		}
		first.release()
		if err := <-got; err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		held, err := s.acquire(t.Context(), new(account))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.acquire(ctx, new(account)); !errors.Is(err, context.Canceled) {
			t.Errorf("take with an ended context: %v", err)
		}
		held.release()
	})
}

// TestSlotsDoNotStarveSmallPublisher runs 100 publishers that constantly compete for CPU slots. A publisher that rarely needs
// a slot must wait for only a few of them.
func TestSlotsDoNotStarveSmallPublisher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlots(2, time.Millisecond)
		ctx, cancel := context.WithCancel(t.Context())
		use := func(used *account, d time.Duration) (waited time.Duration) {
			start := time.Now()
			turn, err := s.acquire(ctx, used)
			if err != nil {
				return 0
			}
			defer turn.release()
			defer time.Sleep(d)
			return time.Since(start)
		}
		var busy sync.WaitGroup
		for range 100 {
			busy.Go(func() {
				var used account
				for ctx.Err() == nil {
					use(&used, 10*time.Millisecond)
				}
			})
		}
		time.Sleep(time.Second)
		var used account
		for range 20 {
			time.Sleep(300 * time.Millisecond)
			if waited := use(&used, time.Millisecond); waited > 30*time.Millisecond {
				t.Errorf("waited %v", waited)
			}
		}
		cancel()
		busy.Wait()
	})
}

// TestSlotsKeepOrderOfNewPublishers checks that new publishers get a CPU slot in order of arrival, so that later ones cannot
// starve an earlier one.
func TestSlotsKeepOrderOfNewPublishers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlots(1, time.Millisecond)
		s.virtualTime = time.Second // as if other publishers had been running for a while
		var order []int
		var all sync.WaitGroup
		for n := range 20 {
			all.Go(func() {
				turn, err := s.acquire(t.Context(), new(account))
				if err != nil {
					t.Error(err)
					return
				}
				order = append(order, n)
				time.Sleep(2 * time.Millisecond)
				turn.release()
			})
			time.Sleep(time.Millisecond)
		}
		all.Wait()
		if !slices.IsSorted(order) {
			t.Errorf("turns in the order %v", order)
		}
	})
}

// TestSlotsGoToTheLeastUsedAccount checks that a free slot goes to the account (a client of the slots) that has held slots for the least
// time. The order must stay correct when these times change during the wait, and when some waiters are cancelled.
func TestSlotsGoToTheLeastUsedAccount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlots(1, time.Second)
		accounts := make([]account, 3)
		held, err := s.acquire(t.Context(), &accounts[0])
		if err != nil {
			t.Fatal(err)
		}
		doomed, cancel := context.WithCancel(t.Context())
		var order []int
		var all sync.WaitGroup
		for n := range 9 { // waiter n belongs to account n/3
			ctx := t.Context()
			if n == 3 || n == 7 {
				ctx = doomed
			}
			all.Go(func() {
				if turn, err := s.acquire(ctx, &accounts[n/3]); err == nil {
					order = append(order, n)
					time.Sleep(time.Millisecond)
					turn.release()
				}
			})
			synctest.Wait()
		}
		cancel()
		time.Sleep(time.Millisecond)
		held.release()
		all.Wait()
		if want := []int{4, 6, 0, 5, 8, 1, 2}; !slices.Equal(order, want) {
			t.Errorf("got slots in the order %v, want %v", order, want)
		}
		if waiting := s.waiting.Load(); waiting != 0 || s.free != 1 {
			t.Errorf("got %d waiters and %d free slots, want 0 and 1", waiting, s.free)
		}
	})
}
