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

// An indexer without the roles API lists all providers to tell its marks. So the pool waits
// marksPause times as long as the last answer took before it asks again.
const marksPause = 20

// RefreshFacts is how old facts may become that change all the time: how far
// publishers are, and how much comes of them. Roles are read when they change.
const RefreshFacts = 15 * time.Second

// refreshEach times the number of publishers replaces RefreshFacts if that is less: the facts of
// a few publishers cost next to nothing, and new providers watch their first advertisement there.
const refreshEach = 2 * time.Millisecond

// read asks an indexer for its facts, within one call time-out for all. What old has and is still so
// is not asked for again; old may be nil. The errors say the cause.
func (p *Pool) read(ctx context.Context, ix Client, old *Facts) (*Facts, error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
	defer cancel()
	f, err := p.readFacts(ctx, ix, old)
	if errors.Is(err, admin.ErrNotAllowed) || errors.Is(err, admin.ErrForbidden) {
		err = fmt.Errorf("%w: %w", admin.ErrUnauthorized, err) // it is about no publisher
	}
	return f, WithCause(err)
}

func (p *Pool) readFacts(ctx context.Context, ix Client, old *Facts) (*Facts, error) {
	f := new(Facts)
	began := time.Now()
	node, err := ix.Node(ctx)
	switch {
	case foreign(err):
		return p.readPlain(ctx, ix, old)
	case err != nil:
		return nil, fmt.Errorf("read status: %w", err)
	}
	f.ID, f.Frozen, f.Usage, f.Node = node.ID, node.Frozen, node.Usage, node
	f.HeldUntil = holdEnds(node, old, began)
	if err := f.ID.Validate(); err != nil {
		return nil, fmt.Errorf("read status: indexer tells no identity: %w", err)
	}
	version := ""
	if old != nil && old.ID == f.ID && time.Since(old.read) < min(RefreshFacts, time.Duration(len(old.Roles))*refreshEach) && old.Frozen == f.Frozen {
		version = old.version
	}
	roles, err := ix.Roles(ctx, version)
	switch {
	case foreign(err):
		return p.readPlain(ctx, ix, old)
	case err != nil:
		return nil, fmt.Errorf("read roles: %w", err)
	case roles == nil && version == "":
		return nil, errors.New("read roles: the indexer says they have not changed, but was not asked that")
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

// readPlain asks an indexer without the roles API.
func (p *Pool) readPlain(ctx context.Context, ix Client, old *Facts) (*Facts, error) {
	st, err := ix.Status(ctx)
	if err != nil {
		return nil, fmt.Errorf("read status: %w", err)
	}
	if err := st.ID.Validate(); err != nil {
		return nil, fmt.Errorf("read status: indexer tells no identity: %w", err)
	}
	assigned, err := ix.Assigned(ctx)
	if errors.Is(err, admin.ErrNotAssigner) {
		return nil, &callError{"it takes no publishers from an assigner: set Discovery.UseAssigner in its configuration", err}
	}
	if err != nil {
		return nil, fmt.Errorf("read assignments: %w", err)
	}
	f := PlainFacts(st, assigned)
	if old == nil || old.ID != f.ID || time.Since(old.marked) >= marksPause*old.marksTook {
		p.readMarks(ctx, ix, f)
	} else {
		f.keepMarks(old)
	}
	p.readPreferred(ctx, ix, f)
	return f, nil
}

// keepMarks takes the progress of publishers from facts that are not old.
func (f *Facts) keepMarks(old *Facts) {
	f.marked, f.marksTook = old.marked, old.marksTook
	for n := range f.Roles {
		r := &f.Roles[n]
		if was := old.Role(r.Publisher); was != nil {
			r.Mark, r.Pending, r.LastError, r.Unsure, r.Addr = was.Mark, was.Pending, was.LastError, was.Unsure, was.Addr
		}
	}
}

// readMarks asks an indexer without the roles API for its progress with each publisher. If it
// does not answer, that is not known.
func (p *Pool) readMarks(ctx context.Context, ix Client, f *Facts) {
	began := time.Now()
	infos, err := ix.Providers(ctx)
	f.marked, f.marksTook = began, time.Since(began)
	if err != nil {
		p.cfg.Logger.Debug("providers not read, for which a drain waits", "indexer", f.ID, "err", err)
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
		if info.LastError != "" { // it stopped at its last ad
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

// readPreferred asks what an indexer has content of. It is only a preference:
// without it the plan is as correct.
func (p *Pool) readPreferred(ctx context.Context, ix Client, f *Facts) {
	if f.Frozen {
		return
	}
	preferred, err := ix.Preferred(ctx)
	if err != nil {
		p.cfg.Metrics.preferredFailures.Inc()
		p.cfg.Logger.Debug("preferred publishers not read", "indexer", f.ID, "err", err)
	}
	f.Preferred = slices.Sorted(slices.Values(preferred))
}

// holdEnds is until when a node that was asked at a time is held at least, or when
// its hold ended, as far as that is known. It need not have been unfrozen by then.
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

// foreign tells whether an error says that an indexer does not have the API that the assigner
// asked for, like indexers of the reference implementation.
func foreign(err error) bool {
	return errors.Is(err, admin.ErrNotSupported) || errors.Is(err, admin.ErrNotFound)
}
