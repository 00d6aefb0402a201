package pool

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// checkpointsPause limits how often a plain indexer is asked for its checkpoints, which requires listing all of its
// providers. The interval is checkpointsPause times the duration of the previous request.
const checkpointsPause = 20

// RefreshFacts is the maximum age of facts that change continuously: the progress and load of publishers. A change of
// roles is read by the next poll.
const RefreshFacts = 15 * time.Second

// refreshEach, multiplied by the number of publishers, replaces RefreshFacts if the product is smaller. Reading a few
// publishers is cheap, and new providers use these facts to watch their first advertisement.
const refreshEach = 2 * time.Millisecond

// read fetches an indexer's facts, with one call timeout for all requests. It reuses the parts of old that are still
// current; old may be nil. Errors are wrapped by WithCause.
func (p *Pool) read(ctx context.Context, ix Client, old *Facts) (*Facts, error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
	defer cancel()
	f, err := p.readFacts(ctx, ix, old)
	if errors.Is(err, admin.ErrNotAllowed) || errors.Is(err, admin.ErrForbidden) {
		err = fmt.Errorf("%w: %w", admin.ErrUnauthorized, err) // the assigner was rejected, not a publisher
	}
	return f, WithCause(err)
}

func (p *Pool) readFacts(ctx context.Context, ix Client, old *Facts) (*Facts, error) {
	f := new(Facts)
	began := time.Now()
	node, err := ix.Node(ctx)
	switch {
	case isUnsupported(err):
		return p.readPlain(ctx, ix, old)
	case err != nil:
		return nil, fmt.Errorf("read status: %w", err)
	}
	f.ID, f.Frozen, f.Usage, f.Node = node.ID, node.Frozen, node.Usage, node
	f.HeldUntil = holdEnds(node, old, began)
	if err := f.ID.Validate(); err != nil {
		return nil, fmt.Errorf("read status: the indexer reports no valid peer ID: %w", err)
	}
	version := ""
	if old != nil && old.ID == f.ID && time.Since(old.read) < min(RefreshFacts, time.Duration(len(old.Roles))*refreshEach) &&
		old.Frozen == f.Frozen {
		version = old.version
	}
	roles, err := ix.Roles(ctx, version)
	switch {
	case isUnsupported(err):
		return p.readPlain(ctx, ix, old)
	case err != nil:
		return nil, fmt.Errorf("read roles: %w", err)
	case roles == nil && version == "":
		return nil, errors.New("read roles: the indexer responded \"not modified\" to an unconditional request")
	case roles == nil:
		f.version, f.Roles, f.index, f.Preferred, f.read = old.version, old.Roles, old.index, old.Preferred, old.read
		f.Unassigned = old.Unassigned
		return f, nil
	}
	f.version, f.read = roles.Version, time.Now()
	f.SetRoles(roles.Publishers)
	f.Unassigned = roles.Unassigned
	p.readPreferred(ctx, ix, f)
	return f, nil
}

// readPlain fetches the facts of an indexer without the roles API.
func (p *Pool) readPlain(ctx context.Context, ix Client, old *Facts) (*Facts, error) {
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
	if old == nil || old.ID != f.ID || time.Since(old.checkpointsAt) >= checkpointsPause*old.checkpointsTook {
		p.readCheckpoints(ctx, ix, f)
	} else {
		f.keepCheckpoints(old)
	}
	p.readPreferred(ctx, ix, f)
	return f, nil
}

// keepCheckpoints copies the progress of each publisher from old.
func (f *Facts) keepCheckpoints(old *Facts) {
	f.checkpointsAt, f.checkpointsTook = old.checkpointsAt, old.checkpointsTook
	for n := range f.Roles {
		r := &f.Roles[n]
		if was := old.Role(r.Publisher); was != nil {
			r.Mark, r.Pending, r.LastError, r.Unsure, r.Addr = was.Mark, was.Pending, was.LastError, was.Unsure, was.Addr
		}
	}
}

// readCheckpoints fetches a plain indexer's progress for each publisher. If the request fails, the progress remains unknown.
func (p *Pool) readCheckpoints(ctx context.Context, ix Client, f *Facts) {
	began := time.Now()
	infos, err := ix.Providers(ctx)
	f.checkpointsAt, f.checkpointsTook = began, time.Since(began)
	if err != nil {
		p.cfg.Logger.Debug("cannot read an indexer's providers; drains wait for them", "indexer", f.ID, "err", err)
		return
	}
	for n := range f.Roles {
		f.Roles[n].Unsure = false
	}
	marks := make(map[peer.ID][]string, len(infos)) // one for each provider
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
		if info.LastError != "" { // ingest has stopped at its last ad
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
func (p *Pool) readPreferred(ctx context.Context, ix Client, f *Facts) {
	if f.Frozen {
		return
	}
	preferred, err := ix.Preferred(ctx)
	if err != nil {
		p.cfg.Metrics.preferredFailures.Inc()
		p.cfg.Logger.Debug("cannot read an indexer's preferred publishers", "indexer", f.ID, "err", err)
	}
	f.Preferred = slices.Sorted(slices.Values(preferred))
}

// holdEnds returns the earliest end of an indexer's maintenance hold, given the status requested at the time asked. If
// the hold has expired but the indexer is still frozen for maintenance, it returns the best estimate of when the hold
// ended. Otherwise it returns zero.
func holdEnds(n admin.NodeStatus, old *Facts, asked time.Time) (at time.Time) {
	switch {
	case n.Frozen && n.HeldSeconds > 0:
		return asked.Add(time.Duration(min(n.HeldSeconds, admin.MaxHold.Seconds()) * float64(time.Second)))
	case !n.Frozen || n.FrozenBy != admin.FrozenByMaintenance:
		return at
	case old != nil && old.ID == n.ID && old.HeldUntil.Before(asked) && !old.HeldUntil.IsZero():
		return old.HeldUntil
	}
	return asked
}

// isUnsupported reports whether err means that the indexer does not implement the requested API, as with storetheindex.
func isUnsupported(err error) bool {
	return errors.Is(err, admin.ErrNotSupported) || errors.Is(err, admin.ErrNotFound)
}
