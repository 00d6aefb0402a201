package pool

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/upgradegate"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// maxGateCalls limits the concurrent calls of package upgradegate.
const maxGateCalls = 64

// isStarting reports whether an error is the response of a daemon that is not ready yet.
func isStarting(err error) bool {
	status, ok := errors.AsType[*api.StatusError](err)
	return ok && status.Kind == httpheader.KindStarting
}

// openGates lets the indexers that wait with an older format convert their stores, once all members have this protocol number. It returns
// when ctx ends.
func (p *Pool) openGates(ctx context.Context) {
	var streak wait.Streak
	for range wait.Ticks(ctx, p.cfg.PollInterval) {
		if p.cfg.Pending() {
			continue // there may be further members
		}
		waiting, absent := p.findWaiting(ctx)
		switch {
		case len(waiting) == 0:
			streak.End()
		case len(absent) > 0:
			p.cfg.Logger.Log(ctx, streak.Fail(slog.LevelWarn), "upgraded indexers are waiting for other members; "+
				"start those with this release, or delete them from the pool file if they are gone for good", "members", absent)
		default:
			p.cfg.Logger.Info("all members run this release, so the waiting indexers convert their stores", "indexers", len(waiting))
			p.callGates(ctx, waiting, upgradegate.Member.OpenGate) // after a failure, the indexer is still waiting in the next round
		}
	}
}

// findWaiting returns the members that wait for the others, and the admin URLs of those that may run another release.
func (p *Pool) findWaiting(ctx context.Context) (waiting []Seen, absent []string) {
	members := slices.DeleteFunc(p.Registry.Members(time.Now()), func(s Seen) bool { return s.Up || s.LostDisk })
	for i, err := range p.callGates(ctx, members, upgradegate.Member.CheckWaiting) {
		if err == nil {
			waiting = append(waiting, members[i])
		} else {
			absent = append(absent, members[i].Admin)
		}
	}
	return waiting, absent
}

var errNotStarting = errors.New("the indexer is not starting")

// callGates calls the members that are starting, and returns an error or nil for each member.
func (p *Pool) callGates(ctx context.Context, members []Seen, call func(upgradegate.Member, context.Context) error) []error {
	_, errs := fetch.All(members, maxGateCalls, func(s Seen) (struct{}, error) {
		gate, ok := s.Client.(upgradegate.Member)
		if !ok || !s.Starting {
			return struct{}{}, errNotStarting
		}
		ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
		defer cancel()
		return struct{}{}, call(gate, ctx)
	})
	return errs
}
