// Package meter counts the multihashes of each provider in an indexer's store, and serves the counts.
package meter

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/store"
)

// CacheFactor is how long the providers' multihash counts are cached, as a multiple of the time needed to
// compute them. Counting thus uses at most 5 % of one CPU regardless of the index size, and no CPU while there are no
// requests.
const CacheFactor = 20

// maxWait is how long a request waits for new counts. If counting takes longer, it continues in the background, and the
// request gets the previous counts. The value is well below the time for which a frontend waits.
const maxWait = 5 * time.Second

// Meter counts the multihashes of each provider on demand. Like the provider list, the counts require no token, because
// public statistics sites read them.
type Meter struct {
	count    func() (*metering.Member, error)
	postings func() uint64 // returns the current size of the store, cheaply

	mu      sync.Mutex
	last    *metering.Member     // nil before the first count
	err     error                // the error of the latest count
	largest []admin.ProviderSize // derived from last
	// The latest count ended at countedAt, and lasted for took. The store had countedPostings when it started.
	countedAt       time.Time
	took            time.Duration
	countedPostings uint64
	// awaited is not nil while a count is running. It is done when the count has ended, or has run for maxWait.
	awaited context.Context
}

// New returns a Meter for st. Counting stops when ctx ends. replicas returns the value of metering.Member.Replicas.
func New(ctx context.Context, st *store.Store, replicas func() int) *Meter {
	return &Meter{
		count: func() (*metering.Member, error) { return count(ctx, st, replicas()) },
		postings: func() uint64 {
			counts, _ := st.Counts() // it fails only if the store is unusable, and so does a count then
			return counts.Postings
		},
	}
}

// current returns the multihash counts, and starts a new count if they have expired. It returns nil if the first count
// has not finished.
func (m *Meter) current() (*metering.Member, error) {
	m.mu.Lock()
	if time.Since(m.countedAt) >= CacheFactor*m.took {
		m.startCount()
	}
	awaited := m.awaited
	m.mu.Unlock()

	if awaited != nil {
		<-awaited.Done()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last, m.err
}

// startCount starts a count in the background, unless one is running. The caller holds mu.
func (m *Meter) startCount() {
	if m.awaited != nil {
		return
	}
	ctx, done := context.WithTimeout(context.Background(), maxWait)
	m.awaited = ctx
	go func() {
		defer done()
		m.refresh()
	}()
}

func (m *Meter) refresh() {
	start := time.Now()
	postings := m.postings()
	counts, err := m.count()
	var largest []admin.ProviderSize
	if counts != nil {
		largest = metering.Largest(metering.Named, &counts.Report)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last, m.err = counts, err
	m.largest = largest
	m.countedAt = time.Now()
	m.took = time.Since(start)
	m.countedPostings = postings
	m.awaited = nil
}

// Handler serves the counts in storetheindex's format, and passes other requests to next.
func (m *Meter) Handler(next http.Handler) http.Handler {
	return metering.Handler(m.Report, next)
}

// Report returns the counts, or nil if the first count has not finished. It can be passed to metering.Handler.
func (m *Meter) Report(context.Context, http.Header) (*metering.Report, error) {
	counts, err := m.current()
	if counts == nil {
		return nil, err
	}
	return &counts.Report, nil
}

// ServeMember serves the counts to frontends.
func (m *Meter) ServeMember(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	switch counts, err := m.current(); {
	case err != nil:
		api.Error(w, http.StatusServiceUnavailable, err.Error())
	case counts == nil:
		w.WriteHeader(http.StatusNoContent)
	default:
		api.JSON(w, http.StatusOK, counts)
	}
}

// count computes the counts of a store.
func count(ctx context.Context, st *store.Store, replicas int) (*metering.Member, error) {
	start := time.Now()
	counts, multihashes, err := st.Metering(ctx)
	if err != nil {
		return nil, err
	}
	stats, err := st.Stats()
	if err != nil {
		return nil, err
	}
	m := &metering.Member{Chains: make(map[string]metering.Chain, len(counts)), Replicas: replicas}
	m.MeasuredAt = start.UTC().Truncate(time.Second)
	m.Totals.Active = metering.Total{Entries: multihashes, ValueBytes: uint64(stats.PostingsBytes)}
	for id, n := range counts {
		m.Totals.Active.Slots += n.Slots
		m.Providers = append(m.Providers, metering.Provider{
			ProviderID: id.String(), Multihashes: n.Multihashes, Slots: n.Slots, Protocols: n.Protocols,
		})
		_, publisher, _, err := st.ProviderEntry(id)
		if err != nil {
			return nil, err
		}
		m.Chains[id.String()] = metering.Chain{Publisher: publisher.String(), Protocols: n.Protocols}
	}
	m.SortProviders()
	return m, nil
}
