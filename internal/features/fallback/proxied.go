package fallback

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"sync"

	"github.com/signpost-index/signpost/internal/network/fair"
)

// A load balancer has a fixed number of connections to each machine, 600 in the manual's configuration, and queues further requests. If a
// slow index could occupy all of them, local hits would wait in that queue. A request that has come through a proxy therefore needs a slot
// to wait beyond pollInterval. At DefaultRate, the slots and those short waits together take about 400 connections.

const (
	// The number of slots, in percent of the rate. Local hits can use the fewest, and a client that holds fewer than fewSlots the most.
	slotsForHits         = 30
	slotsForMisses       = 60
	slotsForLightClients = 70
	fewSlots             = 4
)

var errNoSlot = errors.New("it is slow, and more lookups from a proxy are waiting for it than --fallback-rate allows")

// slots limits the requests from proxies that wait for the other index.
type slots struct {
	rate int

	mu       sync.Mutex
	taken    int
	byClient map[netip.Addr]int
}

func newSlots(rate int) *slots {
	return &slots{rate: min(max(rate, DefaultRate), maxConcurrent), byClient: make(map[netip.Addr]int)}
}

// claim is the right of one request to take a slot. All keys of a batch share it.
type claim struct {
	slots  *slots
	client netip.Addr
	held   bool // guarded by slots.mu
}

type claimKey struct{}

// withClaim returns a request whose lookups need a slot. The caller must call release when the request has ended.
func (s *slots) withClaim(r *http.Request) (*http.Request, *claim) {
	c := &claim{slots: s, client: fair.Client(r.Context())}
	return r.WithContext(context.WithValue(r.Context(), claimKey{}, c)), c
}

// takeSlot reports whether the request of ctx has a slot, gets one, or needs none.
func takeSlot(ctx context.Context, isHit bool) bool {
	c, ok := ctx.Value(claimKey{}).(*claim)
	if !ok {
		return true
	}
	s := c.slots
	s.mu.Lock()
	defer s.mu.Unlock()
	percent := slotsForMisses
	if isHit {
		percent = slotsForHits
	} else if s.byClient[c.client] < fewSlots {
		percent = slotsForLightClients
	}
	if !c.held && s.taken < s.rate*percent/100 {
		c.held = true
		s.taken++
		s.byClient[c.client]++
	}
	return c.held
}

func (c *claim) release() {
	s := c.slots
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.held {
		return
	}
	s.taken--
	s.byClient[c.client]--
	if s.byClient[c.client] == 0 {
		delete(s.byClient, c.client)
	}
}
