package pool

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
)

// checkpointsPauseFactor limits how often an indexer without the roles API is asked for its progress. The request is
// expensive, because it lists all of the indexer's providers. The interval between requests is this factor times the
// duration of the previous request.
const checkpointsPauseFactor = 20

// RefreshFacts is how long the pool allows for a change of a publisher's progress to show in its polls.
const RefreshFacts = 15 * time.Second

// maxAccumulatedRoles is the number of roles above which a complete report is requested. Its size is limited, whereas a faulty indexer
// could add roles with each delta.
const maxAccumulatedRoles = 1 << 18

// factsReader makes the calls that fetch an indexer's Facts. It has no state, and does not use the pool's lock.
type factsReader struct {
	cfg *Config
}

// read fetches an indexer's state, with one call timeout for all requests. It reuses data that is still current from
// the previous poll's result, which may be nil. Errors are wrapped by WithCause.
func (rd *factsReader) read(ctx context.Context, ix Client, old *Facts) (*Facts, error) {
	ctx, cancel := context.WithTimeout(ctx, rd.cfg.CallTimeout)
	defer cancel()
	f, err := rd.readFacts(ctx, ix, old)
	if errors.Is(err, admin.ErrNotAllowed) || errors.Is(err, admin.ErrForbidden) {
		err = fmt.Errorf("%w: %w", admin.ErrUnauthorized, err) // the indexer rejected the assigner's access, not a publisher
	}
	return f, WithCause(err)
}

func (rd *factsReader) readFacts(ctx context.Context, ix Client, old *Facts) (*Facts, error) {
	f := new(Facts)
	began := time.Now()
	node, err := ix.Node(ctx)
	switch {
	case isUnsupported(err):
		return rd.readPlain(ctx, ix, old)
	case err != nil:
		return nil, fmt.Errorf("read status: %w", err)
	}
	f.ID, f.Frozen, f.Usage, f.Node = node.ID, node.Frozen, node.Usage, node
	f.Node.Zone = api.PlainText(node.Zone, maxZone)
	f.HeldUntil = holdEnds(node, old, began)
	if node.AwaySeconds > 0 {
		f.awayUntil = began.Add(time.Duration(min(node.AwaySeconds, admin.MaxHold.Seconds()) * float64(time.Second)))
	}
	if err := f.ID.Validate(); err != nil {
		return nil, fmt.Errorf("read status: the indexer reports no valid peer ID: %w", err)
	}
	if old != nil && old.ID != f.ID {
		old = nil
	}
	err = rd.readRoles(ctx, ix, old, f)
	switch {
	case isUnsupported(err):
		return rd.readPlain(ctx, ix, old)
	case err != nil:
		return nil, fmt.Errorf("read roles: %w", err)
	}
	return f, nil
}

// readRoles sets the roles in f, and what belongs to them. old is the result of the previous poll of the same indexer, or nil.
func (rd *factsReader) readRoles(ctx context.Context, ix Client, old, f *Facts) error {
	roles, err := requestRoles(ctx, ix, old)
	switch {
	case err != nil:
		return err
	case roles.Since == "":
		f.SetRoles(roles.Publishers)
	case old == nil || roles.Since != old.cursor:
		return errors.New("the indexer responded with changes that were not requested")
	default:
		f.roleSet = old.with(roles.Publishers, roles.Removed)
	}
	f.version, f.cursor, f.Unassigned, f.rolesReadAt = roles.Version, roles.Cursor, roles.Unassigned, time.Now()
	f.returned = roles.Returned
	if roles.Since != "" && f.version == old.version && f.Frozen == old.Frozen && !old.preferredStale {
		f.Preferred = old.Preferred
	} else {
		rd.readPreferred(ctx, ix, f)
	}
	return nil
}

// requestRoles asks for the changes since the previous poll if possible.
func requestRoles(ctx context.Context, ix Client, old *Facts) (*admin.Roles, error) {
	deltas, ok := ix.(admin.DeltaReporter)
	if !ok {
		return ix.Roles(ctx, "")
	}
	cursor := ""
	if old != nil && len(old.Roles) <= maxAccumulatedRoles {
		cursor = old.cursor
	}
	roles, err := deltas.RolesSince(ctx, cursor)
	return &roles, err
}

// readPlain fetches the state of an indexer without the roles API.
func (rd *factsReader) readPlain(ctx context.Context, ix Client, old *Facts) (*Facts, error) {
	st, err := ix.Status(ctx)
	if err != nil {
		return nil, fmt.Errorf("read status: %w", err)
	}
	if err := st.ID.Validate(); err != nil {
		return nil, fmt.Errorf("read status: the indexer reports no valid peer ID: %w", err)
	}
	assigned, err := ix.Assigned(ctx)
	if errors.Is(err, admin.ErrNotAssigner) {
		return nil, &callError{"it does not accept assignments: set Discovery.UseAssigner in its configuration", err}
	}
	if err != nil {
		return nil, fmt.Errorf("read assignments: %w", err)
	}
	f := PlainFacts(st, assigned)
	if old == nil || old.ID != f.ID || time.Since(old.checkpointsAt) >= checkpointsPauseFactor*old.checkpointsTook {
		rd.readCheckpoints(ctx, ix, f)
	} else {
		f.keepCheckpoints(old)
	}
	rd.readPreferred(ctx, ix, f)
	return f, nil
}

// keepCheckpoints copies the progress of each publisher from the previous poll's result.
func (f *Facts) keepCheckpoints(old *Facts) {
	f.checkpointsAt, f.checkpointsTook = old.checkpointsAt, old.checkpointsTook
	for _, r := range f.Roles {
		if was := old.Role(r.Publisher); was != nil {
			r.Mark, r.Pending, r.LastError, r.Unsure, r.Addr = was.Mark, was.Pending, was.LastError, was.Unsure, was.Addr
		}
	}
}

// readCheckpoints fetches the progress of each publisher from an indexer without the roles API. If the request fails,
// the progress remains unknown.
func (rd *factsReader) readCheckpoints(ctx context.Context, ix Client, f *Facts) {
	began := time.Now()
	infos, err := ix.Providers(ctx)
	f.checkpointsAt, f.checkpointsTook = began, time.Since(began)
	if err != nil {
		rd.cfg.Logger.Debug("cannot read an indexer's providers; drains wait until the providers can be read", "indexer", f.ID, "err", err)
		return
	}
	for n := range f.Roles {
		f.Roles[n].Unsure = false
	}
	marks := make(map[peer.ID][]string, len(infos)) // for each publisher, the last ad of each of its providers
	for _, info := range infos {
		publisher := info.AddrInfo.ID
		if info.Publisher != nil {
			publisher = info.Publisher.ID
		}
		role := f.Role(publisher)
		if role == nil {
			continue
		}
		if info.Publisher != nil && len(info.Publisher.Addrs) > 0 {
			role.Addr = info.Publisher.Addrs[0].String()
		}
		role.Pending = max(role.Pending, info.Lag)
		if info.LastError != "" { // a fetch failed, so the indexer has not caught up with the publisher
			role.LastError, role.Pending = info.LastError, max(role.Pending, 1)
		}
		if info.LastAdvertisement.Defined() {
			marks[publisher] = append(marks[publisher], info.LastAdvertisement.String())
		}
	}
	for publisher, ads := range marks {
		slices.Sort(ads)
		f.Role(publisher).Mark = strings.Join(ads, " ")
	}
}

// readPreferred fetches the publishers for which the indexer already has content. The planner uses them only as a
// preference, so a failure does not fail the poll.
func (rd *factsReader) readPreferred(ctx context.Context, ix Client, f *Facts) {
	if f.Frozen {
		return
	}
	preferred, err := ix.Preferred(ctx)
	if err != nil {
		f.preferredStale = true
		rd.cfg.Metrics.preferredFailures.Inc()
		rd.cfg.Logger.Debug("cannot read an indexer's preferred publishers", "indexer", f.ID, "err", err)
	}
	f.Preferred = slices.Sorted(slices.Values(preferred))
}

// holdEnds returns the earliest time at which an indexer's maintenance hold can end. A hold is the indexer's promise to
// ingest no new content for a given time. n is the indexer's status, and requestedAt is when it was requested.
//
// If the hold has expired but the indexer is still frozen for maintenance, holdEnds returns its best estimate of when
// the hold ended. If the indexer has no hold, it returns zero.
func holdEnds(n admin.NodeStatus, old *Facts, requestedAt time.Time) (at time.Time) {
	switch {
	case n.Frozen && n.HeldSeconds > 0:
		return requestedAt.Add(time.Duration(min(n.HeldSeconds, admin.MaxHold.Seconds()) * float64(time.Second)))
	case !n.Frozen || n.FrozenBy != admin.FrozenByMaintenance:
		return at
	case old != nil && old.ID == n.ID && old.HeldUntil.Before(requestedAt) && !old.HeldUntil.IsZero():
		return old.HeldUntil
	}
	return requestedAt
}

// isUnsupported reports whether err means that the indexer does not implement the requested API, as with storetheindex.
func isUnsupported(err error) bool {
	return errors.Is(err, admin.ErrNotSupported) || errors.Is(err, admin.ErrNotFound)
}
