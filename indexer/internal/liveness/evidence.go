package liveness

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

// This file decides whether a publisher's silence is its own fault.
//
// A failed attempt adds to publisherEntry.unconfirmed. The indexer then looks for a witness: another publisher at the same kind of
// address that serves its head. If there is one, the unconfirmed time becomes part of the publisher's silence. Otherwise the indexer's own
// network may be down, and the time is discarded. All of a member's own publishers may be gone, so it also tries those of other members.

const (
	// maxWitnesses is the number of publishers that one check asks for each kind of address.
	maxWitnesses = 8
	// maxResolvedWitnesses is the number of names that one check resolves while it looks for witnesses.
	maxResolvedWitnesses = 64
	// checksPerRetry limits the number of checks in one PollConfig.Retry.
	checksPerRetry = 5
)

// evidenceSchedule decides when the next check starts. Tracker.mu guards it.
type evidenceSchedule struct {
	wanted    bool // a publisher has enough unconfirmed silence
	running   bool
	notBefore time.Time
}

// startCheck starts a check of the unconfirmed silence in the background, if one is due.
func (t *Tracker) startCheck(ctx context.Context, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.evidence.wanted || t.evidence.running || now.Before(t.evidence.notBefore) {
		return
	}
	t.evidence = evidenceSchedule{running: true, notBefore: now.Add(t.cfg.Retry / checksPerRetry)}
	unconfirmed := make(map[peer.ID]time.Duration)
	for id := range t.failing.Range {
		if e := t.entries[id.(peer.ID)]; e.unconfirmed > 0 {
			unconfirmed[id.(peer.ID)] = e.unconfirmed
		}
	}
	t.background.Go(func() {
		t.check(ctx, unconfirmed)
		t.mu.Lock()
		t.evidence.running = false
		t.mu.Unlock()
		t.wakeUp()
	})
}

// check confirms or discards the given silence.
func (t *Tracker) check(ctx context.Context, unconfirmed map[peer.ID]time.Duration) {
	for kind, silent := range t.groupByNetwork(ctx, slices.Collect(maps.Keys(unconfirmed))) {
		if len(silent) == 0 {
			continue
		}
		confirmed := t.findWitness(ctx, network(kind))
		if ctx.Err() != nil {
			return
		}
		if confirmed {
			t.missingWitnesses[kind].End()
		} else {
			t.log.Log(ctx, t.missingWitnesses[kind].Fail(slog.LevelWarn),
				"no publisher at this kind of address responds, so their silence does not count toward hiding or removing them",
				"addresses", network(kind))
		}
		t.mu.Lock()
		for _, id := range silent {
			e := t.entries[id]
			if e == nil {
				continue
			}
			checked := min(unconfirmed[id], e.unconfirmed) // the publisher may have responded in the meantime
			e.unconfirmed -= checked
			if confirmed {
				e.st.Silent += checked
				t.changed[id] = true
				t.publish(id, e)
			}
		}
		t.mu.Unlock()
	}
}

// groupByNetwork returns the publishers by the kind of witness that they need. That is a public one unless all addresses are private.
func (t *Tracker) groupByNetwork(ctx context.Context, publishers []peer.ID) (groups [numNetworks][]peer.ID) {
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(maxPolls)
	for _, id := range publishers {
		g.Go(func() error {
			isPublic := func(addr multiaddr.Multiaddr) bool { return networkOf(ctx, t.resolver, addr) == publicNetwork }
			addrs := t.knownAddrs(id)
			kind := privateNetwork
			if len(addrs) == 0 || slices.ContainsFunc(addrs, isPublic) {
				kind = publicNetwork
			}
			mu.Lock()
			defer mu.Unlock()
			groups[kind] = append(groups[kind], id)
			return nil
		})
	}
	_ = g.Wait() // the functions return no errors
	return groups
}

// knownAddrs returns the addresses at which a publisher has been reached, or else those of its last announce. Anyone can forge the latter.
func (t *Tracker) knownAddrs(id peer.ID) []multiaddr.Multiaddr {
	if stored := t.store.PublisherAddrs(id); len(stored) > 0 {
		return httpath.Parse(stored)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[id]; e != nil {
		return httpath.Parse(slices.Concat(e.st.Addrs, e.announcedAddrs))
	}
	return nil
}

// findWitness reports whether a publisher at the given kind of address serves its head.
func (t *Tracker) findWitness(ctx context.Context, kind network) bool {
	asked, resolved := 0, 0
	for _, c := range t.witnessCandidates() {
		addr, err := userinput.Multiaddr(c.addr)
		if err != nil {
			continue
		}
		if _, name := apparentNetwork(addr); name != "" && t.resolver != nil {
			if resolved == maxResolvedWitnesses {
				continue
			}
			resolved++
		}
		if networkOf(ctx, t.resolver, addr) != kind {
			continue
		}
		if _, err := t.fetchHead(ctx, peer.AddrInfo{ID: c.id, Addrs: []multiaddr.Multiaddr{addr}}); err == nil {
			return true
		}
		asked++
		if asked == maxWitnesses || ctx.Err() != nil {
			break
		}
	}
	return false
}

// witness is a publisher and one of its addresses.
type witness struct {
	id   peer.ID
	addr string
}

// witnessCandidates returns the indexer's own publishers that responded to their last attempt, followed by those of the other members.
// Each group is in random order, so that a few dead publishers cannot make every check fail.
func (t *Tracker) witnessCandidates() []witness {
	var responding []peer.ID
	t.mu.Lock()
	for id, e := range t.entries {
		if e.responds() {
			responding = append(responding, id)
		}
	}
	t.mu.Unlock()

	var own, others []witness
	for _, id := range responding {
		if addrs := t.store.PublisherAddrs(id); len(addrs) > 0 && t.allow(id) == nil {
			own = append(own, witness{id, addrs[0]})
		}
	}
	if t.pool != nil {
		for id, addr := range t.pool.PublisherAddrs() {
			if t.allow(id) != nil && t.pool.Fetches(id) {
				others = append(others, witness{id, addr})
			}
		}
	}
	for _, group := range [][]witness{own, others} {
		rand.Shuffle(len(group), func(i, j int) { group[i], group[j] = group[j], group[i] })
	}
	return append(own, others...)
}
