package monitor

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/metering"
)

const (
	// largestFor is how long the pool page shows the same list of the largest providers.
	largestFor = 10 * time.Second
	// Limits of the requests for the members' counts.
	countsTimeout = 10 * time.Second
	countsAtOnce  = 32
)

// largestWatch keeps the providers that take the most space in the pool. The indexers count only while an operator has the pool page
// open, and the page never waits for them.
type largestWatch struct {
	mu         sync.Mutex
	list       []admin.ProviderSize
	expires    time.Time
	collecting bool
}

// largestProviders returns the last list, and starts to replace it if it has expired.
func (mon *Monitor) largestProviders() []admin.ProviderSize {
	w := &mon.largest
	w.mu.Lock()
	defer w.mu.Unlock()
	if mon.Counts != nil && !w.collecting && !time.Now().Before(w.expires) {
		w.collecting = true
		go func() {
			list := mon.collectLargest()
			w.mu.Lock()
			defer w.mu.Unlock()
			w.list = list
			w.expires = time.Now().Add(largestFor)
			w.collecting = false
		}()
	}
	return w.list
}

// collectLargest adds up the counts of the members that respond. Each replica counts, because each takes space.
func (mon *Monitor) collectLargest() []admin.ProviderSize {
	ctx, cancel := context.WithTimeout(context.Background(), countsTimeout)
	defer cancel()
	members := slices.DeleteFunc(slices.Clone(mon.Pool.Registry.Members(time.Now())), func(m pool.Seen) bool { return !m.Up })
	reports, errs := fetch.All(members, countsAtOnce, func(m pool.Seen) (*metering.Report, error) { return mon.Counts(ctx, m.Find) })
	var known []*metering.Report
	for n, report := range reports {
		if errs[n] == nil {
			known = append(known, report)
		}
	}
	return metering.Largest(metering.Listed, known...)
}
