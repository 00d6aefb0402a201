package assigner

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// oursIndexer is an in-memory Signpost indexer. It extends fakeIndexer with admin.RoleKeeper, the API with which the assigner changes which
// publishers an indexer ingests and stores. When it accepts an announce for a publisher that it owns, the announced head immediately
// becomes its checkpoint for that publisher.
type oursIndexer struct {
	*fakeIndexer

	roles    map[peer.ID]*admin.PublisherRole
	frozenAt map[peer.ID]string // each publisher's checkpoint at the time of the freeze
	version  int
	poolMap  *admin.PoolMap
	state    *poolstate.Store // stores the operator's intents, such as pins; nil simulates a release without this store
	mapErr   error            // returned by SetPoolMap
	dropTake bool             // if set, the next TakeOver call has no effect and gets no response
}

var _ pool.Client = (*oursIndexer)(nil)

func newOurs(f *fakeIndexer) *oursIndexer {
	state, _ := poolstate.Open("") // an empty path keeps the store in memory
	return &oursIndexer{fakeIndexer: f, state: state, roles: make(map[peer.ID]*admin.PublisherRole), frozenAt: make(map[peer.ID]string)}
}

func (o *oursIndexer) Node(ctx context.Context) (admin.NodeStatus, error) {
	if err := o.lock(ctx, false); err != nil {
		return admin.NodeStatus{}, err
	}
	defer o.mu.Unlock()
	status := admin.NodeStatus{ID: o.id, Frozen: o.frozen, Usage: 12.5, FreezePercent: 95}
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
		role.Ranges = slices.Clone(role.Ranges)
		if role.Mark != "" {
			role.Mark = head(role.Mark).String()
		}
		if n := len(role.Ranges); o.frozen && n > 0 && role.Ranges[n-1].To == "" {
			if role.Ranges[n-1].To = o.frozenAt[p]; o.frozenAt[p] == "" {
				role.Ranges = role.Ranges[:n-1]
			}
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

func (o *oursIndexer) Open(ctx context.Context, ids []peer.ID) ([]admin.Outcome, error) {
	return o.step(ctx, "open", ids, func(p peer.ID) error {
		if err := o.mayOwn(p); err != nil {
			return err
		}
		r := o.roles[p]
		if r == nil {
			r = &admin.PublisherRole{Publisher: p, Ranges: []admin.Range{{}}}
			o.roles[p] = r
		}
		switch n := len(r.Ranges); {
		case n == 0:
			r.Ranges = []admin.Range{{}}
		case r.Ranges[n-1].To != "":
			r.Ranges = append(r.Ranges, admin.Range{From: r.Ranges[n-1].To})
		}
		r.Role = admin.RoleOwner
		return nil
	})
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

func (o *oursIndexer) Close(ctx context.Context, ids []peer.ID) ([]admin.Offer, error) {
	var offers []admin.Offer
	_, err := o.step(ctx, "close", ids, func(p peer.ID) error {
		r := o.roles[p]
		if r == nil {
			offers = append(offers, admin.Offer{Publisher: p, Error: "not owned or held here"})
			return admin.ErrNotFound
		}
		n := len(r.Ranges)
		if r.Role == admin.RoleOwner {
			mark := r.Mark
			if o.frozen {
				mark = o.frozenAt[p]
			}
			if r.Ranges[n-1].To = mark; mark == r.Ranges[n-1].From {
				r.Ranges = r.Ranges[:n-1]
			}
			r.Role = admin.RoleHolder
		}
		offer := admin.Offer{Publisher: p, Height: r.Height}
		if n = len(r.Ranges); n > 0 {
			offer.Mark = r.Ranges[n-1].To
		}
		offers = append(offers, offer)
		return nil
	})
	return offers, err
}

func (o *oursIndexer) TakeOver(ctx context.Context, t admin.TakeOver) ([]admin.Outcome, error) {
	o.mu.Lock()
	if o.dropTake {
		o.dropTake = false
		o.mu.Unlock()
		<-ctx.Done()
		return nil, fmt.Errorf("%w: %w", admin.ErrUnavailable, ctx.Err())
	}
	o.mu.Unlock()
	by := make(map[peer.ID]admin.Offer)
	var ids []peer.ID
	for _, offer := range t.Offers {
		by[offer.Publisher] = offer
		ids = append(ids, offer.Publisher)
	}
	return o.step(ctx, "take over from "+string(t.From), ids, func(p peer.ID) error {
		if err := o.mayOwn(p); err != nil {
			return err
		}
		r := o.roles[p]
		if r == nil {
			r = &admin.PublisherRole{Publisher: p}
			o.roles[p] = r
		}
		r.Role, r.Continued, r.Mark, r.Height = admin.RoleOwner, t.From, by[p].Mark, by[p].Height
		r.Ranges = append(r.Ranges, admin.Range{From: by[p].Mark})
		return nil
	})
}

// Handoff takes over a publisher from a frozen indexer that does not implement admin.RoleKeeper, such as storetheindex.
func (o *oursIndexer) Handoff(ctx context.Context, publisher peer.ID, h admin.Handoff) error {
	var mark string
	frozen := o.fakes(h.FrozenURL)
	frozen.set(func() { mark = headWord(frozen.heads[publisher]) })
	_, err := o.step(ctx, "handoff from "+string(h.FrozenID), []peer.ID{publisher}, func(p peer.ID) error {
		o.roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleOwner, Continued: h.FrozenID, Mark: mark, Height: 1, Ranges: []admin.Range{{From: mark}}}
		return nil
	})
	return err
}

func (o *oursIndexer) Backfill(ctx context.Context, ids []peer.ID) ([]admin.Outcome, error) {
	return o.step(ctx, "backfill", ids, func(p peer.ID) error {
		if o.roles[p] == nil {
			return admin.ErrNotFound
		}
		o.roles[p].Filling = true
		return nil
	})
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
	switch {
	case o.frozen || r.Role != admin.RoleOwner:
	case o.slow[a.Publisher.ID]:
		r.Pending++
	default:
		r.Mark = headWord(a.Head)
		r.Height++
	}
	o.signal()
	return nil
}

// change applies a command from a data-driven test, such as "freeze", to the indexer. It reports whether it handled the command.
func (o *oursIndexer) change(what string, publishers []peer.ID) bool {
	o.version++
	switch what {
	case "freeze":
		for p, r := range o.roles {
			o.frozenAt[p] = r.Mark
		}
		o.frozen = true
	case "thaw":
		o.frozen = false
		clear(o.frozenAt)
	case "drop-takeover":
		o.dropTake = true
	case "filled":
		for _, p := range publishers {
			r := o.roles[p]
			r.Filling, r.Ranges = false, []admin.Range{{To: r.Ranges[len(r.Ranges)-1].To}}
		}
	case "applies":
		for _, p := range publishers {
			r := o.roles[p]
			r.Mark, r.Height, r.Pending = headWord(o.heads[p]), r.Height+uint64(r.Pending), 0
			delete(o.slow, p)
		}
	case "owned":
		for _, p := range publishers {
			o.roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: "0", Height: 1}
		}
	case "unfetched":
		for _, p := range publishers {
			o.roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleOwner, Ranges: []admin.Range{{}}, NeverFetched: true, LastError: "no route to it"}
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

// String shows roles as "publisher=own[from..to][from..to]@head".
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
		for _, g := range r.Ranges {
			w += "[" + g.From + ".." + g.To + "]"
		}
		if r.Filling {
			w += "filling"
		}
		if head, ok := o.heads[p]; ok {
			w += "@" + headWord(head)
		}
		words = append(words, w)
	}
	return strings.Join(words, " ")
}
