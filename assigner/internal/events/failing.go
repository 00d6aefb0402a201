package events

import (
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
)

// maxFailing limits the size of failingSteps. Without it, steps that are never retried would accumulate.
const maxFailing = 100_000

// failingSteps remembers the steps whose last attempt failed. The zero value is empty. It is safe for concurrent use.
type failingSteps struct {
	mu    sync.Mutex
	steps map[step]struct{}
}

type step struct {
	kind               string
	publisher, indexer peer.ID
}

// isRepeatedFailure records the event e, and reports whether it is a repeated failure of the same step.
func (f *failingSteps) isRepeatedFailure(e Event) bool {
	if e.Publisher == "" || e.Indexer == "" {
		return false
	}
	s := step{e.Kind, e.Publisher, e.Indexer}
	f.mu.Lock()
	defer f.mu.Unlock()
	if e.Error == "" {
		delete(f.steps, s)
		return false
	}
	if _, known := f.steps[s]; known {
		return true
	}
	if f.steps == nil || len(f.steps) >= maxFailing {
		f.steps = make(map[step]struct{})
	}
	f.steps[s] = struct{}{}
	return false
}
