package fanout

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/network/redact"
)

// The methods in this file expose the state of package tracker.

// FollowHoldings asks the backends every few seconds which content they store, and passes their reports to SetHoldings.
// It runs until ctx ends.
//
// assignerReports may be nil. It returns the assigner's reports about the same backends, and must not modify them afterward.
// The assigner's report about a backend is used only if all of these conditions are true:
//
//   - The backend does not answer.
//   - The assigner's report is newer than the backend's last report.
//   - The backend has not promised to stay frozen.
func (f *Finder) FollowHoldings(ctx context.Context, assignerReports func(context.Context) []Holdings) error {
	f.poller.Run(ctx, assignerReports)
	return nil
}

// AwaitHoldings waits until FollowHoldings has finished its first round, or until that round is overdue. Before that, the Finder
// cannot tell which backends have missed removals. Signpost's own components use AwaitHoldings.
func (f *Finder) AwaitHoldings(ctx context.Context) { f.poller.AwaitFirstRound(ctx) }

// NeedsAssignerReports reports whether a member has missed a poll, or cannot be polled. Until then, FollowHoldings has no use
// for the assigner's reports, so the caller need not fetch them. Signpost's own components use NeedsAssignerReports.
func (f *Finder) NeedsAssignerReports() bool {
	return slices.ContainsFunc(f.links.Load().members, (*tracker.Member).HasMissedPoll)
}

// Ready reports whether any backend has responded within the last 10 s. If none has, the returned string names the
// unresponsive backends. FollowHoldings polls the backends, so readiness does not depend on lookups.
//
// One responsive backend is enough. Reporting "not ready" would only send clients to other frontends, which would not
// reach more backends.
func (f *Finder) Ready() (ready bool, why string) {
	silent, all := f.silent(true)
	switch {
	case all == 0:
		return false, "there are no indexers to ask"
	case len(silent) < all:
		return true, ""
	}
	return false, "no answer from " + redact.Indexers(silent)
}

// Silent returns the names of the backends that have not responded within the last 10 s, and the total number of
// backends. If a server does not implement the find API, an explanation follows its name. A backend that has just been
// added is omitted, because it may not have been polled yet.
func (f *Finder) Silent() (silent []string, all int) { return f.silent(false) }

func (f *Finder) silent(withJoining bool) (silent []string, all int) {
	members := f.links.Load().members
	return f.coverage.Load().Unresponsive(members, withJoining), len(members)
}

// Complete reports whether answers are currently complete. At least one backend must respond, and the responding
// backends must have all the content of the unresponsive backends (see Silent).
func (f *Finder) Complete() bool {
	members := f.links.Load().members
	return f.coverage.Load().Complete(members)
}

// Isolated reports whether no backend responds other than the named one, and that one may lack part of the pool's content. Signpost's own
// components use Isolated.
func (f *Finder) Isolated(local string) bool {
	members := f.links.Load().members
	return f.coverage.Load().Isolated(members, local)
}

// Joining reports whether the named backend was added so recently that other frontends may not know it yet. They would
// answer "not found" for content that only this backend has, so its progress must not be reported. Provider and Providers
// omit that progress. Lookups return the backend's results immediately.
func (f *Finder) Joining(backend string) bool {
	links := f.links.Load().all
	i := slices.IndexFunc(links, func(l *link) bool { return l.Name == backend })
	return i < 0 || links[i].IsJoining()
}

// Awaits reports whether the pool must wait for a backend before it reports an advertisement as indexed. That is the case if
// lookups query the backend for the publisher's content, and its last report does not show that it has applied the advertisement's
// change. Signpost's own components use Awaits.
func (f *Finder) Awaits(backend string, publisher peer.ID, change segment.Name) bool {
	return f.coverage.Load().Awaits(backend, publisher, change)
}
