package poolapi

import (
	"cmp"
	"context"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// roleList is the report of the roles.
type roleList struct {
	mu wait.Mutex // guards the other fields; held while the store is read
	*report[admin.PublisherRole]
	damaged bool // the store had lost postings at the last update
}

// Roles implements admin.RoleKeeper.
func (k *Keeper) Roles(ctx context.Context, version string) (*admin.Roles, error) {
	return k.pollRoles(ctx, version, "", unpaged)
}

// RolesSince implements admin.DeltaReporter.
func (k *Keeper) RolesSince(ctx context.Context, cursor string) (admin.Roles, error) {
	roles, err := k.pollRoles(ctx, "", cursor, pageSize)
	if err != nil {
		return admin.Roles{}, err
	}
	return *roles, nil
}

// pollRoles returns a limited number of changes since the cursor, or nil if knownVersion is current.
func (k *Keeper) pollRoles(ctx context.Context, knownVersion, cursor string, limit int) (*admin.Roles, error) {
	if err := k.assignerMode(); err != nil {
		return nil, err
	}
	k.roles.mu.Lock()
	defer k.roles.mu.Unlock()
	if err := ctx.Err(); err != nil { // the client has given up during the wait for the lock
		return nil, err
	}
	if err := k.updateRoles(); err != nil {
		return nil, err
	}
	version := k.versionOf(k.roles.sum)
	if version == knownVersion {
		k.cfg.Replica.Polled()
		return nil, nil
	}
	delta := k.roles.Page(cursor, limit)
	if !delta.More { // an assigner uses a report only when it has all pages
		k.cfg.Replica.Polled()
	}
	return &admin.Roles{
		Version: version, Unassigned: k.cfg.Reconciler.Unassigned(ctx, version), Returned: k.returned(),
		Publishers: delta.Entries, Cursor: delta.Cursor, Since: delta.Since, Removed: delta.Removed, More: delta.More,
	}, nil
}

// returned returns the value of admin.Roles.Returned.
func (k *Keeper) returned() (returned []admin.ReturnedPublisher) {
	for _, a := range k.cfg.Liveness.Returned() {
		returned = append(returned,
			admin.ReturnedPublisher{Publisher: a.Publisher.ID, Addrs: text.All(a.Publisher.Addrs), Head: apiform.CID(a.Head)})
	}
	return returned
}

// updateRoles brings k.roles up to date. The caller must hold its lock.
func (k *Keeper) updateRoles() error {
	if damaged := k.cfg.Store.Condition().LostShare > 0; damaged != k.roles.damaged {
		k.roles.damaged = damaged
		k.roles.invalidate()
	}
	_, _ = k.cfg.Reader.ProvidersByPublisher() // notes the publishers whose providers have changed; roles report an error
	changes := k.roles.changes()
	changes.Publishers = k.cfg.Reader.WithDependents(changes.Publishers)
	_, _, err := k.roles.update(changes, k.roleOf)
	return err
}

// roleOf returns the entry for one role.
func (k *Keeper) roleOf(st store.RoleState) *admin.PublisherRole {
	role := k.cfg.Reader.Role(st)
	role.Expiry = k.cfg.Liveness.Vote(st)
	role.MultihashesPerSecond, role.RateWeight = k.cfg.Rates.Rate(st.Publisher)
	role.IndexSeconds = max(k.cfg.Lag.Of(st.Publisher).Seconds(), k.cfg.Ingester.IndexSeconds(st.Publisher))
	if role.Mark == "" && role.Pending == 0 && role.Gaps == 0 {
		k.addUnfetched(&role)
	}
	if k.cfg.Member == nil {
		k.addUnsharedLog(&role)
	}
	return &role
}

// addUnsharedLog adds the report of a member that has no index secret. No other member has its names, so none can stand in for it.
func (k *Keeper) addUnsharedLog(role *admin.PublisherRole) {
	report, err := k.cfg.Store.Reader.Logs.Report(role.Publisher)
	report.Role = segment.Owner // even if nothing has been read yet
	role.Log = &admin.Log{Report: report, Duty: placement.Read}
	role.Unsure = err != nil
}

// addUnfetched sets role.LastError if the indexer has never had an address at which to try the publisher.
func (k *Keeper) addUnfetched(role *admin.PublisherRole) {
	if len(k.cfg.Store.PublisherAddrs(role.Publisher)) > 0 {
		return
	}
	if _, known := k.cfg.Ingester.Status(role.Publisher); !known {
		role.LastError = cmp.Or(role.LastError, "no address is known for the publisher: it must send an announce")
	}
}
