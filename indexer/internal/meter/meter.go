// Package meter counts the multihashes of each provider in an indexer's store, and serves the counts.
package meter

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/internal/service/metering"
	"github.com/signpost-index/signpost/store"
)

// CacheFactor is how long the providers' multihash counts are cached, as a multiple of the time needed to
// compute them. Counting thus uses at most 5 % of one CPU regardless of the index size, and no CPU while there are no
// requests.
const CacheFactor = 20

// Meter counts the multihashes of each provider on demand. Like the provider list, the counts require no token, because
// public statistics sites read them.
type Meter struct {
	store *store.Store
	ctx   context.Context                 // ends when the indexer is closed
	last  atomic.Pointer[metering.Member] // nil before the first count

	counting sync.Mutex // held while counting; concurrent requests get the previous counts
	fresh    time.Time  // when the cached counts expire
}

// New returns a Meter for st. Counting stops when ctx ends.
func New(ctx context.Context, st *store.Store) *Meter { return &Meter{store: st, ctx: ctx} }

// current returns the multihash counts. It returns nil while another request is computing them for the first time.
func (m *Meter) current() (*metering.Member, error) {
	if m.counting.TryLock() {
		defer m.counting.Unlock()
		if err := m.count(); err != nil {
			return nil, err
		}
	}
	return m.last.Load(), nil
}

// Handler serves the counts in storetheindex's format, and passes other requests to next.
func (m *Meter) Handler(next http.Handler) http.Handler {
	return metering.Handler(func(context.Context, http.Header) (*metering.Report, error) {
		counts, err := m.current()
		if counts == nil {
			return nil, err
		}
		return &counts.Report, nil
	}, next)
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

// count recomputes the counts if they have expired. The caller holds m.counting.
func (m *Meter) count() error {
	start := time.Now()
	if start.Before(m.fresh) {
		return nil
	}
	counts, multihashes, err := bulk.Of(m.store).Metering(m.ctx)
	if err != nil {
		return err
	}
	stats, err := m.store.Stats()
	if err != nil {
		return err
	}
	now := &metering.Member{Chains: make(map[string]metering.Chain, len(counts))}
	now.MeasuredAt = start.UTC().Truncate(time.Second)
	now.Totals.Active = metering.Total{Entries: multihashes, ValueBytes: uint64(stats.PostingsBytes), Slots: stats.Postings}
	for id, n := range counts {
		now.Providers = append(now.Providers, metering.Provider{ProviderID: id.String(), Multihashes: n.Multihashes, Slots: n.Slots})
		if now.Chains[id.String()], err = m.chainOf(id); err != nil {
			return err
		}
	}
	now.SortProviders()
	m.last.Store(now)
	m.fresh = time.Now().Add(CacheFactor * time.Since(start))
	return nil
}

// chainOf returns which ads of a provider's chain the indexer stores. If the publisher is not assigned to the indexer,
// chainOf returns the whole chain.
func (m *Meter) chainOf(provider peer.ID) (metering.Chain, error) {
	_, publisher, _, err := m.store.ProviderEntry(provider)
	chain := metering.Chain{Publisher: publisher.String(), Ranges: []admin.Range{{}}}
	if err != nil || publisher == "" {
		return chain, err
	}
	role, ok, err := m.store.RoleState(publisher)
	if ok {
		chain.Ranges = apiform.Ranges(role.Ranges)
	}
	return chain, err
}
