// Package roster maintains the list of a pool's members, from the pool file, DNS, and operators' commands.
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
	"github.com/signpost-index/signpost/internal/cluster/members"
)

// fileCheckInterval is the interval between checks of the pool file.
const fileCheckInterval = 2 * time.Second

// Config holds the settings and dependencies of a Roster.
type Config struct {
	File     string // path of the pool file; if empty, SetLines supplies the members
	Ask      members.Resolver
	Requests *intents.Store // the operator settings, which add and remove members
	// Apply installs a new member list. It is never called concurrently.
	Apply func([]admin.PoolMember) error
	// Known returns the peer ID of the member with the given admin URL, or "" if the ID is unknown. The second result
	// is true if the pool is still waiting for the member's first successful poll.
	Known func(adminURL string) (id peer.ID, waited bool)
	// Left is called for a member whose address has disappeared from DNS. It reports whether the pool can drop the
	// member without losing content. If so, Left also ends the member's drain. Otherwise the indexer would still be
	// draining if it joined again.
	Left func(adminURL string) bool
	// NoteFile and NoteName receive messages about the pool file and about DNS names.
	NoteFile, NoteName func(text string, err error)
	Failures           prometheus.Counter // counts failed DNS lookups
	Logger             *slog.Logger
}

// Roster computes the member list: the configured members, plus those that operators have added, minus those that
// operators have removed. It is safe for concurrent use.
//
// An address that disappears from DNS remains a member, and is treated like an indexer that is down. It is dropped when
// the pool no longer needs that indexer's content. It is also dropped if no indexer is known at the address and the
// pool has stopped waiting for one to respond.
type Roster struct {
	cfg    Config
	names  *members.Names
	file   *members.File // nil without a pool file
	lines  atomic.Pointer[[]admin.PoolLine]
	absent atomic.Pointer[absence]
	// added holds the members and DNS names that operators had added as of the last successful update. It omits DNS
	// names that have never resolved.
	added atomic.Pointer[[]admin.PoolLine]

	applying sync.Mutex         // serializes computing and applying the member list
	applied  []admin.PoolMember // guarded by applying
}

// absence records which members were missing from the member list at the start of the last update.
type absence struct {
	names   int       // number of DNS names that have never resolved
	pending bool      // an operator had added members that were not in the pool yet
	since   time.Time // start of the grace period
}

// Open creates a Roster from the pool file and the given lines, which are in the same format. It passes the members to
// Config.Apply. It waits for up to members.LookUpTimeout to resolve names.
func Open(ctx context.Context, cfg Config, lines []admin.PoolLine) (*Roster, error) {
	r := &Roster{cfg: cfg}
	r.lines.Store(new([]admin.PoolLine))
	r.absent.Store(new(absence))
	r.added.Store(new([]admin.PoolLine))
	r.names = &members.Names{
		Ask: cfg.Ask, Note: cfg.NoteName, Failures: cfg.Failures,
		Keep: func(m admin.PoolMember, _ time.Duration) bool {
			id, waited := cfg.Known(m.Admin)
			return (id != "" || waited) && !cfg.Left(m.Admin)
		},
	}
	use := func(lines []admin.PoolLine) error {
		r.lines.Store(&lines)
		r.names.LookUp(ctx, r.allLines())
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

// SetLines replaces the configured members, and applies the resulting member list. Each line describes a member or a
// DNS name, as in the pool file. After an error, the pool is unchanged.
func (r *Roster) SetLines(lines []admin.PoolLine) error {
	old := r.lines.Swap(&lines)
	err := r.update(true)
	if err != nil {
		r.lines.Store(old)
	}
	return err
}

// Lines returns the configured members and DNS names, which come from the pool file or from SetLines.
func (r *Roster) Lines() []admin.PoolLine { return slices.Clone(*r.lines.Load()) }

// allLines returns the configured members and DNS names, followed by those that operators have added.
func (r *Roster) allLines() []admin.PoolLine {
	return append(r.Lines(), r.cfg.Requests.Current().Added...)
}

// Elsewhere reports whether the member with the given admin URL comes from the configuration, or from a DNS name that
// an operator has added.
func (r *Roster) Elsewhere(adminURL string) bool {
	lines := r.Lines()
	for _, l := range r.cfg.Requests.Current().Added {
		if l.Name() != "" {
			lines = append(lines, l)
		}
	}
	return slices.ContainsFunc(r.names.Members(lines), func(m admin.PoolMember) bool { return m.Admin == adminURL })
}

// MembersOf returns the members for a DNS name that an operator has added.
func (r *Roster) MembersOf(name string) []admin.PoolMember {
	return r.names.Members(slices.DeleteFunc(slices.Clone(r.cfg.Requests.Current().Added),
		func(l admin.PoolLine) bool { return l.Name() != name }))
}

// Absent returns the number of unresolved DNS names. The assignment of new publishers must wait for these names,
// because each may resolve to indexers that already have those publishers. The wait ends after the grace period, and
// Absent then returns 0.
//
// If all names have resolved but members that an operator added are not in the pool yet, Absent returns 1 until the
// grace period ends.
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

// Update recomputes the member list, and applies it if it has changed.
func (r *Roster) Update() error { return r.update(false) }

// update implements Update. If force is true, it applies the member list even if the list is unchanged, because the
// members' tokens may have changed.
func (r *Roster) update(force bool) error {
	r.applying.Lock()
	defer r.applying.Unlock()
	added := r.cfg.Requests.Current().Added
	lines := append(r.Lines(), added...)
	absent := &absence{names: r.names.Unanswered(lines), pending: r.Pending(), since: time.Now()}
	if before := r.absent.Load(); before.names > 0 || before.pending && absent.pending {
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

// Pending reports whether any member that an operator has added is not in the pool yet. The change may not have been
// applied yet, it may have failed, or a DNS name may still be unresolved.
func (r *Roster) Pending() bool {
	inEffect := make(map[string]bool)
	for _, l := range *r.added.Load() {
		inEffect[l.Admin+l.Name()] = true
	}
	return slices.ContainsFunc(r.cfg.Requests.Current().Added, func(l admin.PoolLine) bool { return !inEffect[l.Admin+l.Name()] })
}

// Reload rereads the pool file and the tokens, even if the file is unchanged.
func (r *Roster) Reload() error {
	if r.file == nil {
		return errors.New("there is no pool file")
	}
	return r.file.Read()
}

// Stale returns the reason why the pool file is not in effect, or "" if it is.
func (r *Roster) Stale(time.Time) string { return r.file.Stale() }

// Run updates the member list whenever the pool file, DNS or the operator settings change, until ctx is canceled.
func (r *Roster) Run(ctx context.Context) error {
	tick, lookedUp, refused := time.Tick(fileCheckInterval), time.Time{}, ""
	// If the operator settings have changed since Open, start the first round immediately.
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
			changed, lookedUp = r.cfg.Requests.Changed(), time.Time{} // an operator may have added DNS names
		case <-tick:
			if r.file != nil {
				r.file.Look(false)
			}
		}
		if time.Since(lookedUp) >= members.LookUpEvery || r.absent.Load().names > 0 {
			lookedUp = time.Now()
			r.names.LookUp(ctx, r.allLines())
		}
		text := ""
		if err := r.Update(); err != nil {
			text = err.Error()
		}
		if text != "" && text != refused {
			r.cfg.Logger.Error("cannot update the pool's members; keeping the previous list", "err", text)
		}
		refused = text
	}
}
