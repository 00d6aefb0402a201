// Package roster lists the indexers of the pool: the members that the pool file, DNS and the
// operator name.
package roster

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/members"
)

// fileEvery is the time between two looks at the pool file.
const fileEvery = 2 * time.Second

// Config is what a Roster needs of the assigner.
type Config struct {
	File     string // pool file; empty: lines come from SetLines
	Ask      members.Resolver
	Requests *intents.Store // the operator's
	// Apply makes members the pool. It is called by one goroutine at a time.
	Apply func([]admin.PoolMember) error
	// Known is the ID of the member at an admin URL, empty if that was never read. Waited
	// says whether the pool still waits for it to be read.
	Known func(adminURL string) (id peer.ID, waited bool)
	// Left reports whether the member at an admin URL, whose address has vanished from DNS, has
	// nothing that the pool could miss. It ends a drain of the indexer, which may come back.
	Left func(adminURL string) bool
	// NoteFile and NoteName are told in words what becomes of the pool file and of names.
	NoteFile, NoteName func(text string, err error)
	Failures           prometheus.Counter // look-ups of names that failed
	Logger             *slog.Logger
}

// Roster has the lines of the pool file, or those it was given, and the lines that the
// operator added. The members that the operator removed are left out. An address that vanishes
// from DNS stays, like an indexer that is down. The address goes when the pool neither knows
// an indexer there nor waits for one, or when that indexer has nothing that the pool could
// miss. A Roster is safe for concurrent use.
type Roster struct {
	cfg    Config
	names  *members.Names
	file   *members.File // nil: there is none
	lines  atomic.Pointer[[]admin.PoolLine]
	absent atomic.Pointer[absence]
	added  atomic.Pointer[[]admin.PoolLine] // the operator's lines that are in effect

	applying sync.Mutex         // held while members are worked out and applied
	applied  []admin.PoolMember // guarded by applying
}

// absence is how many names have had no answer yet, and since when there are some.
type absence struct {
	names int
	since time.Time
}

// Open makes the pool of these lines and those of the pool file. It looks names up, for
// members.LookUpTimeout at most.
func Open(ctx context.Context, cfg Config, lines []admin.PoolLine) (*Roster, error) {
	r := &Roster{cfg: cfg}
	r.lines.Store(new([]admin.PoolLine))
	r.absent.Store(new(absence))
	r.added.Store(new([]admin.PoolLine))
	r.names = &members.Names{Ask: cfg.Ask, Note: cfg.NoteName, Failures: cfg.Failures, Keep: func(m admin.PoolMember, _ time.Duration) bool {
		id, waited := cfg.Known(m.Admin)
		return (id != "" || waited) && !cfg.Left(m.Admin)
	}}
	use := func(lines []admin.PoolLine) error {
		r.lines.Store(&lines)
		r.names.LookUp(ctx, r.all())
		return r.SetLines(lines)
	}
	if cfg.File == "" {
		return r, use(lines)
	}
	both := func(read []admin.PoolLine) []admin.PoolLine { return append(slices.Clip(lines), read...) }
	r.file = &members.File{Path: cfg.File, Note: cfg.NoteFile, Use: func(read []admin.PoolLine) error { return use(both(read)) }}
	r.file.MayBeEmpty = func() bool { return len(r.Lines()) == 0 && len(cfg.Requests.Current().Added) > 0 }
	err := r.file.Read()
	r.file.Use = func(read []admin.PoolLine) error { return r.SetLines(both(read)) }
	return r, err
}

// SetLines replaces the lines, and the pool accordingly. After an error the pool
// is as before.
func (r *Roster) SetLines(lines []admin.PoolLine) error {
	old := r.lines.Swap(&lines)
	err := r.update(true)
	if err != nil {
		r.lines.Store(old)
	}
	return err
}

// Lines are those of the pool file, or of SetLines.
func (r *Roster) Lines() []admin.PoolLine { return slices.Clone(*r.lines.Load()) }

// all are the lines of the pool file and the operator's.
func (r *Roster) all() []admin.PoolLine { return append(r.Lines(), r.cfg.Requests.Current().Added...) }

// Elsewhere reports whether something besides a member that the operator added by
// its URLs brings a member at adminURL.
func (r *Roster) Elsewhere(adminURL string) bool {
	lines := r.Lines()
	for _, l := range r.cfg.Requests.Current().Added {
		if l.Name() != "" {
			lines = append(lines, l)
		}
	}
	return slices.ContainsFunc(r.names.Members(lines), func(m admin.PoolMember) bool { return m.Admin == adminURL })
}

// MembersOf are the members that a name among the operator's lines brings.
func (r *Roster) MembersOf(name string) []admin.PoolMember {
	return r.names.Members(slices.DeleteFunc(slices.Clone(r.cfg.Requests.Current().Added), func(l admin.PoolLine) bool { return l.Name() != name }))
}

// Absent is how many names to wait for before new publishers are assigned: each
// may bring any number of indexers, with any publisher. They are waited for no
// longer than a member that was never read. Added members that are not in effect yet count as one name.
func (r *Roster) Absent(now time.Time, grace time.Duration) int {
	a := r.absent.Load()
	if now.Sub(a.since) >= grace {
		return 0
	}
	if a.names == 0 && r.Pending() {
		return 1
	}
	return a.names
}

// Update works out the members and makes them the pool, if they have changed.
func (r *Roster) Update() error { return r.update(false) }

// update applies the members also if they have not changed, if it is forced to: their tokens may have.
func (r *Roster) update(force bool) error {
	r.applying.Lock()
	defer r.applying.Unlock()
	added := r.cfg.Requests.Current().Added
	lines := append(r.Lines(), added...)
	absent := &absence{r.names.Unanswered(lines), time.Now()}
	if before := r.absent.Load(); before.names > 0 {
		absent.since = before.since
	}
	r.absent.Store(absent)
	wanted := slices.DeleteFunc(r.names.Members(lines), func(m admin.PoolMember) bool {
		id, _ := r.cfg.Known(m.Admin)
		return r.cfg.Requests.Current().Removes(m.Admin, id)
	})
	if force || !reflect.DeepEqual(wanted, r.applied) {
		if err := r.cfg.Apply(wanted); err != nil {
			return err
		}
		r.applied = wanted
	}
	r.added.Store(new(slices.DeleteFunc(slices.Clone(added), func(l admin.PoolLine) bool {
		return r.names.Unanswered([]admin.PoolLine{l}) > 0
	})))
	return nil
}

// Pending reports whether the pool lacks members that an operator has added: the change has not been applied yet, it
// cannot be applied, or a name has not been resolved.
func (r *Roster) Pending() bool {
	inEffect := make(map[string]bool)
	for _, l := range *r.added.Load() {
		inEffect[l.Admin+l.Name()] = true
	}
	return slices.ContainsFunc(r.cfg.Requests.Current().Added, func(l admin.PoolLine) bool { return !inEffect[l.Admin+l.Name()] })
}

// Reload reads the pool file and the tokens again, changed or not.
func (r *Roster) Reload() error {
	if r.file == nil {
		return errors.New("there is no pool file")
	}
	return r.file.Read()
}

// Stale says why the pool is not that of its file; empty if it is.
func (r *Roster) Stale(time.Time) string { return r.file.Stale() }

// Run follows the pool file, the names and the operator's requests until ctx ends.
func (r *Roster) Run(ctx context.Context) error {
	tick, lookedUp, refused := time.Tick(fileEvery), time.Time{}, ""
	// The intents may have changed since Open, so the first round starts immediately.
	first := make(chan struct{})
	close(first)
	changed := r.cfg.Requests.Changed()
	if r.cfg.Requests.Changes() > 0 {
		changed = first
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			changed, lookedUp = r.cfg.Requests.Changed(), time.Time{} // there may be new names
		case <-tick:
			if r.file != nil {
				r.file.Look(false)
			}
		}
		if time.Since(lookedUp) >= members.LookUpEvery || r.absent.Load().names > 0 {
			lookedUp = time.Now()
			r.names.LookUp(ctx, r.all())
		}
		text := ""
		if err := r.Update(); err != nil {
			text = err.Error()
		}
		if text != "" && text != refused {
			r.cfg.Logger.Error("pool cannot be changed; it stays as it was", "err", text)
		}
		refused = text
	}
}
