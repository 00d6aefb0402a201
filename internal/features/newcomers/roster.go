// Package newcomers decides which new publishers are tried first, and which are refused or forgotten when there are too many. The
// assigner and the indexer both use it.
//
// # Goals
//
// A newcomer is a publisher that has been announced, but has never worked. Announces are unsigned and keys are free, so one party can
// create any number of newcomers. Such a crowd must cost little, must not delay a publisher that works, and must soon be forgotten. As
// long as there is room, a newcomer that fails is kept, because it may only be down briefly.
//
// # Design
//
// The party behind a newcomer is the host that it announces. The sender's address would not work, because it is often that of a
// balancer. A host is judged by what its newcomers have done since the last of them worked, so a provider with hundreds of real
// publishers on one host loses nothing.
//
//  1. The hosts with the fewest trials go first, then those with the fewest newcomers, and then the newest announce ([Rank]). If a
//     container makes a new key at each start, only the newest key can work.
//  2. The roster is crowded while it has more than [Room] newcomers. It then accepts only one newcomer per [RetryAfter] from each host
//     that has sent many and is failing ([Roster.Refuses]), and keeps them for only a minute ([Roster.Surplus]).
//  3. If the caller's table is full, the host with the most newcomers loses one ([Roster.Victim]).
package newcomers

import (
	"container/list"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// Roster tracks the newcomers by host. The zero value is ready for use. It is safe for concurrent use.
type Roster struct {
	mu      sync.Mutex
	members map[peer.ID]*member
	hosts   map[string]*host
	seq     uint64 // number of announces so far
	started int    // number of members whose trial has started
	failed  int    // number of members that have failed

	crowdedAt time.Time // when the roster was last crowded
	jammedAt  time.Time // when it was last crowded, and manyFailed of its members had failed
	trickled  time.Time // when StartWaiting last made an exception
}

// member is a newcomer.
type member struct {
	id              peer.ID
	host            *host
	element         *list.Element // in host.members
	since           time.Time     // its first announce at this host
	seq             uint64        // Roster.seq at its last announce
	started, failed bool
}

// host is the record of one announced host.
type host struct {
	members list.List // of *member, the oldest first
	started int       // number of members whose trial has started

	// These count the newcomers since one of them last worked, including those that have been removed.
	arrivals, trials, failures int

	arrivedAt, workedAt time.Time
}

// HostOf returns the host to which an announce is charged: that of its first public address, or else of its first address. All addresses
// of an IPv6 network count as one host.
func HostOf(addrs []multiaddr.Multiaddr) string {
	if len(addrs) == 0 {
		return ""
	}
	for _, c := range addrs[max(slices.IndexFunc(addrs, manet.IsPublicAddr), 0)] {
		switch c.Code() {
		case multiaddr.P_IP6ZONE:
		case multiaddr.P_IP6:
			const networkBits = 64
			ip, _ := netip.AddrFromSlice(c.RawValue())
			return netip.PrefixFrom(ip, networkBits).Masked().String()
		default:
			return c.Value()
		}
	}
	return ""
}

// Add records an announce of a newcomer. A newcomer that announces another host is recorded as new there, except that its trial continues.
func (r *Roster) Add(id peer.ID, hostName string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.members == nil {
		r.members = make(map[peer.ID]*member)
		r.hosts = make(map[string]*host)
	}
	h := r.hosts[hostName]
	if h == nil {
		h = new(host)
		r.hosts[hostName] = h
	}
	r.seq++
	old := r.members[id]
	if old != nil && old.host == h {
		old.seq = r.seq
		return
	}
	r.remove(id)
	m := &member{id: id, host: h, since: now, seq: r.seq}
	m.element = h.members.PushBack(m)
	r.members[id] = m
	h.arrivals++
	h.arrivedAt = now
	if old != nil && old.started {
		r.start(m)
	}
}

// Remove forgets a newcomer, without crediting its host.
func (r *Roster) Remove(id peer.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remove(id)
}

func (r *Roster) remove(id peer.ID) {
	m := r.members[id]
	if m == nil {
		return
	}
	delete(r.members, id)
	m.host.members.Remove(m.element)
	if m.started {
		m.host.started--
		r.started--
	}
	if m.failed {
		r.failed--
	}
}

// Started records that the trial of a newcomer has started.
func (r *Roster) Started(id peer.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.members[id]; m != nil {
		r.start(m)
	}
}

func (r *Roster) start(m *member) {
	if m.started {
		return
	}
	m.started = true
	m.host.started++
	m.host.trials++
	r.started++
}

// Failed records that an attempt to fetch from a newcomer has failed. Only its first failure counts against its host.
func (r *Roster) Failed(id peer.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.members[id]
	if m == nil || m.failed {
		return
	}
	r.start(m)
	m.failed = true
	m.host.failures++
	r.failed++
}

// Worked removes a newcomer that has worked, and clears the record of its host.
func (r *Roster) Worked(id peer.ID, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.members[id]
	if m == nil {
		return
	}
	r.remove(id)
	h := m.host
	h.arrivals, h.trials, h.failures = 0, 0, 0
	h.workedAt = now
}

// Waits reports whether the publisher is a newcomer whose trial has not started.
func (r *Roster) Waits(id peer.ID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.members[id]
	return m != nil && !m.started
}

// Publishers returns all newcomers, in no particular order.
func (r *Roster) Publishers() []peer.ID {
	r.mu.Lock()
	defer r.mu.Unlock()
	ids := make([]peer.ID, 0, len(r.members))
	for id := range r.members {
		ids = append(ids, id)
	}
	return ids
}
