package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/mix"
)

// tracker changes the publishers of -aging, and keeps the clients' expectations in step with what the pool reports.
//
// When a publisher leaves, its content may disappear at any time. It must be absent once the pool has removed the publisher. When the
// publisher returns, the pool must report each advertisement again. A tracker is not safe for concurrent use.
type tracker struct {
	clients *clients
	chains  [][]int      // the published advertisements of each publisher
	pending [][]int      // those that the pool has not reported yet
	away    map[int]bool // the absent publishers
}

func newTracker(c *clients) *tracker {
	publishers := len(c.workload.Publishers)
	return &tracker{clients: c, chains: make([][]int, publishers), pending: make([][]int, publishers), away: make(map[int]bool)}
}

// publish publishes the next advertisements. The pool learns of them from the followed index.
func (t *tracker) publish(ads mix.Phase) {
	t.clients.published.Store(int64(ads.To))
	for n := ads.From; n < ads.To; n++ {
		p := t.clients.workload.Ads[n].Publisher
		t.chains[p] = append(t.chains[p], n)
		t.pending[p] = append(t.pending[p], n)
		t.clients.publishers.Publish(n)
	}
}

func (t *tracker) leave(p int) {
	for _, n := range t.chains[p] {
		if t.clients.workload.Ads[n].Kind == mix.Content {
			t.clients.reportedAt[n].Store(0)
		}
	}
	t.pending[p] = nil
	t.away[p] = true
	t.clients.publishers.All[p].Away.Store(true)
}

func (t *tracker) comeBack(p int) {
	for _, n := range t.chains[p] {
		t.clients.reportedAt[n].Store(0)
	}
	t.pending[p] = slices.Clone(t.chains[p])
	delete(t.away, p)
	t.clients.forgottenAt[p].Store(0)
	t.clients.publishers.All[p].Away.Store(false)
}

func (t *tracker) absent() []int { return slices.Sorted(maps.Keys(t.away)) }

// update asks which advertisements the pool has indexed, and asks the assigner at m which publishers it has removed.
func (t *tracker) update(ctx context.Context, m *machine) {
	var workers sync.WaitGroup
	for first := range sweepClients {
		workers.Go(func() {
			for p := first; p < len(t.pending); p += sweepClients {
				t.pending[p] = t.confirm(ctx, t.pending[p])
			}
		})
	}
	workers.Wait()
	if t.unforgotten(t.absent()) != "" {
		_ = t.noteForgotten(ctx, m) // the next update asks again
	}
}

// confirm looks up the effect of each advertisement of a chain that the pool reports as indexed. It stops at the first other one, and
// returns the rest. It skips content that has been removed, which a full pool never stores.
func (t *tracker) confirm(ctx context.Context, ads []int) []int {
	w, published := t.clients.workload, int(t.clients.published.Load())
	for i, n := range ads {
		if w.Ads[n].Kind == mix.Content && !w.IsLive(n, published) {
			continue
		}
		if !t.clients.askStatus(ctx, n) {
			return ads[i:]
		}
		t.clients.timeCheck(ctx, w.KeyShowing(n), mix.AnyProtocol)
	}
	return nil
}

// noteForgotten records the absent publishers that no member keeps any more.
func (t *tracker) noteForgotten(ctx context.Context, m *machine) error {
	return withAssigner(m, func(c *assigner.Client) error {
		placements, err := c.Assignments(ctx)
		if err != nil {
			return err
		}
		kept := make(map[peer.ID]bool)
		for _, placement := range placements {
			kept[placement.Publisher] = true
		}
		for p := range t.away {
			if !kept[t.clients.workload.Publishers[p].ID] {
				t.clients.forgottenAt[p].CompareAndSwap(0, time.Now().UnixNano())
			}
		}
		return nil
	})
}

// unreported describes an advertisement below the given index that the pool has not reported. It returns "" if there is none.
func (t *tracker) unreported(below int) string {
	w := t.clients.workload
	for p, ads := range t.pending {
		if len(ads) > 0 && ads[0] < below {
			return fmt.Sprintf("the advertisement %s of %s to be indexed", w.Ads[ads[0]].CID, w.Publishers[p].ID)
		}
	}
	return ""
}

// unforgotten describes one of the given absent publishers that the pool has not removed. It returns "" if there is none.
func (t *tracker) unforgotten(publishers []int) string {
	for _, p := range publishers {
		if t.clients.forgottenAt[p].Load() == 0 {
			return fmt.Sprintf("the removal of the publisher %s", t.clients.workload.Publishers[p].ID)
		}
	}
	return ""
}
