package tracker

import (
	"slices"
	"time"
)

// Pool is the state that a Poller reads and updates. Its methods must be safe for concurrent use.
type Pool interface {
	// Members returns the current members. The caller must not modify the list.
	Members() []*Member
	// Coverage returns the result of the last evaluation.
	Coverage() *Coverage
	// SetHoldings evaluates the reports of a polling round.
	SetHoldings(all []Holdings)
}

// tracedPool implements verdicts.Frontend.
type tracedPool struct{ pool Pool }

func (t tracedPool) Backends() (names []string) {
	for _, m := range t.pool.Members() {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return names
}

func (t tracedPool) CompleteWithout(backends []string) bool {
	return t.pool.Coverage().CompleteWithout(backends, time.Now())
}
