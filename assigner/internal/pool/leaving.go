package pool

import (
	"time"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// stalledAfter is how long a drain may wait without progress before health reports it.
const stalledAfter = time.Minute

// Leaving records how many publishers a member had when it froze or started to drain, as far as this assigner has
// observed. The counts are raised if the member later reports more. They are the totals against which the progress of
// the moves is shown.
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
	entries    uint64 // the log entries of the new owners that are catching up
	bytes      uint64 // the content that other members have copied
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
			n.leaving.noteWait(p.DescribeDrain(f.ID, w, members), progressOfDrain(n, members), now)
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

// catchingUpAbove is the lag in entries above which an owner is copying a log, instead of only keeping up with it.
const catchingUpAbove = 4096

// progressOfDrain measures the progress of a drain. It ignores the owners that only keep up with new advertisements, because a busy
// publisher would otherwise hide that the drain has stalled.
func progressOfDrain(draining *Member, members []Seen) drainProgress {
	progress := drainProgress{publishers: len(draining.facts.Roles), bytes: draining.transfers.drain.DoneBytes}
	for _, m := range members {
		for i := 0; m.Up && i < len(draining.facts.Roles); i++ {
			had := draining.facts.Roles[i]
			r := m.Facts.Role(had.Publisher)
			if r == nil || r.Log == nil || had.Log == nil || r.Log.Behind(had.Log.Report) <= catchingUpAbove {
				continue
			}
			for _, h := range r.Log.Segments {
				progress.entries += uint64(h.Applied)
			}
		}
	}
	return progress
}
