package indexer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/indexer/internal/backfill"
	"github.com/signpost-index/signpost/store"
)

// This file implements most of admin.RoleKeeper. The store persists the roles; the code here applies the policy and
// coordinates role changes with ingestion.

func (r local) Roles(ctx context.Context, version string) (*admin.Roles, error) {
	if err := r.assignerMode(); err != nil {
		return nil, err
	}
	now, states, err := r.states(version)
	if err != nil || now == version {
		return nil, err
	}
	out := &admin.Roles{Version: now, Publishers: make([]admin.PublisherRole, 0, len(states))}
	out.Unassigned = r.ix.inventory.Unassigned(ctx, now)
	for _, st := range states {
		role := apiform.PublisherRole(st, r.ix.ingester.Awaited(st.Publisher))
		role.MultihashesPerSecond, role.RateWeight = r.ix.rates.Rate(st.Publisher)
		role.IndexSeconds = max(r.ix.lag.Of(st.Publisher).Seconds(), r.ix.ingester.IndexSeconds(st.Publisher))
		if role.Mark == "" && role.Pending == 0 && role.Gaps == 0 {
			r.addUnfetched(&role)
		}
		out.Publishers = append(out.Publishers, role)
	}
	return out, nil
}

// addUnfetched explains in role.LastError why nothing was ever fetched from the publisher. It does nothing if the
// publisher has been reached before.
func (r local) addUnfetched(role *admin.PublisherRole) {
	if len(r.ix.store.PublisherAddrs(role.Publisher)) > 0 {
		return
	}
	switch status, known := r.ix.ingester.Status(role.Publisher); {
	case !known:
		role.LastError = cmp.Or(role.LastError, "no address is known for the publisher: it must send an announce")
	case len(status.ScanHistory) > 0 && status.ScanHistory[0].Error != "":
		role.NeverFetched, role.LastError = true, cmp.Or(role.LastError, status.ScanHistory[0].Error)
	}
}

// states returns the version of the roles and all roles, sorted by publisher. The version includes the start time of
// the process, so it changes with each restart.
func (r local) states(version string) (string, []store.RoleState, error) {
	prefix := strconv.FormatInt(r.ix.since.UnixNano(), 36) + "-"
	now, states, err := r.ix.store.RoleStates(strings.TrimPrefix(version, prefix))
	slices.SortFunc(states, func(a, b store.RoleState) int { return cmp.Compare(a.Publisher, b.Publisher) })
	return prefix + now, states, err
}

// batchMode checks the preconditions of a batch call with n publishers.
func (r local) batchMode(n int) error {
	if n > admin.MaxBatch {
		return fmt.Errorf("%w: batch of %d publishers, at most %d", admin.ErrBadRequest, n, admin.MaxBatch)
	}
	return r.assignerMode()
}

func (r local) Open(ctx context.Context, publishers []peer.ID) ([]admin.Outcome, error) {
	if err := r.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	return r.outcomes(publishers, r.open(ctx, publishers)), nil
}

// open makes the indexer the owner of the publishers. For a new publisher, the indexer copies the content from another
// indexer if possible, and otherwise syncs the chain from the publisher.
func (r local) open(ctx context.Context, publishers []peer.ID) map[peer.ID]error {
	errs := make(map[peer.ID]error, len(publishers))
	var allowed []peer.ID
	for _, id := range publishers {
		if errs[id] = admin.ErrNotAllowed; r.ix.policy.Allowed(id) {
			allowed = append(allowed, id)
		}
	}
	adopted := r.ix.copier.Adopt(ctx, backfill.OpenWithin, allowed)
	allowed = slices.DeleteFunc(allowed, func(id peer.ID) bool {
		if adopted[id] {
			errs[id] = nil
		}
		return adopted[id]
	})
	for n, err := range r.ix.store.Open(allowed, time.Now()) {
		id := allowed[n]
		if errs[id] = err; err == nil {
			r.ix.liveness.Assigned(id)
			r.ix.liveness.Sync(peer.AddrInfo{ID: id})
			r.ix.log.Info("publisher owned", "publisher", id)
		}
	}
	return errs
}

func (r local) Backfill(_ context.Context, publishers []peer.ID) ([]admin.Outcome, error) {
	if err := r.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	errs := make(map[peer.ID]error, len(publishers))
	for _, id := range publishers {
		if errs[id] = r.ix.copier.RequestBackfill(id); errs[id] == nil {
			r.ix.log.Info("fetching older ads on request", "publisher", id)
		}
	}
	return r.outcomes(publishers, errs), nil
}

func (r local) Release(ctx context.Context, publishers []peer.ID) ([]admin.Outcome, error) {
	if err := r.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	errs, err := r.ix.handover.ReleaseAll(ctx, publishers)
	if err != nil {
		return nil, err
	}
	return r.outcomes(publishers, errs), nil
}

// outcomes converts errors to outcomes, in the order of publishers. Internal errors are logged, and their details are
// not returned.
func (r local) outcomes(publishers []peer.ID, errs map[peer.ID]error) []admin.Outcome {
	out := make([]admin.Outcome, len(publishers))
	for n, id := range publishers {
		out[n] = admin.Outcome{Publisher: id, Error: r.errorText(id, errs[id])}
	}
	return out
}

func (r local) errorText(id peer.ID, err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, store.ErrFrozen):
		return admin.ErrFrozen.Error()
	case errors.Is(err, store.ErrNotFound):
		return "not owned or held here"
	case errors.Is(err, admin.ErrNotAllowed), errors.Is(err, admin.ErrBadRequest), errors.Is(err, store.ErrInvalid):
		return err.Error()
	}
	r.ix.log.Error("role not changed", "publisher", id, "err", err)
	return "internal error in this indexer; see its log"
}
