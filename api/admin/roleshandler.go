package admin

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// NewCoverageHandler serves CoveragePath without authentication. It logs failures to
// the Logger of cfg.
//
// This is an implementation detail of Signpost.
func NewCoverageHandler(k RoleKeeper, cfg HandlerConfig) http.Handler {
	h := newHandler(nil, cfg)
	return h.serve(methods{http.MethodGet: coverage(k)})
}

func coverage(k RoleKeeper) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var c Coverage
		var err error
		if deltas, ok := k.(DeltaReporter); ok && r.URL.Query().Has("since") {
			c, err = deltas.CoverageSince(r.Context(), r.URL.Query().Get("since"))
		} else {
			c, err = k.Coverage(r.Context())
		}
		c.Publishers = emptyIfNil(c.Publishers)
		return c, err
	}
}

// rolesSince responds with the roles that have changed since the caller's cursor. Without that parameter, it responds with all roles,
// or with 204 if the caller already has the current version.
func rolesSince(r *http.Request, k RoleKeeper) (any, error) {
	if deltas, ok := k.(DeltaReporter); ok && r.URL.Query().Has("since") {
		roles, err := deltas.RolesSince(r.Context(), r.URL.Query().Get("since"))
		roles.Publishers = emptyIfNil(roles.Publishers)
		return roles, err
	}
	version := r.URL.Query().Get("version")
	if len(version) > maxVersionText {
		version = "" // no indexer issues a version that is this long
	}
	roles, err := k.Roles(r.Context(), version)
	if err != nil || roles == nil {
		return http.StatusNoContent, err
	}
	roles.Publishers = emptyIfNil(roles.Publishers)
	return roles, nil
}

func patchPoolMap(k RoleKeeper) func(*http.Request) (any, error) {
	return actionEndpoint(func(r *http.Request) error {
		patcher, ok := k.(PoolMapPatcher)
		if !ok {
			return ErrNotSupported
		}
		base, err := strconv.ParseUint(r.URL.Query().Get("base"), 10, 64)
		if err != nil {
			return badRequest(fmt.Errorf("base: %w", err))
		}
		var patch PoolMap
		if err := readBody(r, &patch); err != nil {
			return err
		}
		return patcher.PatchPoolMap(r.Context(), base, patch)
	})
}

// batchEndpoint returns an endpoint that passes a batch of requests to the call function, and responds with the outcomes.
func batchEndpoint[T any](call func(context.Context, []T) ([]Outcome, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var batch []T
		if err := readBody(r, &batch); err != nil {
			return nil, err
		}
		if len(batch) > MaxBatch {
			return nil, badRequest(fmt.Errorf("batch of %d publishers, want at most %d", len(batch), MaxBatch))
		}
		outcomes, err := call(r.Context(), batch)
		return emptyIfNil(outcomes), err
	}
}

func ordersEndpoint(k RoleKeeper) func(*http.Request) (any, error) {
	return actionEndpoint(func(r *http.Request) error {
		var orders []roleops.Order
		if err := readBody(r, &orders); err != nil {
			return err
		}
		if len(orders) > roleops.MaxOrderedSegments {
			return badRequest(fmt.Errorf("%d orders, at most %d", len(orders), roleops.MaxOrderedSegments))
		}
		return k.SetOrders(r.Context(), orders)
	})
}
