package delivery

import (
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/assigner/internal/announcetest"
)

// TestJournalDiscardsOverlongPublishers checks a journal of a release that accepted peer IDs of any length. No indexer accepts such a
// publisher, so its announce would wait for a day, and keep the pool's health critical.
func TestJournalDiscardsOverlongPublishers(t *testing.T) {
	var publishers []peer.ID
	for _, size := range []int{200, 1000} {
		id, _ := multihash.Encode(make([]byte, size), multihash.IDENTITY) // it never fails
		publishers = append(publishers, peer.ID(id))
	}
	s := newSalt()
	file := s.appendHeader(nil)
	for n, publisher := range append(publishers, announcetest.Publisher(0)) {
		record, err := encode(announcetest.Of(publisher, "head"), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		setSequence(record, uint64(n+1), true)
		file = s.appendRecord(file, recordPut, record)
	}
	c, got := openedWith(t, file)
	if want := []string{"0@head"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if n := testutil.ToFloat64(c.metrics.damaged); n != 0 {
		t.Errorf("counted %v damaged records, want none", n)
	}
}
