package announces

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/wait"
)

// addressEvery is how often the assigner looks for publishers that their owner has no address of.
const addressEvery = 5 * time.Second

// findAddresses helps owners that do not know the address of a publisher which never announced
// itself to this assigner: they look for it where another member of the pool has reached it.
func (t *Table) findAddresses(ctx context.Context) {
	for t.cfg.Standby.Wait(ctx) && wait.For(ctx, addressEvery) {
		for id, addr := range t.cfg.Pool.Unfetched() {
			if addr == nil || t.address(id) != nil {
				continue
			}
			for _, ix := range t.cfg.Having(id) {
				t.poll(ix, id, addr)
			}
		}
	}
}

// address is where the publisher's newest announce says that it is, nil if there is none.
func (t *Table) address(publisher peer.ID) multiaddr.Multiaddr {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.by[publisher]; e != nil && len(e.Publisher.Addrs) > 0 {
		return e.Publisher.Addrs[0]
	}
	return nil
}

// noAddress says in words which publishers have an owner that knows no address.
func (t *Table) noAddress(time.Time) string {
	publishers := t.cfg.Pool.Unfetched()
	maps.DeleteFunc(publishers, func(id peer.ID, addr multiaddr.Multiaddr) bool { return addr != nil || t.address(id) != nil })
	if len(publishers) == 0 {
		return ""
	}
	some := slices.Min(slices.Collect(maps.Keys(publishers)))
	return fmt.Sprintf("%s, such as %s: no indexer of the pool knows an address, so it has to announce itself", text.Count(len(publishers), "publisher"), some)
}
