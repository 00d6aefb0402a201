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

// guard prevents SIGTERM from killing the test. It also starts the runtime's signal goroutine outside any synctest bubble.
func guard(t *testing.T) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	t.Cleanup(func() { signal.Stop(signals) })
}

// TestDrainEndsOnAnotherSignal checks that a second SIGTERM ends the drain period, during which a daemon keeps serving before it shuts
// down.
func TestDrainEndsOnAnotherSignal(t *testing.T) {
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

// TestDrainLastsConfiguredTime checks that without a second signal, the drain period before a shutdown lasts exactly the configured time.
func TestDrainLastsConfiguredTime(t *testing.T) {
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
