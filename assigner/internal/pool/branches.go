package pool

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

// readBranches detects forks of publishers' chains. From each member that is unavailable or about to delete content, it
// takes the newest ad of each publisher. It then asks the indexer that is being polled whether its copy of the chain
// includes that ad. If not, the two indexers are on different branches.
//
// The answers are stored in current, the result of this poll. previous is the result of the last poll, or nil.
func (p *Poller) readBranches(ctx context.Context, w branch.Witness, previous, current *Facts) {
	var questions []branch.Question
	for _, other := range p.unavailableOrReleasing(time.Now()) {
		for i := 0; i < len(other.Roles) && other.ID != current.ID; i++ {
			if r := current.Role(other.Roles[i].Publisher); r != nil && r.Log == nil {
				questions = append(questions, branch.Question{
					Own:     current.end(r),
					Other:   other.end(other.Roles[i]),
					Unasked: r.Role != admin.RoleOwner,
					Parts:   r.OffChainParts,
				})
			}
		}
	}
	// Reuse the previous answers only if the indexer has not restarted. During a restart, its store may have been
	// restored from a snapshot.
	if previous != nil && previous.ID == current.ID && previous.Node.Started.Equal(current.Node.Started) {
		current.branches = previous.branches
	}
	var err error
	if current.branches, err = current.branches.Ask(ctx, w, questions); err != nil {
		p.cfg.Logger.Debug("cannot check whether an indexer is on the same branch of a forked chain as the "+
			"other indexers", "indexer", current.ID, "err", err)
	}
}

// unavailableOrReleasing returns the last known state of each member that is unavailable or may be told to delete
// content.
func (p *Poller) unavailableOrReleasing(now time.Time) (facts []*Facts) {
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	for _, n := range p.registry.members {
		if f := n.facts; f != nil && !f.Plain &&
			(!n.up() || f.Resting(now, p.cfg.Grace) || p.planner.cleaning.Load() || p.cfg.Requests.Current().Drained(f.ID)) {
			facts = append(facts, f)
		}
	}
	return facts
}
