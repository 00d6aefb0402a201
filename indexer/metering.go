package indexer

import (
	"cmp"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/bulk"
)

const (
	// meteringPath is the same as in storetheindex. Like the provider list, it requires no token, because proxies
	// forward it to public statistics sites.
	meteringPath = "/metering/providers"
	// meteringRest is how long the counts are cached, as a multiple of the time needed to compute them. Counting thus
	// uses at most 5 % of one CPU regardless of the index size, and nothing while there are no requests.
	meteringRest = 20
)

// metering is the response, in storetheindex's format. Deleted is always zero, because a removal takes effect for all
// multihashes of a context at once.
type metering struct {
	MeasuredAt time.Time
	Totals     struct{ Active, Deleted, Invalid meteredTotal }
	Providers  []meteredProvider
}

type meteredTotal struct{ Entries, KeyBytes, ValueBytes, Slots uint64 }

type meteredProvider struct {
	ProviderID                          string
	Multihashes, Slots, DeletedContexts uint64
}

// meter counts the multihashes of each provider on demand.
type meter struct {
	jobs *storeJobs
	last atomic.Pointer[metering] // nil before the first count

	counting sync.Mutex // held while counting; concurrent requests get the previous counts
	fresh    time.Time  // when the cached counts expire
}

func (m *meter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	if m.counting.TryLock() {
		defer m.counting.Unlock()
		if err := m.count(); err != nil {
			api.Error(w, http.StatusInternalServerError, err.Error())
			return
		}
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(api.WriteTimeout))
	}
	if last := m.last.Load(); last != nil {
		api.JSON(w, http.StatusOK, last)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// count recomputes the counts if they have expired. The caller holds m.counting.
func (m *meter) count() error {
	start := time.Now()
	if start.Before(m.fresh) {
		return nil
	}
	counts, multihashes, err := bulk.Of(m.jobs.store).Metering(m.jobs.ctx)
	if err != nil {
		return err
	}
	stats, err := m.jobs.store.Stats()
	if err != nil {
		return err
	}
	now := &metering{MeasuredAt: start.UTC().Truncate(time.Second)}
	now.Totals.Active = meteredTotal{Entries: multihashes, ValueBytes: uint64(stats.PostingsBytes), Slots: stats.Postings}
	for id, n := range counts {
		now.Providers = append(now.Providers, meteredProvider{ProviderID: id.String(), Multihashes: n.Multihashes, Slots: n.Slots})
	}
	slices.SortFunc(now.Providers, func(a, b meteredProvider) int {
		return cmp.Or(cmp.Compare(b.Multihashes, a.Multihashes), cmp.Compare(a.ProviderID, b.ProviderID))
	})
	m.last.Store(now)
	m.fresh = time.Now().Add(meteringRest * time.Since(start))
	return nil
}
