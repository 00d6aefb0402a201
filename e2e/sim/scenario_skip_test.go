package sim

import (
	"errors"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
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

// isRefusal checks that a skip was refused for the given reason.
func isRefusal(err error, reason string) error {
	return expect(errors.Is(err, admin.ErrBusy) && strings.Contains(err.Error(), reason), "got %v, want a refusal with %q", err, reason)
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

// The merge has to wait for the disk, so it takes longer than the request may wait.
func TestSkipOfAGapIsRefusedUntilTheMergeHasFinished(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		skipAt := w.loseAdWhileDown("i1")
		w.do("disk i1 stalled")
		w.must(isRefusal(skipAt("i1"), "has not finished merging"))
		w.do("disk i1 healthy; wait 10s")
		w.must(skipAt("i1"))
		w.do("wait 1m; settle")
	})
}

// The operator must learn that a replica cannot be compared, but must still be able to skip the gap.
func TestSkipOfAGapNeedsTheFlagWhileAReplicaIsDown(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		skipAt := w.loseAdWhileDown("i2")
		w.do("crash i2")
		for range 3 { // as a script that retries
			w.must(isRefusal(skipAt("i1"), "does not respond"))
		}
		p := w.publisher("p1")
		w.must(w.machine("i1").admin().SkipAcceptingLoss(w.ctx, p.id, p.chain[len(p.chain)-2].cid, "the publisher has lost it"))
		w.do("start i2; wait 1m; settle")
	})
}

// The first merge fails because the disk is full. The operator must learn of that, and the next request must merge again.
func TestSkipOfAGapIsRefusedIfTheMergeFails(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		skipAt := w.loseAdWhileDown("i1")
		w.do("disk i1 full")
		w.must(isRefusal(skipAt("i1"), "merging it has failed"))
		w.do("disk i1 healthy; wait 5s")
		w.must(skipAt("i1"))
		w.do("wait 1m; settle")
	})
}

// The indexer must merge once it has room again. If it skipped ahead instead, it would never apply the removal that it has missed.
func TestMergeIsRepeatedAfterTheDiskWasFull(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		skipAt := w.loseAdWhileDown("i1")
		w.do("disk i1 full; wait 1s")
		w.must(isRefusal(skipAt("i1"), "merging it has failed"))
		w.do("disk i1 healthy; wait 2m; settle")
	})
}

// An indexer does not merge the chain of a blocked publisher. It must not skip the gap as if the replicas were equal.
func TestSkipOfAGapIsRefusedWhileThePublisherIsBlocked(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		skipAt := w.loseAdWhileDown("i1")
		w.do("block p1")
		w.must(isRefusal(skipAt("i1"), "the policy blocks the publisher"))
		w.do("settle")
	})
}

// A damaged replica cannot supply the content behind the gap, so the merge leaves a difference.
func TestSkipOfAGapIsRefusedIfTheOtherReplicaIsDamaged(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 uncached", func(w *world) {
		skipAt := w.loseAdWhileDown("i1")
		i2 := w.machine("i2")
		w.damagePostings(i2)
		i2.runJob(admin.JobCheck)
		w.do("wait 3s")
		w.must(isRefusal(skipAt("i1"), "the other replica is damaged"))
	})
}
