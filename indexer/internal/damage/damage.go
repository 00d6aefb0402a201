// Package damage finds corruption in an indexer's store, and repairs it from other replicas.
//
// A lookup, a compaction, a check or the periodic scrub (scrub.go) finds damaged postings. The store then drops them, and records
// which ranges of hashes may be incomplete. In a replicated pool, the [Restorer] fetches those ranges from the other members
// (restore.go). Damaged rows cannot be repaired in place, so the store is replaced once other members have its content
// (replace.go).
package damage

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
)

const (
	// file, in the data directory, stores the state.
	file = "damage.json"
	// A disk that has needed maxRepairs within repairWindow is failing, and is not repaired again.
	maxRepairs   = 3
	repairWindow = 30 * 24 * time.Hour
)

// state is the content of the file.
type state struct {
	// Scrubbed is when the last pass of the scrub started, and Cursor is where it continues. Cursor is zero between passes.
	Scrubbed time.Time
	Cursor   store.ScrubCursor `json:",omitzero"`
	// Rows describes the damage of the rows database, if the last scrub or check has found any.
	Rows string `json:",omitempty"`
	// Replace is true if the next start must replace the store. Contained is true if other members have reported all of its
	// content, and not only what it had at some earlier time.
	Replace   bool `json:",omitzero"`
	Contained bool `json:",omitzero"`
	// Accepted lists the lost ranges that the store has forgotten, because an operator has marked it as complete.
	Accepted []store.Span `json:",omitempty"`
	// Repairs has the times of the latest repairs.
	Repairs []time.Time `json:",omitempty"`
}

// Record remembers the damage that the store itself does not record. It is safe for concurrent use.
type Record struct {
	store *store.Store
	path  string
	log   *slog.Logger

	writing sync.Mutex // serializes changes; readers do not wait for it
	state   atomic.Pointer[state]
	// checked describes damaged postings or log frames that a check has found, and that are still in place.
	checked atomic.Pointer[string]
	// obstacle is why the last attempt to restore lost postings did not finish.
	obstacle atomic.Pointer[string]
	// noticedAt is when all frontends will have learned that the indexer is Incomplete. It is nil if it has not become so in this process.
	noticedAt atomic.Pointer[time.Time]
}

// Open reads the record of a data directory. Except for Replace and MustReplace, its methods need a call of SetStore.
func Open(dataDir string, log *slog.Logger) *Record {
	r := &Record{path: filepath.Join(dataDir, file), log: log}
	s := new(state)
	if err := durable.ReadJSON(r.path, s); err != nil {
		log.Warn("cannot read the record of damage; the scrub starts over, and accepted losses are forgotten", "err", err)
		s = new(state)
	}
	r.state.Store(s)
	r.checked.Store(new(""))
	r.obstacle.Store(new(""))
	return r
}

// SetStore must be called once, before r is shared.
func (r *Record) SetStore(st *store.Store) { r.store = st }

// damagedRows describes the damage of the rows database, or returns "".
func (r *Record) damagedRows() string {
	if corrupt := r.store.Condition().Corrupt; corrupt != nil {
		return cmp.Or(r.state.Load().Rows, corrupt.Error())
	}
	return r.state.Load().Rows
}

// HasDamagedRows reports whether the rows database is known to be damaged.
func (r *Record) HasDamagedRows() bool { return r.damagedRows() != "" }

// change modifies the state. The change takes effect even if it cannot be saved. The function must not modify slices in place.
func (r *Record) change(modify func(*state)) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	next := *r.state.Load()
	modify(&next)
	r.state.Store(&next)
	if err := durable.CheckOwnJSON(r.path, "Scrubbed"); err != nil {
		return err
	}
	return durable.ReplaceJSON(r.path, next)
}

// Checked records the result of a complete check: the first damage of the rows, and that of any other part. Either may be empty.
func (r *Record) Checked(rows, other string) error {
	r.checked.Store(&other)
	if rows == r.state.Load().Rows {
		return nil
	}
	return r.change(func(s *state) { s.Rows = rows })
}

// Dropped records that the store has dropped its damaged postings and log frames.
func (r *Record) Dropped() { r.checked.Store(new("")) }

// Accept must be called before an operator marks the store as complete. If restoreLater is true, the Restorer still fetches the
// lost ranges, and the indexer is Incomplete until then. Without a further loss, a second such call gives them up.
func (r *Record) Accept(restoreLater bool) error {
	loss, err := r.store.Damage.Lost()
	if err != nil {
		return err
	}
	before := r.state.Load()
	accepted := before.Accepted
	if restoreLater {
		accepted = nil
		if len(loss.Spans) > 0 {
			accepted = union(before.Accepted, loss.Spans)
		}
	}
	if before.Rows == "" && slices.Equal(accepted, before.Accepted) {
		return nil
	}
	if len(before.Accepted) == 0 && len(accepted) > 0 {
		r.noticedAt.Store(new(time.Now().Add(holdings.IncompleteNoticeDelay)))
	}
	return r.change(func(s *state) {
		s.Rows = ""
		s.Accepted = accepted
	})
}

// union returns the ranges in either list, sorted and without overlaps.
func union(a, b []store.Span) (merged []store.Span) {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y store.Span) int { return cmp.Compare(x[0], y[0]) })
	for _, span := range all {
		if last := len(merged) - 1; last >= 0 && span[0] <= merged[last][1] {
			merged[last][1] = max(merged[last][1], span[1])
		} else {
			merged = append(merged, span)
		}
	}
	return merged
}

// Incomplete returns the value of admin.Coverage.Incomplete.
func (r *Record) Incomplete() bool { return len(r.state.Load().Accepted) > 0 }

// Unannounced reports whether the indexer has become Incomplete so recently that frontends may not know it. They would trust its misses
// in place of those of an unresponsive replica, so its misses must be inconclusive.
func (r *Record) Unannounced() bool {
	at := r.noticedAt.Load()
	return at != nil && r.Incomplete() && time.Now().Before(*at)
}

// Detail returns the detail of the health condition, or "" if no damage is known.
func (r *Record) Detail() string {
	s, share := r.state.Load(), r.store.Condition().LostShare
	var detail string
	switch rows := r.damagedRows(); {
	case rows != "":
		detail = "the store is damaged, and must be replaced from a replica or a snapshot: " + rows
	case share > 0:
		detail = fmt.Sprintf("index entries may be lost for a fraction of all multihashes (%.4g)", share)
	case len(s.Accepted) > 0:
		detail = "the store was marked as complete, but other replicas may have index entries that it has lost"
	case *r.checked.Load() != "":
		return "a check has found damage: " + *r.checked.Load()
	default:
		return ""
	}
	if obstacle := *r.obstacle.Load(); obstacle != "" {
		detail += "; " + obstacle
	}
	return detail
}

// StartEmpty is the remedy for a store that cannot be repaired in any other way.
const StartEmpty = "as a last resort, give up the content that only this indexer has by restarting it with an empty data directory"

// Remedy returns the remedy of the health condition. It ends with a step that works without other replicas and without the publishers.
func (r *Record) Remedy() advice.Text {
	first := advice.Plain("do what the condition's detail says")
	isShareLost := r.store.Condition().LostShare > 0
	switch {
	case r.damagedRows() != "", isShareLost:
	case len(r.state.Load().Accepted) > 0:
		first = advice.Textf("wait for the other replicas, or give up what only they have with %s", advice.StoreForceWhole.With())
	case *r.checked.Load() != "":
		first = advice.Textf("drop the damaged parts with %s", advice.StoreRepair.With())
	}
	if r.damagedRows() != "" || r.Incomplete() && !isShareLost {
		return advice.Textf("%s; %s", first, StartEmpty)
	}
	return advice.Textf("%s, or replace the failing disk and run %s; when it has finished, run %s; "+
		"if it cannot finish, give up the lost index entries with %s",
		first, advice.StoreReindex.With(), advice.StoreMarkWhole.With(), advice.StoreForceWhole.With())
}

// failsRepeatedly reports whether the disk has needed too many repairs.
func (s *state) failsRepeatedly(now time.Time) bool {
	return len(s.Repairs) >= maxRepairs && now.Sub(s.Repairs[len(s.Repairs)-maxRepairs]).Abs() < repairWindow
}

// noteRepair records that a repair has finished.
func (s *state) noteRepair(now time.Time) {
	s.Repairs = slices.Concat(s.Repairs[max(len(s.Repairs)+1-maxRepairs, 0):], []time.Time{now})
}

var errFailing = fmt.Errorf("this disk has needed %d repairs within %.0f days, so it is not repaired again: replace it",
	maxRepairs, repairWindow.Hours()/24)
