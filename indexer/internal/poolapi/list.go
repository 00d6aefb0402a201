package poolapi

import (
	"cmp"
	"context"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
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
func (k *Keeper) returned() (offers []admin.Offer) {
	for _, a := range k.cfg.Liveness.Returned() {
		offers = append(offers, admin.Offer{Publisher: a.Publisher.ID, Addrs: text.All(a.Publisher.Addrs), Mark: apiform.CID(a.Head)})
	}
	return offers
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
	compared := k.cfg.Repairer.Compared()
	_, _, err := k.roles.update(changes, func(st store.RoleState) *admin.PublisherRole {
		role := k.roleOf(st)
		role.Compared = compared[st.Publisher]
		return &role
	})
	return err
}

// roleOf sets all fields of a role except Compared.
func (k *Keeper) roleOf(st store.RoleState) admin.PublisherRole {
	role := k.cfg.Reader.Role(st)
	role.Expiry, role.Following = k.cfg.Liveness.Vote(st), st.Following
	role.MultihashesPerSecond, role.RateWeight = k.cfg.Rates.Rate(st.Publisher)
	role.IndexSeconds = max(k.cfg.Lag.Of(st.Publisher).Seconds(), k.cfg.Ingester.IndexSeconds(st.Publisher))
	if role.Mark == "" && role.Pending == 0 && role.Gaps == 0 {
		k.addUnfetched(&role)
	}
	if k.cfg.Member == nil && k.cfg.Store.Reader != nil {
		k.addUnsharedLog(&role)
	}
	if role.Log != nil {
		return role
	}
	role.Layout = k.dividedLayout(st, role.Layout)
	if top, bytes := k.cfg.Copier.Unfilled(st.Publisher); bytes > 0 {
		role.UnfilledTo, role.UnfilledBytes = apiform.CID(top), bytes
	}
	if tops := k.cfg.Copier.Unobtainable(st.Publisher); len(tops) > 0 {
		role.Layout = cmp.Or(role.Layout, new(admin.Layout))
		role.Layout.Unobtainable = tops
	}
	merges := k.cfg.Copier.MergeStatus(st.Publisher)
	role.Stranded = merges.Stranded
	if role.Layout != nil {
		role.Layout.Merged = merges.Exhausted
	}
	if k.cfg.Repairer != nil {
		role.GivenUp = k.cfg.Store.Rejections.Digest(st.Publisher)
		// Retried also depends on the time. The publisher is then lagging, and so is noted at each measurement of the lag.
		role.Retried = k.cfg.Repairer.Retried(st)
		role.ExtraAds, role.HasExtraAds = k.cfg.Repairer.ExtraAds(st.Assignment)
	}
	return role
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
