package sim

import (
	"testing"
)

// loseAdWhileDown makes the replicas of p1 differ behind a gap. An indexer misses a removal and an addition while it is down. The
// publisher then loses a newer advertisement, and the indexer returns. The result skips that advertisement at an indexer.
func (w *world) loseAdWhileDown(down string) (skipAt func(indexer string) error) {
	w.do("publish p1 4; wait 20s; crash " + down + "; wait 5s; withdraw p1 1; publish p1 1; wait 20s; publish p1 3; lose-ad p1 1")
	w.do("wait 5s; start " + down + "; wait 3s")
	p := w.publisher("p1")
	gap := p.chain[len(p.chain)-2].cid
	return func(indexer string) error {
		return w.machine(indexer).admin().Skip(w.ctx, p.id, gap, "the publisher has lost it")
	}
}

func TestSkipOfAGapKeepsWhatOneReplicaHasRead(t *testing.T) {
	for _, down := range []string{"i1", "i2"} {
		t.Run(down+" is behind", func(t *testing.T) {
			run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
				skipAt := w.loseAdWhileDown(down)
				w.must(skipAt("i1"))
				w.must(skipAt("i2"))
				w.do("wait 1m; probe i1; probe i2; settle")
			})
		})
	}
}
