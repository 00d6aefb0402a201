// Package registry implements the part of the admin API that manages an indexer's publishers, providers and policy.
package registry

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/indexer/internal/lag"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/store"
)

// Config holds the settings and components that a Registry uses.
type Config struct {
	AssignedOnly bool // the indexer is a member of a pool
	Store        *store.Store
	Policy       *policy.Keeper
	Liveness     *liveness.Tracker
	Ingester     *ingest.Ingester
	Client       *ipnihttp.Client
	Lag          *lag.Watch
	Log          *slog.Logger
}

// Registry implements admin.Registry.
type Registry struct {
	cfg Config
}

// New returns a new Registry.
func New(cfg Config) *Registry {
	return &Registry{cfg: cfg}
}

// Limits of the polling overrides for a publisher.
const (
	minPolling = admin.Duration(time.Second)
	maxPolling = admin.Duration(10 * 365 * 24 * time.Hour)
)

// Policy implements admin.Registry.
func (r *Registry) Policy(context.Context) (admin.Policy, error) {
	return r.cfg.Policy.OwnRules(), nil
}

// SetPolicy implements admin.Registry.
func (r *Registry) SetPolicy(_ context.Context, rules admin.Policy) error {
	return r.cfg.Policy.SetRules(rules)
}

// Allow implements admin.Registry.
func (r *Registry) Allow(_ context.Context, id peer.ID) error {
	return r.cfg.Policy.SetAllowed(id, true)
}

// Block implements admin.Registry.
func (r *Registry) Block(_ context.Context, id peer.ID) error {
	return r.cfg.Policy.SetAllowed(id, false)
}

// Publishers implements admin.Registry.
func (r *Registry) Publishers(context.Context) ([]admin.Publisher, error) {
	states := r.cfg.Liveness.Snapshot()
	out := make([]admin.Publisher, 0, len(states))
	now := time.Now()
	for id, st := range states {
		out = append(out, r.publisherInfo(id, st, now))
	}
	slices.SortFunc(out, func(a, b admin.Publisher) int { return cmp.Compare(a.ID.String(), b.ID.String()) })
	return out, nil
}

// Publisher implements admin.Registry.
func (r *Registry) Publisher(_ context.Context, id peer.ID) (admin.Publisher, error) {
	st, ok := r.cfg.Liveness.KnownState(id)
	if !ok {
		return admin.Publisher{}, fmt.Errorf("publisher %w", admin.ErrNotFound)
	}
	return r.publisherInfo(id, st, time.Now()), nil
}

// publisherInfo returns the admin API's description of a publisher.
func (r *Registry) publisherInfo(id peer.ID, st store.PublisherState, now time.Time) admin.Publisher {
	progress := r.cfg.Store.DurableProgressSummary(id)
	text, at := r.cfg.Store.PublisherError(id)
	p := admin.Publisher{
		ID: id, State: st.Phase.String(), Allowed: r.cfg.Policy.Admit(id) == nil,
		Addrs:       r.cfg.Store.PublisherAddrs(id),
		LastContact: st.Contact.UTC(), LastFailure: st.Tried.UTC(), Silent: admin.Duration(st.Silent),
		Polling: admin.Polling{Interval: admin.Duration(st.PollInterval), Retry: admin.Duration(st.PollRetry)},
		Mark:    apiform.CID(progress.Mark.Ad), MarkTime: progress.MarkTime.UTC(), Pending: progress.Pending,
		Removed: st.Removed.UTC(), Removals: st.Removals,
		LastError: text, LastErrorTime: at.UTC(),
	}
	if len(p.Addrs) == 0 {
		p.Addrs = st.Addrs
	}
	if p.State == store.PhaseActive.String() && liveness.Unanswered(st) {
		p.State = "polled"
	}
	if p.Allowed {
		p.NextPoll = r.cfg.Liveness.NextPoll(st, now).UTC()
	}
	last := st.LastAd
	if newest, ok, err := r.cfg.Store.Newest(id); err == nil && ok {
		last = newest.Ad
	}
	p.LastAd = apiform.CID(last)
	if p.Pending > 0 || r.cfg.Ingester.Awaited(id) {
		p.Lag = admin.Duration(r.cfg.Lag.Of(id).Round(time.Second))
	}
	return p
}

// SetPolling implements admin.Registry.
func (r *Registry) SetPolling(_ context.Context, id peer.ID, p admin.Polling) error {
	for _, d := range []admin.Duration{p.Interval, p.Retry} {
		if d > 0 && d < minPolling || d > maxPolling {
			return fmt.Errorf(
				"%w: poll every %s: give 1s or more, 0 for the indexer's default, or a negative duration for never",
				admin.ErrBadRequest, d)
		}
	}
	known, err := r.cfg.Liveness.SetPolling(id, time.Duration(p.Interval), time.Duration(p.Retry))
	if err == nil && !known {
		err = fmt.Errorf("publisher %w", admin.ErrNotFound)
	}
	return err
}

// MarkAdProcessed advances the checkpoint of the provider's publisher to the given ad. It does nothing if the
// checkpoint is already at or past that ad. An unknown ad is assumed to be newer than all known ads.
func (r *Registry) MarkAdProcessed(_ context.Context, provider peer.ID, ad cid.Cid) error {
	st := r.cfg.Store
	_, publisher, ok, err := st.ProviderEntry(provider)
	if err != nil {
		return err
	}
	if !ok || publisher == "" {
		return fmt.Errorf("provider %w", admin.ErrNotFound)
	}
	state, known, err := st.AdState(ad)
	if err != nil {
		return err
	}
	if known && state.Publisher == publisher && state.Pos <= st.ProgressSummary(publisher).Mark.Pos {
		return nil
	}
	if err := st.SetMark(publisher, ad); err != nil {
		return err
	}
	if err := st.Sync(); err != nil {
		return err
	}
	r.cfg.Log.Warn("ads marked as processed on request", "publisher", publisher, "ad", ad)
	return nil
}

// Telemetry sums up each publisher's recent syncs that ingested multihashes.
func (r *Registry) Telemetry(context.Context) (map[peer.ID]admin.Telemetry, error) {
	out := make(map[peer.ID]admin.Telemetry)
	for id, st := range r.cfg.Ingester.Statuses() {
		var t admin.Telemetry
		for _, run := range st.DownloadHistory {
			elapsed, err := time.ParseDuration(run.Elapsed)
			if run.MultihashCount == 0 || err != nil {
				continue
			}
			t.Count += int64(run.MultihashCount)
			t.Elapsed += elapsed
			t.Samples++
		}
		if t.Samples > 0 {
			out[id] = t
		}
	}
	return out, nil
}
