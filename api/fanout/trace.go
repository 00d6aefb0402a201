package fanout

import (
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/coverage/verdicts"
)

// traceVerdicts gives the context's observer, if any, access to the Finder's verdicts.
func (f *Finder) traceVerdicts(ctx context.Context) {
	if observer := verdicts.ObserverOf(ctx); observer != nil {
		observer.FrontendStarted(ctx, tracedFinder{f})
	}
}

// tracedFinder implements verdicts.Frontend.
type tracedFinder struct{ finder *Finder }

func (t tracedFinder) Backends() (names []string) {
	for _, l := range t.finder.links.Load().all {
		names = append(names, l.Name)
	}
	slices.Sort(names)
	return names
}

func (t tracedFinder) CompleteWithout(backends []string) bool {
	return t.finder.coverage.Load().completeWithout(backends, time.Now())
}
