package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// cursorWatch tracks the members that have not applied all entries of a publisher's owners. Holders and frozen
// members count too, because they return removed content while they lag. The zero value is ready for use.
type cursorWatch struct {
	lags map[roleKey]cursorLag
}

type roleKey struct{ indexer, publisher peer.ID }

// laggard is a member that has not kept up with the owners of a publisher.
type laggard struct {
	publisher peer.ID
	indexer   peer.ID
	host      string
	entries   uint64 // the number of log entries that it has not applied
	stuck     bool   // it is making no progress
}

func (l laggard) String() string {
	return fmt.Sprintf("%s has not applied the last %d entries of the log of %s", l.host, l.entries, text.Short(l.publisher.String()))
}

// cursorLag is what a member has yet to apply.
type cursorLag struct {
	target  segment.Report // the entries that the owners had at the time since
	since   time.Time
	applied uint64 // the number of the member's entries, which has been the same since the time changed
	changed time.Time
}

// updateChanged is like update, but examines only the changed publishers and those that had a lag.
func (w *cursorWatch) updateChanged(members []pool.Seen, changed []peer.ID, now time.Time) []laggard {
	examined := slices.Clone(changed)
	for key := range w.lags {
		examined = append(examined, key.publisher)
	}
	return w.update(pool.Only(members, examined), now)
}

// update records the members' cursors, and returns those that lack entries that an owner has had for behindAfter.
func (w *cursorWatch) update(members []pool.Seen, now time.Time) (behind []laggard) {
	eachLog := func(visit func(m pool.Seen, publisher peer.ID, log *admin.Log)) {
		for _, m := range members {
			for i := 0; works(m) && i < len(m.Facts.Roles); i++ {
				if role := m.Facts.Roles[i]; role.Log != nil {
					visit(m, role.Publisher, role.Log)
				}
			}
		}
	}
	owners := make(map[peer.ID][]segment.Report)
	eachLog(func(_ pool.Seen, publisher peer.ID, log *admin.Log) {
		if log.Role != segment.Holder {
			owners[publisher] = append(owners[publisher], log.Report)
		}
	})
	before := w.lags
	w.lags = make(map[roleKey]cursorLag)
	eachLog(func(m pool.Seen, publisher peer.ID, log *admin.Log) {
		if !slices.ContainsFunc(owners[publisher], func(owner segment.Report) bool { return !log.HasApplied(owner) }) {
			return
		}
		leader := slices.MaxFunc(owners[publisher], func(a, b segment.Report) int { return cmp.Compare(log.Behind(a), log.Behind(b)) })
		key, applied := roleKey{m.ID(), publisher}, segment.Report{}.Behind(log.Report)
		l, isKnown := before[key]
		if !isKnown || log.HasApplied(l.target) {
			l.target, l.since = leader, now
		}
		if !isKnown || applied != l.applied {
			l.applied, l.changed = applied, now
		}
		w.lags[key] = l
		if now.Sub(l.since) >= behindAfter {
			behind = append(behind, laggard{
				publisher: publisher, indexer: m.ID(), host: m.Host(),
				entries: log.Behind(leader), stuck: now.Sub(l.changed) >= behindAfter,
			})
		}
	})
	slices.SortStableFunc(behind, func(a, b laggard) int { return cmp.Compare(a.publisher, b.publisher) })
	return behind
}
