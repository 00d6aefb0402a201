package replication

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// A census is repeated while the assigner orders it. The pause grows from minCensusPause to maxCensusPause until the order changes.
const (
	minCensusPause = 2 * time.Second
	maxCensusPause = 5 * time.Minute
)

// consulter compares the logs that this member reads with what the other members have.
type consulter struct {
	m        *Member
	censuses map[peer.ID]*census
}

// census is the state of the work on one order.
type census struct {
	order     roleops.Order
	rounds    int
	notBefore time.Time
	// adopted has what each member had of each segment when its items were last adopted.
	adopted map[memberSegment]segment.Holding
	// replaced is when the reader started to store the items of the members in lost again. It is zero if it has not.
	lost       []roleops.LostMember
	replaced   time.Time
	superseded segment.Lengths // see admin.Log.Superseded
}

type memberSegment struct {
	member peer.ID
	id     segment.ID
}

func (c *consulter) run(ctx context.Context) {
	c.censuses = make(map[peer.ID]*census)
	for wait.Or(ctx, time.Second, c.m.consultSoon) {
		c.adoptForNewOwners(ctx)
		due := c.update(c.m.currentOrders())
		wanted := make(map[peer.ID][]peer.ID)
		for _, cs := range due {
			for _, member := range cs.order.Others {
				wanted[member] = append(wanted[member], cs.order.Publisher)
			}
		}
		pool := c.m.survey(ctx, wanted)
		for _, cs := range due {
			cs.rounds++
			cs.notBefore = time.Now().Add(wait.Backoff(cs.rounds, minCensusPause, maxCensusPause))
			if err := c.consult(ctx, pool, cs); err != nil {
				c.m.cfg.Log.Debug("cannot compare a log with the other members; will retry", "publisher", cs.order.Publisher, "err", err)
			}
		}
		for _, cs := range c.censuses {
			c.m.noteReplacement(cs)
		}
	}
}

// update takes the current orders, and returns the censuses that are due.
func (c *consulter) update(orders map[peer.ID]roleops.Order) (due []*census) {
	for publisher := range c.censuses {
		if orders != nil && orders[publisher].Census == nil {
			delete(c.censuses, publisher)
			c.m.setReplacement(publisher, replacement{})
		}
	}
	for publisher, order := range orders {
		if order.Census == nil {
			continue
		}
		cs := c.censuses[publisher]
		if cs == nil {
			cs = &census{adopted: make(map[memberSegment]segment.Holding)}
			c.censuses[publisher] = cs
		}
		if !reflect.DeepEqual(cs.order.Census, order.Census) || !slices.Equal(cs.order.Others, order.Others) {
			cs.rounds = 0
			if soon := time.Now().Add(minCensusPause); soon.Before(cs.notBefore) {
				cs.notBefore = soon
			}
		}
		if !reflect.DeepEqual(cs.lost, order.Census.Lost) {
			cs.lost, cs.replaced = order.Census.Lost, time.Time{}
			c.m.setReplacement(publisher, replacement{})
		}
		cs.order = order
		if c.m.Duty(publisher) == placement.Read && !time.Now().Before(cs.notBefore) {
			due = append(due, cs)
		}
	}
	return due
}

// consult adopts the items that the log does not know, replaces those that no member has, and kills the duplicates.
func (c *consulter) consult(ctx context.Context, pool *placement.Pool, cs *census) error {
	m, publisher := c.m, cs.order.Publisher
	reader := m.cfg.Store.Reader
	found, err := c.adopt(ctx, pool, publisher, cs.adopted)
	if err != nil || len(found.Ahead) > 0 {
		cs.rounds = 0
		return err
	}
	for id, n := range cs.order.Census.Available {
		found.Available[id] = max(found.Available[id], n)
	}
	before := reader.Work(publisher)
	err = errors.Join(reader.Replace(ctx, publisher, found.Available), reader.KillDuplicates(ctx, publisher, cs.order.Census.Replicated))
	m.cfg.Store.SyncShortly()
	isFirst := err == nil && len(cs.lost) > 0 && cs.replaced.IsZero()
	if isFirst {
		cs.replaced = time.Now()
	}
	if err == nil && len(cs.lost) > 0 {
		cs.superseded, err = reader.Superseded(ctx, publisher, found.Available)
	}
	if isFirst || reader.Work(publisher) != before {
		m.ingester.DutyChanged(publisher)
	}
	return err
}

// adopt adopts the items of the members that diverge from the log, unless they are the same as at the last time. The reports in pool must
// not include this member's.
func (c *consulter) adopt(
	ctx context.Context, others *placement.Pool, publisher peer.ID, adopted map[memberSegment]segment.Holding,
) (placement.Census, error) {
	m := c.m
	if err := m.cfg.Store.Sync(); err != nil { // the own report must be newer than the others
		return placement.Census{}, err
	}
	own, err := m.logs.Report(publisher)
	if err != nil {
		return placement.Census{}, err
	}
	self := placement.Member{ID: m.cfg.Self, Reports: map[peer.ID]segment.Report{publisher: own}}
	pool := placement.Pool{Members: append(slices.Clip(others.Members), self)}
	found := pool.CensusWith(placement.Quorum{Members: 1}, publisher, own)
	for _, member := range pool.Members {
		if !slices.Contains(found.Divergent, member.ID) {
			continue
		}
		var source store.CopySource = m.cfg.Store.Copies
		if member.ID != m.cfg.Self {
			source = remoteSource{m: m, url: m.routeTo(member.ID)}
		}
		segments := member.Reports[publisher].Segments
		for _, id := range slices.SortedFunc(maps.Keys(segments), segment.ID.Compare) {
			key, state := memberSegment{member.ID, id}, segment.Holding{Have: segments[id].Have, Items: segments[id].Items}
			if state == adopted[key] || id == own.Open {
				continue
			}
			if err := m.adoptSegment(ctx, source, store.CopySegment{Publisher: publisher, ID: id}); err != nil {
				return found, err
			}
			adopted[key] = state
		}
	}
	return found, nil
}

func (m *Member) adoptSegment(ctx context.Context, source store.CopySource, s store.CopySegment) error {
	for after := uint32(0); ; {
		page, err := source.Items(ctx, s, after)
		if err != nil || page.Through <= after {
			return err
		}
		if page.Segment != s.ID {
			return store.ErrInvalid
		}
		if err := m.cfg.Store.Reader.Adopt(ctx, s.Publisher, &page); err != nil {
			return err
		}
		after = page.Through
	}
}

// adoptForNewOwners adopts the members' items into the logs that no other owner has supplied. Their readers would otherwise fetch
// everything again.
func (c *consulter) adoptForNewOwners(ctx context.Context) {
	m := c.m
	var publishers []peer.ID
	m.mu.Lock()
	for publisher := range m.unadopted {
		if chain := m.chains[publisher]; chain == nil || !chain.awaitsAdoption {
			delete(m.unadopted, publisher)
		} else if !m.isCatchingUp(publisher) {
			publishers = append(publishers, publisher)
		}
	}
	m.mu.Unlock()

	wanted := make(map[peer.ID][]peer.ID)
	for _, publisher := range publishers {
		for _, member := range m.mayKeep(publisher) {
			wanted[member] = append(wanted[member], publisher)
		}
	}
	pool := m.survey(ctx, wanted)
	for _, publisher := range publishers {
		// After a failure, the reader only stores some items a second time. A later census finds them.
		if _, err := c.adopt(ctx, pool, publisher, make(map[memberSegment]segment.Holding)); err != nil {
			m.cfg.Log.Debug("cannot adopt the items of the other members", "publisher", publisher, "err", err)
		}
		m.mu.Lock()
		if chain := m.chains[publisher]; chain != nil {
			chain.awaitsAdoption = false
		}
		m.reconsider(publisher)
		m.mu.Unlock()
	}
}

// isCatchingUp reports whether another owner may have entries of a publisher for this member. The caller must hold mu.
func (m *Member) isCatchingUp(publisher peer.ID) bool {
	for _, l := range m.links {
		if log := l.logs[publisher]; !l.isKnown || log != nil && !log.isCurrent {
			return true
		}
	}
	return false
}
