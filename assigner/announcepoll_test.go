package assigner

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/api/admin"
)

const (
	pollWithin  = time.Minute
	pollWorkers = 4
)

// polled returns the sorted publishers that the indexer was asked to poll.
func (s *story) polled(name string) (ids []peer.ID) {
	s.fakes[name].set(func() { ids = slices.Sorted(slices.Values(s.fakes[name].synced)) })
	return ids
}

func (s *story) polls(result string) int {
	return int(testutil.ToFloat64(s.assigner.announceMetrics.Polls.WithLabelValues(result)))
}

func manyIDs(n int) []peer.ID {
	var ids []peer.ID
	for i := range n {
		ids = append(ids, madeUp(i))
	}
	slices.Sort(ids)
	return ids
}

func TestPollCoversAllPublishersWithinAMinuteOfStart(t *testing.T) {
	ids := manyIDs(1000)
	inBubble(t, "A\nB\nC", func(t *testing.T, s *story) {
		s.assign("A", ids[:600]...)
		s.assign("B", ids[600:]...)
		s.assign("C", ids[:10]...)
		s.fakes["C"].frozen = true
		s.fakes["A"].syncTakes = 100 * time.Millisecond
		s.mustStart()
		time.Sleep(pollWithin / 3)
		if n := len(s.polled("A")); n < 200 || n > 400 {
			t.Errorf("%d of 600 after a third of the time: not spread evenly", n)
		}
		time.Sleep(2 * pollWithin / 3)
		if !slices.Equal(s.polled("A"), ids[:600]) || !slices.Equal(s.polled("B"), ids[600:]) {
			t.Errorf("%d and %d polled, want 600 and 400, each once", len(s.polled("A")), len(s.polled("B")))
		}
		if n := len(s.polled("C")); n > 0 {
			t.Errorf("a frozen indexer was asked to poll %d", n)
		}
		if n := s.fakes["A"].mostSyncing; n > pollWorkers {
			t.Errorf("%d polls at once, want at most %d", n, pollWorkers)
		}
		time.Sleep(10 * time.Minute)
		if n := len(s.polled("A")) + len(s.polled("B")); n != 1000 || s.polls("asked") != 1000 {
			t.Errorf("%d polled in the end, %d counted: it was repeated", n, s.polls("asked"))
		}
	})
}

func TestPollIsRequestedFromLateIndexer(t *testing.T) {
	p := realID(t, 1)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", p)
		s.fakes["A"].mode = isDown
		s.mustStart()
		time.Sleep(10 * time.Minute)
		s.fakes["A"].set(func() { s.fakes["A"].mode = up })
		time.Sleep(pollWithin)
		s.fakes["A"].set(func() { s.fakes["A"].mode = isDown }) // a second outage must not cause more polls
		time.Sleep(time.Minute)
		s.fakes["A"].set(func() { s.fakes["A"].mode = up })
		time.Sleep(2 * pollWithin)
		if got := s.polled("A"); !slices.Equal(got, []peer.ID{p}) {
			t.Errorf("polled %d times, want once", len(got))
		}
	})
}

func TestPollInProgressCountsAsDone(t *testing.T) {
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", realID(t, 1))
		s.fakes["A"].syncErr = admin.ErrSyncRunning
		s.mustStart()
		time.Sleep(2 * pollWithin)
		if n := len(s.polled("A")); n != 1 || s.polls("running") != 1 || s.polls("failed") != 0 {
			t.Errorf("asked %d times", n)
		}
	})
}

func TestPollIsRetriedUntilItSucceeds(t *testing.T) {
	ids := manyIDs(20)
	inBubble(t, "A\nB", func(t *testing.T, s *story) {
		s.assign("A", ids[:10]...)
		s.assign("B", ids[10:]...)
		s.fakes["A"].syncFails = 7
		s.fakes["B"].syncErr = admin.ErrUnavailable
		s.mustStart()
		time.Sleep(pollWithin + time.Second)
		if !slices.Equal(s.polled("A"), ids[:10]) {
			t.Errorf("%d of A polled, want all", len(s.polled("A")))
		}
		if n := s.polls("failed"); n < 20 || n > 100 || s.polls("asked") != 10 {
			t.Errorf("%d failed, %d asked", n, s.polls("asked"))
		}
		s.fakes["B"].set(func() { s.fakes["B"].syncErr = nil })
		time.Sleep(10 * time.Minute)
		if n := s.polls("asked"); n != 20 {
			t.Errorf("%d of 20 polled in the end", n)
		}
	})
}

// TestRefusedPollsCountAsFailedAndAnnouncesAreAccepted uses an indexer that rejects every request to poll a publisher, as it does if it
// has no address for that publisher. The assigner must count each poll as failed, and still accept announces.
func TestRefusedPollsCountAsFailedAndAnnouncesAreAccepted(t *testing.T) {
	ids := publisherIDs(t, 1, 200)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", ids...)
		s.fakes["A"].syncErr = admin.ReadError(&http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody})
		s.mustStart()
		time.Sleep(pollWithin)
		if w := putAnnounce(s.assigner, announceOf(ids[0], "1"), false); w.Code != http.StatusNoContent {
			t.Errorf("announce: %d %s", w.Code, w.Body)
		}
		if n := s.polls("failed"); n != len(ids) {
			t.Errorf("%d polls of %d publishers failed", n, len(ids))
		}
	})
}

func TestPollSkipsPublisherAnnouncedSinceStart(t *testing.T) {
	ids := publisherIDs(t, 1, 10)
	slices.Sort(ids)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", ids...)
		s.mustStart()
		for i := range 3 { // announce the three publishers that are last in the poll queue
			if w := putAnnounce(s.assigner, announceOf(ids[7+i], fmt.Sprint(i)), false); w.Code != http.StatusNoContent {
				t.Fatal(w.Code)
			}
		}
		time.Sleep(pollWithin)
		synctest.Wait()
		if got := s.polled("A"); !slices.Equal(got, ids[:7]) || s.polls("heard") != 3 {
			t.Errorf("%d polled, %d heard of; want 7 and 3", len(got), s.polls("heard"))
		}
	})
}

// TestPollRetriesFailedSyncOfPlainIndexer uses an indexer without Signpost's extensions of the admin API, such as storetheindex. After a
// sync fails, the assigner must tell the indexer to retry it at the announced address, until the error clears.
func TestPollRetriesFailedSyncOfPlainIndexer(t *testing.T) {
	p, well := realID(t, 1), realID(t, 2)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.mustStart()
		for _, id := range []peer.ID{p, well} {
			if w := putAnnounce(s.assigner, announceOf(id, "1"), false); w.Code != http.StatusNoContent {
				t.Fatal(w.Code)
			}
		}
		f := s.fakes["A"]
		f.set(func() { f.failed[p] = "failed to load entry chunk" })
		time.Sleep(2 * pollWithin)
		if got := s.polled("A"); !slices.Equal(got, []peer.ID{p}) {
			t.Errorf("%d polls, want one, of the publisher that failed", len(got))
		}
	})
}
