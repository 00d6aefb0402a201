package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// guard keeps signals from ending the test, and starts what hears them outside of bubbles.
func guard(t *testing.T) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	t.Cleanup(func() { signal.Stop(signals) })
}

// TestASignalEndsTheDrain, in good order.
func TestASignalEndsTheDrain(t *testing.T) {
	guard(t)
	ctx, first := context.WithCancel(t.Context())
	later, leave := withDelayedCancel(ctx, time.Hour)
	defer leave()
	first()
	for began := time.Now(); later.Err() == nil; time.Sleep(time.Millisecond) {
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil || time.Since(began) > time.Minute {
			t.Fatal("it drains on", err)
		}
	}
}

// TestADrainEndsWhenItsTimeIsOver, and not before.
func TestADrainEndsWhenItsTimeIsOver(t *testing.T) {
	guard(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, first := context.WithCancel(t.Context())
		later, leave := withDelayedCancel(ctx, time.Hour)
		defer leave()
		first()
		began := time.Now()
		<-later.Done()
		if took := time.Since(began); took != time.Hour {
			t.Errorf("it drained for %v, want %v", took, time.Hour)
		}
	})
}
