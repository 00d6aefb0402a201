package pool

import (
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// stalledAfter is how long a drain may wait without progress before health reports it.
const stalledAfter = time.Minute

// Leaving records how many publishers a member had when it froze or started to drain, as far as this assigner has
// observed. The counts are raised if the member later reports more. They are the totals against which the progress of
// the handoffs is shown.
type Leaving struct {
	Since       time.Time // zero if the member is neither frozen nor draining
	Owned, Held int       // Owned counts owned publishers; Held also counts those for which it keeps older content
	// Waiting says what a drain waits for, if anything. Stalled is true if it has made no progress for stalledAfter.
	Waiting string
	Stalled bool

	progress   drainProgress
	progressed time.Time // when progress last changed
}

// drainProgress changes whenever a drain makes progress. Its values have no other meaning.
type drainProgress struct {
	publishers int
	fetched    uint64  // the work of the members that lack content of the draining one
	copied     float64 // the sum of the completed fractions of their copies
}

// noteLeaving updates the Leaving record of each member from a plan. The caller holds Registry.mu.
func (p *Planner) noteLeaving(d plan.Decision, now time.Time) {
	requests := p.cfg.Requests.Current()
	for _, n := range p.registry.members {
		f := n.facts
		if f == nil || !f.Frozen && !requests.Drained(f.ID) {
			n.leaving = Leaving{}
			continue
		}
		if n.leaving.Since.IsZero() {
			n.leaving.Since = now
		}
		n.leaving.Owned = max(n.leaving.Owned, f.Owned())
		n.leaving.Held = max(n.leaving.Held, len(f.Roles))
		if w, waits := d.Waits[f.ID]; waits {
			members := p.registry.snapshots(now)
			var progress drainProgress
			if protocol.Segments {
				progress = progressOfLogs(n, members)
			} else {
				progress = progressOfDrain(f, members)
			}
			n.leaving.noteWait(DescribeWait(w, members), progress, now)
		} else {
			n.leaving.noteWait("", drainProgress{}, now)
		}
	}
}

func (l *Leaving) noteWait(waiting string, progress drainProgress, now time.Time) {
	if waiting == "" || progress != l.progress {
		l.progress, l.progressed = progress, now
	}
	l.Waiting, l.Stalled = waiting, now.Sub(l.progressed) >= stalledAfter
}

// progressOfDrain measures the progress of a drain. It ignores the owners that only keep up with new advertisements, because a busy
// publisher would otherwise hide that the drain has stalled.
func progressOfDrain(draining *Facts, members []Seen) drainProgress {
	progress := drainProgress{publishers: len(draining.Roles)}
	for _, m := range members {
		if !m.Up || m.ID() == draining.ID {
			continue
		}
		shares := false
		for _, had := range draining.Roles {
			r := m.Facts.Role(had.Publisher)
			if r == nil || r.Role != admin.RoleOwner {
				continue
			}
			shares = true
			behind := r.Height+r.Above < had.Height+had.Above || r.Height < max(had.Height, had.Top)
			if behind || r.Filling || m.Facts.Plain && r.Pending > 0 {
				progress.fetched += r.Multihashes + r.Height + r.Above + uint64(r.Pending)
			}
		}
		for _, c := range m.Facts.Node.Copies {
			if shares && c.To == m.ID() {
				progress.copied += c.Done
			}
		}
	}
	return progress
}

// DescribeWait names the number of publishers that a drain or a restart waits for, an example, and the cause.
func DescribeWait(w plan.Wait, members []Seen) string {
	cause := string(w.Reason)
	if cause == "" {
		cause = w.Result.Describe(HostOf(members, w.Result.Indexer))
		lacking := slices.IndexFunc(members, func(m Seen) bool { return m.Up && m.ID() == w.Result.Indexer })
		if lacking >= 0 {
			cause += fetchState(members[lacking].Facts.Role(w.Example))
		}
	}
	return fmt.Sprintf("%s, such as %s: %s", text.Count(w.Publishers, "publisher"), w.Example, cause)
}

// fetchState returns a clause that says whether an indexer is getting the content that it lacks. The role may be nil.
func fetchState(r *admin.PublisherRole) string {
	switch {
	case r == nil || r.Log != nil: // with segments, it comes from other members
		return ""
	case r.Obstacles.Denied || r.Obstacles.Blocked:
		return ", and can only copy from other indexers, because the policy excludes the publisher"
	case r.Obstacles.Unreachable || r.NeverFetched:
		return ", and cannot reach the publisher"
	case r.Filling:
		return ", and is backfilling"
	}
	return ""
}
