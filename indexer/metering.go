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
	// meteringPath is the reference's. Like the list of providers it is public, without a token:
	// proxies pass it on to public statistics.
	meteringPath = "/metering/providers"
	// meteringRest is how long counts stay, as a multiple of the time that it took to make them: so they
	// cost a twentieth of a processor at most, however large the index is, and nothing while no client asks.
	meteringRest = 20
)

// metering has the fields of the reference. A removal is at once one of all multihashes of a context, so
// none are Deleted.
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

// meter counts the multihashes of each provider when a request asks for them.
type meter struct {
	jobs *storeJobs
	last atomic.Pointer[metering] // nil: there was none yet

	counting sync.Mutex // held by the request that counts; others get the last counts
	fresh    time.Time  // until when the last counts stay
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

// count counts, unless the last counts are fresh. The caller holds counting.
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
