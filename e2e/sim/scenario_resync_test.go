package sim

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// A publisher was handed off before an operator deleted its content. A resync at the owner also restores what the holder had.
func TestResyncRestoresTheDeletedContentOfAHolder(t *testing.T) {
	run(t, "indexers=2 replicas=1", func(w *world) {
		p := w.publisher("p1")
		w.do("publish p1 4; wait 5s")
		holder, owner := w.ownerAndOther(p)
		w.must(holder.admin().Freeze(w.ctx))
		w.do("wait 15s; publish p1 2")
		w.awaitSplit(p, 4, holder, owner)

		w.do("at a1 delete p1; wait 30s")
		w.must(w.allowInPool(p))
		w.do("wait 30s")
		w.must(expect(w.frontendsFind(w.records[0]) != nil, "the deleted content is found before the resync"))
		w.must(owner.admin().Sync(w.ctx, p.id, admin.SyncOptions{Resync: true}))
		w.within(2*time.Minute, "all content is found", func() error { return w.frontendsFind(w.records...) })
	})
}
