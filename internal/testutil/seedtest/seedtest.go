// Package seedtest chooses the seeds of randomized tests.
//
// The seed is fixed by default, so that a commit that passes its tests once passes them again. The environment
// variable SIGNPOST_SEED selects another one: either a number, or "random" for a new seed in each test. `make soak`
// uses random seeds.
package seedtest

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

const defaultSeed = 1

// Seed returns the seed for a test, and logs how to repeat the run.
func Seed(t testing.TB) uint64 {
	t.Helper()
	var seed uint64
	switch text := os.Getenv("SIGNPOST_SEED"); text {
	case "":
		seed = defaultSeed
	case "random":
		seed = rand.Uint64()
	default:
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf(`SIGNPOST_SEED is %q, want a number or "random"`, text)
		}
	}
	t.Logf("SIGNPOST_SEED=%d", seed)
	return seed
}
