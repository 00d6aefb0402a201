package poolapi

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
)

// coverageReport is the report of the coverage.
type coverageReport struct {
	mu wait.Mutex // guards the other fields; held while the store is read
	*report[admin.CoveredPublisher]
	updated time.Time
	err     error // of the last update
	// header has the fields of the last successful update, except for the publishers. It is nil before the first one.
	header *admin.Coverage
	// replicated is the value for which the checkpoints were last passed to Config.Replica.
	replicated bool
	// lastReplicas is header.Replicas as of the last update that could read whether all content is assigned.
	lastReplicas int
}

// page returns the report for a client with the given cursor, with a limited number of entries. r.header must not be nil.
func (r *coverageReport) page(cursor string, limit int) admin.Coverage {
	c, delta := *r.header, r.Page(cursor, limit)
	c.Publishers, c.Cursor, c.Since, c.Removed, c.More = delta.Entries, delta.Cursor, delta.Since, delta.Removed, delta.More
	return c
}

// Coverage returns what the indexer stores durably of each publisher. The result is cached, and may be up
// to Config.CoverageAge old.
func (k *Keeper) Coverage(ctx context.Context) (admin.Coverage, error) {
	return k.pollCoverage(ctx, "", unpaged)
}

// CoverageSince implements admin.DeltaReporter.
func (k *Keeper) CoverageSince(ctx context.Context, cursor string) (admin.Coverage, error) {
	return k.pollCoverage(ctx, cursor, pageSize)
}

func (k *Keeper) pollCoverage(ctx context.Context, cursor string, limit int) (admin.Coverage, error) {
	if err := k.assignerMode(); err != nil {
		return admin.Coverage{}, err
	}
	r := &k.covered
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := ctx.Err(); err != nil { // the client has given up during the wait for the lock
		return admin.Coverage{}, err
	}
	if now := time.Now(); now.Sub(r.updated) >= k.cfg.CoverageAge {
		r.updated, r.err = now, k.updateCoverage()
	}
	if r.err != nil {
		return admin.Coverage{}, r.err
	}
	return r.page(cursor, limit), nil
}

// LastCoverage returns the newest successful result of Coverage, or nil. It outlasts damage that makes the roles unreadable, or the
// rows that show whether all content is assigned.
func (k *Keeper) LastCoverage() *admin.Coverage {
	r := &k.covered
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.header == nil {
		return nil
	}
	c := r.page("", unpaged)
	c.Replicas = r.lastReplicas
	return &c
}

// updateCoverage brings k.covered up to date. The caller must hold its lock.
func (k *Keeper) updateCoverage() error {
	frozen := k.cfg.Disk.Frozen()
	held := max(frozen.Held-holdings.CoverageAge, 0) // allow for the age of the cached result
	c := admin.Coverage{ID: k.cfg.Self, AsOf: time.Now().UTC(), HeldSeconds: held.Seconds()}
	// After the indexer reports that it is frozen, frontends assume that it stays frozen for holdings.ReliedOn. Do not
	// report a freeze for maintenance that will end sooner than that.
	c.Frozen = frozen.Frozen && (held > holdings.ReliedOn || frozen.By != admin.FrozenByMaintenance) && k.cfg.Store.Frozen()

	r, replicated := &k.covered, k.cfg.PoolMap.Replicas() > 1
	if r.replicated != replicated {
		r.replicated = replicated
		r.invalidate()
	}
	k.cfg.Store.ChangeLog.Note(k.notice.expire()...)
	changes := r.changes()
	states, ended, err := r.update(changes, k.coverageOf)
	if err != nil {
		return err
	}
	if c.Frozen && !k.cfg.Store.Frozen() {
		return k.updateCoverage() // the freeze has ended in the meantime
	}
	c.Version = k.versionOf(r.sum)
	c.Unwritable = k.cfg.Replica.Unwritable() || k.cfg.Store.Condition().Corrupt != nil
	c.Zone, c.Rules = k.cfg.Zone, k.cfg.Rules()
	c.PoolPolicy = k.cfg.Policy.Pool().Digest()
	c.Incomplete = k.cfg.Damage.Incomplete()
	c.Damaged = k.cfg.Damage.Detail() != ""
	c.Releasing = k.notice.isActive()
	k.cfg.Replica.Reported(states, ended, time.Now())
	var unassigned *admin.Unassigned
	if replicated {
		unassigned = k.cfg.Reconciler.Unassigned(context.Background(), c.Version)
	}
	if replicated && unassigned == nil {
		c.Replicas = k.cfg.Replica.ReliableReplicas()
	}
	if unassigned == nil || !unassigned.Unreadable {
		r.lastReplicas = c.Replicas
	}
	r.header = &c
	return nil
}

// coverageOf returns the entry for one role, or nil if the report omits it.
func (k *Keeper) coverageOf(st store.RoleState) *admin.CoveredPublisher {
	if k.cfg.Liveness.IsGone(st.Publisher) || k.cfg.Liveness.Vote(st) == roleops.ExpiryDue {
		return nil // its content has expired, so no lookup depends on it
	}
	role := apiform.PublisherRole(st, false)
	var err error
	if k.cfg.Member != nil {
		err = k.cfg.Member.Describe(&role)
	}
	return &admin.CoveredPublisher{
		Publisher: role.Publisher, Role: role.Role, Log: role.Log, Mark: role.Mark, Height: role.Height,
		Unsure:      err != nil, // a log that cannot be read promises nothing, so frontends must need the indexer
		Unreachable: k.cfg.Liveness.IsFailing(st.Publisher), Hidden: k.cfg.Liveness.IsInactive(st.Publisher),
		Releasing: k.notice.isNamed(st.Publisher),
	}
}
