package sim

import (
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// The indexer has the head, but freezes before it gets the entries of an older advertisement. It then skips those, which must not make the
// head complete, either before or after the handoff.
func TestHeadIsNotCompleteWhileOlderContentIsSkipped(t *testing.T) {
	run(t, "indexers=1 replicas=1 frontends=1 sizes=4096", func(w *world) {
		w.do("mute p1; publish p1 3; lose-entries p1 1; unmute p1; publish p1 1; wait 5s; at a1 freeze i1")
		head := w.publisher("p1").chain[3].cid
		pool := adstatus.NewClient(w.existing("f1").url(findPort), w.client)
		isIncomplete := func() error {
			statuses, err := pool.Ads(w.ctx, []cid.Cid{head})
			return expect(len(statuses) == 1 && !statuses[0].Complete, "got %+v, %v; want the head to be incomplete", statuses, err)
		}
		w.throughout(70*time.Second, isIncomplete)
		w.do("add")
		w.throughout(30*time.Second, isIncomplete)
	})
}
