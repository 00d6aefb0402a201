package delivery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// addressCheckInterval is the interval between checks for owners that do not know a publisher's address.
const addressCheckInterval = 5 * time.Second

// findAddresses periodically looks for owners that have fetched nothing from one of their publishers. If another member
// knows the publisher's address, findAddresses tells the owner to fetch from that address. Otherwise the owner would
// learn the address only when the publisher announces to this assigner.
func (t *Table) findAddresses(ctx context.Context) {
	for t.cfg.Standby.Wait(ctx) && wait.For(ctx, addressCheckInterval) {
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

// address returns the first address in the publisher's newest announce, or nil.
func (t *Table) address(publisher peer.ID) multiaddr.Multiaddr {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.by[publisher]; e != nil && len(e.Publisher.Addrs) > 0 {
		return e.Publisher.Addrs[0]
	}
	return nil
}

// noAddress describes the assigned publishers for which no address is known. It returns "" if there are none.
func (t *Table) noAddress(time.Time) string {
	publishers := t.cfg.Pool.Unfetched()
	maps.DeleteFunc(publishers, func(id peer.ID, addr multiaddr.Multiaddr) bool { return addr != nil || t.address(id) != nil })
	if len(publishers) == 0 {
		return ""
	}
	some := slices.Min(slices.Collect(maps.Keys(publishers)))
	return fmt.Sprintf("%s, such as %s: no indexer knows the publisher's address, so the publisher must send an announce",
		text.Count(len(publishers), "publisher"), some)
}
