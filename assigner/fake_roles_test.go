package assigner

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// oursIndexer is an in-memory Signpost indexer. It extends fakeIndexer with admin.RoleKeeper, the API with which the assigner changes which
// publishers an indexer ingests and stores. When it accepts an announce for a publisher that it owns, the announced head immediately
// becomes its checkpoint for that publisher. Each advertisement has its own segment, and its height names it at all indexers.
type oursIndexer struct {
	*fakeIndexer

	roles    map[peer.ID]*admin.PublisherRole
	lacks    map[adAt]bool         // the advertisements up to a role's height whose items it does not have
	others   func() []*oursIndexer // returns the pool's other Signpost indexers; may be nil
	secret   string                // admin.NodeStatus.SecretID
	version  int
	poolMap  *admin.PoolMap
	state    *poolstate.Store // stores the operator's intents, such as pins; nil simulates a release without this store
	mapErr   error            // returned by SetPoolMap
	dropOpen bool             // if set, the next Open call has no effect and gets no response
}

type adAt struct {
	publisher peer.ID
	height    uint64
}

var _ pool.Client = (*oursIndexer)(nil)

func newOurs(f *fakeIndexer) *oursIndexer {
	state, _ := poolstate.Open("") // an empty path keeps the store in memory
	return &oursIndexer{fakeIndexer: f, state: state, roles: make(map[peer.ID]*admin.PublisherRole), lacks: make(map[adAt]bool)}
}

func (o *oursIndexer) Node(ctx context.Context) (admin.NodeStatus, error) {
	if err := o.lock(ctx, false); err != nil {
		return admin.NodeStatus{}, err
	}
	defer o.mu.Unlock()
	status := admin.NodeStatus{ID: o.id, Frozen: o.frozen, Usage: 12.5, FreezePercent: 95, SegmentRoom: -1, SecretID: o.secret}
	if o.poolMap != nil {
		status.PoolMapVersion = o.poolMap.Version
	}
	return status, nil
}

func (o *oursIndexer) Roles(ctx context.Context, version string) (*admin.Roles, error) {
	if err := o.lock(ctx, false); err != nil {
		return nil, err
	}
	defer o.mu.Unlock()
	if o.mode == alone {
		return nil, admin.ErrNotAssigner
	}
	now := fmt.Sprint(o.version, o.frozen)
	if now == version {
		return nil, nil
	}
	r := &admin.Roles{Version: now}
	for _, p := range slices.Sorted(maps.Keys(o.roles)) {
		role := *o.roles[p]
		role.Log = o.logOf(p)
		if role.Mark != "" {
			role.Mark = head(role.Mark).String()
		}
		r.Publishers = append(r.Publishers, role)
	}
	return r, nil
}

// step implements the admin calls that take a batch of publishers. It calls the function do for each publisher, and collects the outcomes.
func (o *oursIndexer) step(ctx context.Context, what string, ids []peer.ID, do func(p peer.ID) error) ([]admin.Outcome, error) {
	if err := o.lock(ctx, true); err != nil {
		return nil, err
	}
	defer o.mu.Unlock()
	o.version++
	var out []admin.Outcome
	for _, p := range ids {
		done := admin.Outcome{Publisher: p}
		if err := do(p); err != nil {
			done.Error = err.Error()
		} else {
			o.done(what + " " + string(p))
		}
		out = append(out, done)
	}
	return out, nil
}

// items describes the items of a publisher in the format of roletest.WithSegments. The caller holds mu.
func (o *oursIndexer) items(p peer.ID) string {
	items := []byte(strings.Repeat("+", int(o.roles[p].Height)))
	for i := range items {
		if o.lacks[adAt{p, uint64(i + 1)}] {
			items[i] = '-'
		}
	}
	return string(items)
}

// logOf returns the report about a publisher for which the indexer has a role. The caller holds mu.
func (o *oursIndexer) logOf(p peer.ID) *admin.Log {
	log := roletest.WithSegments(p, o.roles[p].Role, o.items(p)).Log
	if log.Role == segment.Owner {
		log.Duty = placement.Read
	}
	return log
}

// askOthers returns the roles for a publisher at the other indexers that respond and share logs with this one.
func (o *oursIndexer) askOthers(p peer.ID) map[peer.ID]admin.PublisherRole {
	roles := make(map[peer.ID]admin.PublisherRole)
	if o.others == nil {
		return roles
	}
	for _, other := range o.others() {
		other.set(func() {
			if r := other.roles[p]; r != nil && other.mode == up && other.secret == o.secret {
				role := *r
				role.Log = other.logOf(p)
				roles[other.id] = role
			}
		})
	}
	return roles
}

// advance applies the entries up to a height, with or without their items. The caller holds mu.
func (o *oursIndexer) advance(r *admin.PublisherRole, mark string, height uint64, withItems bool) {
	for r.Height < height {
		r.Height++
		r.Mark, o.lacks[adAt{r.Publisher, r.Height}] = mark, !withItems
	}
}

// Open makes the indexer an owner, which immediately gets the log from the others.
func (o *oursIndexer) Open(ctx context.Context, ids []peer.ID) ([]admin.Outcome, error) {
	var isDropped bool
	o.set(func() { isDropped, o.dropOpen = o.dropOpen, false })
	if isDropped {
		<-ctx.Done()
		return nil, fmt.Errorf("%w: %w", admin.ErrUnavailable, ctx.Err())
	}
	known := make(map[peer.ID]map[peer.ID]admin.PublisherRole)
	for _, p := range ids {
		known[p] = o.askOthers(p)
	}
	return o.step(ctx, "open", ids, func(p peer.ID) error {
		if err := o.mayOwn(p); err != nil {
			return err
		}
		if o.roles[p] == nil {
			o.roles[p] = &admin.PublisherRole{Publisher: p}
		}
		o.roles[p].Role, o.roles[p].Since = admin.RoleOwner, time.Now()
		for _, other := range known[p] {
			o.advance(o.roles[p], other.Mark, other.Height, false)
		}
		return nil
	})
}

// SetOrders carries the orders out immediately.
func (o *oursIndexer) SetOrders(ctx context.Context, orders []roleops.Order) error {
	for _, order := range orders {
		others := o.askOthers(order.Publisher)
		if err := o.lock(ctx, true); err != nil {
			return err
		}
		o.version++
		o.copy(order, others)
		o.drop(order, others)
		o.mu.Unlock()
	}
	return nil
}

// copy makes the copies of an order, unless the indexer lags. The caller holds mu.
func (o *oursIndexer) copy(order roleops.Order, others map[peer.ID]admin.PublisherRole) {
	p := order.Publisher
	for _, c := range order.Copies {
		source, responds := others[order.Others[c.Source]]
		if !responds || o.slow[p] {
			continue
		}
		if o.roles[p] == nil {
			o.roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleHolder}
		}
		o.advance(o.roles[p], source.Mark, source.Height, false)
		delete(o.lacks, adAt{p, uint64(c.Segment.Born)})
	}
}

// drop makes those drops of an order that the others approve. The caller holds mu.
func (o *oursIndexer) drop(order roleops.Order, others map[peer.ID]admin.PublisherRole) {
	p, r := order.Publisher, o.roles[order.Publisher]
	if r == nil || !order.Disown && len(order.Drop) == 0 {
		return
	}
	var asked placement.Pool
	for id, other := range others {
		asked.Members = append(asked.Members, placement.Member{ID: id, Reports: map[peer.ID]segment.Report{p: other.Log.Report}})
	}
	withdrawn := o.logOf(p).Report
	if order.Disown && withdrawn.Role == segment.Owner {
		withdrawn.Role = segment.LeavingOwner
	}
	for _, id := range order.Drop {
		h := withdrawn.Segments[id]
		h.IsLeaving = true
		withdrawn.Segments[id] = h
	}
	approval := asked.ApproveWith(order.Quorum, o.id, p, withdrawn)
	for _, id := range approval.Drop {
		o.lacks[adAt{p, uint64(id.Born)}] = true
	}
	if approval.DropLog {
		r.Role = admin.RoleHolder
		o.done("disown " + string(p))
	}
	if r.Role == admin.RoleHolder && !strings.Contains(o.items(p), "+") {
		delete(o.roles, p)
		o.done("drop " + string(p))
	}
}

func (o *oursIndexer) mayOwn(p peer.ID) error {
	switch {
	case o.frozen:
		return admin.ErrFrozen
	case o.refuses[p]:
		return admin.ErrNotAllowed
	}
	return nil
}

func (o *oursIndexer) Release(ctx context.Context, ids []peer.ID) ([]admin.Outcome, error) {
	return o.step(ctx, "release", ids, func(p peer.ID) error {
		if o.refuses[p] {
			return admin.ErrBusy
		}
		delete(o.roles, p)
		return nil
	})
}

func (o *oursIndexer) Sync(ctx context.Context, publisher peer.ID, so admin.SyncOptions) error {
	return o.polled(ctx, publisher, so, o.announced)
}

func (o *oursIndexer) PoolMap(ctx context.Context) (admin.PoolMap, error) {
	if err := o.lock(ctx, false); err != nil {
		return admin.PoolMap{}, err
	}
	defer o.mu.Unlock()
	if o.poolMap == nil {
		return admin.PoolMap{}, admin.ErrNotFound
	}
	return *o.poolMap, nil
}

func (o *oursIndexer) SetPoolMap(ctx context.Context, m admin.PoolMap) error {
	if err := o.lock(ctx, false); err != nil {
		return err
	}
	defer o.mu.Unlock()
	if o.mapErr != nil {
		return o.mapErr
	}
	if o.poolMap == nil || o.poolMap.Version < m.Version {
		o.poolMap = &m
	}
	return nil
}

func (o *oursIndexer) PollState(ctx context.Context, p poolstate.Poll) (poolstate.Copy, error) {
	if err := o.lock(ctx, false); err != nil {
		return poolstate.Copy{}, err
	}
	defer o.mu.Unlock()
	if o.state == nil {
		return poolstate.Copy{}, admin.ErrNotFound
	}
	return o.state.PollState(ctx, p)
}

func (o *oursIndexer) UpdateState(ctx context.Context, u poolstate.Update) error {
	if err := o.lock(ctx, false); err != nil {
		return err
	}
	defer o.mu.Unlock()
	return o.state.UpdateState(ctx, u)
}

// announced implements the announce endpoint. It accepts an announce if the indexer owns the publisher or stores part of its chain.
func (o *oursIndexer) announced(ctx context.Context, a message.Announce) error {
	if err := o.lock(ctx, false); err != nil {
		return err
	}
	defer o.mu.Unlock()
	r := o.roles[a.Publisher.ID]
	if r == nil {
		return message.ErrNotAllowed
	}
	o.heads[a.Publisher.ID] = a.Head
	o.version++
	switch mark := headWord(a.Head); {
	case r.Role != admin.RoleOwner:
		o.advance(r, mark, heightOf(mark, r), false)
	case o.frozen:
	case o.slow[a.Publisher.ID]:
		r.Pending = 1
	default:
		o.advance(r, mark, heightOf(mark, r), true)
	}
	o.signal()
	return nil
}

// heightOf returns the height of an announced advertisement. One that is not a number follows the indexer's checkpoint.
func heightOf(mark string, r *admin.PublisherRole) uint64 {
	if height, err := strconv.ParseUint(mark, 10, 8); err == nil {
		return height
	}
	return r.Height + 1
}

// change applies a command from a data-driven test, such as "freeze", to the indexer. It reports whether it handled the command.
func (o *oursIndexer) change(what string, publishers []peer.ID) bool {
	o.version++
	switch what {
	case "freeze":
		o.frozen = true
	case "thaw":
		o.frozen = false
	case "drop-open":
		o.dropOpen = true
	case "applies":
		for _, p := range publishers {
			if r := o.roles[p]; r.Pending > 0 {
				mark := headWord(o.heads[p])
				o.advance(r, mark, heightOf(mark, r), true)
				r.Pending = 0
			}
			delete(o.slow, p)
		}
	case "owned":
		for _, p := range publishers {
			o.roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleOwner, Mark: "0", Height: 1}
		}
	case "unfetched":
		for _, p := range publishers {
			o.roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleOwner, NeverFetched: true, LastError: "no route to it"}
		}
	case "unassign":
		for _, p := range publishers {
			delete(o.roles, p)
		}
	case "publishes": // each argument is "publisher:multihashes per second"
		for _, w := range publishers {
			p, load, _ := strings.Cut(string(w), ":")
			o.roles[peer.ID(p)].MultihashesPerSecond, _ = strconv.ParseFloat(load, 64)
			o.roles[peer.ID(p)].RateWeight = 1
		}
	default:
		return false
	}
	return true
}

// String shows roles as "publisher=own[items]@head"; see oursIndexer.items.
func (o *oursIndexer) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	words := []string{string(o.id)}
	if o.frozen {
		words = append(words, "(frozen)")
	}
	for _, p := range slices.Sorted(maps.Keys(o.roles)) {
		r := o.roles[p]
		w := string(p) + "=" + map[admin.Role]string{admin.RoleOwner: "own", admin.RoleHolder: "hold"}[r.Role]
		w += "[" + o.items(p) + "]"
		if head, ok := o.heads[p]; ok {
			w += "@" + headWord(head)
		}
		words = append(words, w)
	}
	return strings.Join(words, " ")
}
