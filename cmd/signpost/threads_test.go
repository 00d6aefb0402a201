package main

import (
	"runtime"
	"testing"
)

func TestThreadsAreDoubledOnceForAllDaemonsOfAProcess(t *testing.T) {
	processors, threads := doubleMaxProcs(), runtime.GOMAXPROCS(0)
	if again := doubleMaxProcs(); again != processors || runtime.GOMAXPROCS(0) != threads {
		t.Errorf("%d processors and %d threads, then %d and %d", processors, threads, again, runtime.GOMAXPROCS(0))
	}
}
