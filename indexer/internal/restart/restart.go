// Package restart decides when an indexer may exit, and when it has recovered so that the next one may be restarted.
//
// Frontends can do without an indexer while the others have its content. A rolling restart preserves that condition from both sides:
//
//   - A stopping indexer ingests no more, and keeps answering lookups until the others have caught up with it.
//   - A starting indexer is not ready until it has caught up with the others, and frontends have seen that.
//
// Both waits are limited. They affect only availability, because frontends compare the replicas themselves.
package restart

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

const (
	// assignedWithin is how long a starting indexer waits to be given the publishers that have only one replica.
	assignedWithin = 15 * time.Second
	// A starting indexer stops waiting if it makes no progress for stalledAfter, and in any case after catchUpWithin. The second is
	// less than the time that signpost pool upgrade allows.
	stalledAfter  = 45 * time.Second
	catchUpWithin = 4 * time.Minute
	// seenWithin is how long frontends normally need to see that an indexer has caught up.
	seenWithin = holdings.CoverageAge + holdings.PollEvery
	// replacedWithin is how long a stopping indexer waits for the others.
	replacedWithin = 20 * time.Second
)

// Pool is an indexer's view of its pool.
type Pool struct {
	// Members returns the find URLs of the other indexers.
	Members func() map[peer.ID]string
	// Coverage returns this indexer's report.
	Coverage func(context.Context) (admin.Coverage, error)
	// Held reports whether this indexer is frozen for maintenance.
	Held func() bool
	// Copying reports whether this indexer is copying content from another member.
	Copying func() bool
	// Allowed reports whether this indexer's policy lets it catch up with a publisher.
	Allowed func(peer.ID) bool
	HTTP    *http.Client
	Log     *slog.Logger
}

// CatchUp waits until lookups could do without any one of the other members, as far as that depends on this indexer.
//
// It considers only members that are ready. Otherwise, two indexers could wait for each other after a power loss, or the last one could
// wait for a dead one, and a load balancer would have no machine to use.
func (p Pool) CatchUp(ctx context.Context) {
	if len(p.Members()) == 0 {
		return
	}
	defer p.HTTP.CloseIdleConnections()
	s := p.survey(ctx)
	startedEmpty := len(s.own.replicas) == 0
	for p.Held() && slices.ContainsFunc(s.others, member.isReady) && wait.For(ctx, s.pause) {
		s = p.survey(ctx)
	}
	// The targets stay fixed, because a replica of a busy publisher may never be level with another.
	allTargets := s.contentOfReadyMembers()
	targets := slices.Clone(allTargets)
	start, progressedAt, progress := time.Now(), time.Now(), uint64(0)
	wasBehind := false
	for s.own.canIngest() {
		targets = slices.DeleteFunc(targets, func(target holdings.Replica) bool {
			return !p.Allowed(target.Publisher) || !s.mustReach(target, time.Since(start), startedEmpty)
		})
		if len(targets) == 0 {
			if wasBehind {
				p.awaitFrontends(ctx, s)
			}
			return
		}
		wasBehind = true
		if current := s.own.progress(allTargets); current != progress || p.Copying() {
			progress, progressedAt = current, time.Now()
		}
		if time.Since(progressedAt) >= stalledAfter || time.Since(start) >= catchUpWithin {
			p.Log.Warn("this indexer is still behind other replicas",
				"publishers", describe(targets), "remedy", advice.Textf("check %s before you restart another one", advice.Health.With()))
			return
		}
		if !wait.For(ctx, s.pause) {
			return
		}
		s = p.survey(ctx)
	}
}

// awaitFrontends gives frontends the time to see that this indexer has caught up. Until then, they cannot do without the other
// replicas. It waits only while another member is ready.
func (p Pool) awaitFrontends(ctx context.Context, s survey) {
	ctx, cancel := context.WithTimeout(ctx, seenWithin)
	defer cancel()
	for slices.ContainsFunc(s.others, member.isReady) && wait.For(ctx, s.pause) {
		s = p.survey(ctx)
	}
}

// AwaitReplacement waits until the other members have all content of this indexer, which must have stopped ingesting. It does not wait
// for content that no running member is ingesting.
//
// The result is true if they have the content although a further member is down or stopping. Frontends tolerate only a limited number of
// absent indexers, so this one then needs a maintenance hold.
func (p Pool) AwaitReplacement(ctx context.Context) (needsHold bool) {
	defer p.HTTP.CloseIdleConnections()
	for start := time.Now(); ; {
		s := p.survey(ctx)
		var missing []holdings.Replica
		for _, r := range s.own.replicas {
			if !s.isReplaced(r) {
				missing = append(missing, r)
			}
		}
		if len(missing) == 0 {
			return slices.ContainsFunc(s.others, member.isAbsent) && slices.ContainsFunc(s.others, member.isReady)
		}
		if time.Since(start) >= replacedWithin || !slices.ContainsFunc(missing, s.isIngestedElsewhere) {
			p.Log.Warn("lookups that find nothing return 503 until this indexer is back, or other indexers have all of its content",
				"publishers", describe(missing))
			return false
		}
		if !wait.For(ctx, s.pause) {
			return false
		}
	}
}

// describe returns the number of replicas, which must not be 0, and the publisher of one.
func describe(replicas []holdings.Replica) string {
	return fmt.Sprintf("%s, such as %s", text.Count(len(replicas), "publisher"), replicas[0].Publisher)
}
