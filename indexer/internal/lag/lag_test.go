package lag

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/store"
)

// lagBook maps publishers to their progress, as the input of a Watch.
type lagBook map[peer.ID]store.Progress

func (l lagBook) watch(now *time.Time) *Watch {
	w := New(Config{
		Changes:    new(changetrack.Log),
		Count:      func() int { return len(l) },
		Publishers: func() []peer.ID { return slices.Collect(maps.Keys(l)) },
		Progress:   func(id peer.ID) store.Progress { return l[id] },
		Awaited:    func(id peer.ID) bool { return id == "awaited" },
	})
	w.now = func() time.Time { return *now }
	return w
}

func testCID(t *testing.T, of string) cid.Cid {
	t.Helper()
	c, err := cid.NewPrefixV1(cid.Raw, multihash.SHA2_256).Sum([]byte(of))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestLagNamesAtMostTwentyPublishers(t *testing.T) {
	now := time.Date(2026, 11, 27, 12, 0, 0, 0, time.UTC)
	book := make(lagBook)
	for n := range 1000 {
		book[peer.ID(fmt.Sprintf("publisher-%04d", n))] = store.Progress{Pending: 2, MarkTime: now.Add(-time.Duration(n+1) * time.Second)}
	}
	book["idle"] = store.Progress{MarkTime: now.Add(-time.Hour)}
	s := book.watch(&now)
	s.Measure(context.Background())
	if n := testutil.CollectAndCount(s.metrics.longest); n != laggardsShown {
		t.Errorf("%d publishers are named, want %d", n, laggardsShown)
	}
	v := s.result()
	if v.behind[0].publisher != "publisher-0999" || v.behind[0].lag != 1000*time.Second || v.pending != 2000 || v.publishers != 1001 {
		t.Errorf("longest %+v, %d pending, %d publishers", v.behind[0], v.pending, v.publishers)
	}
	want := `
# HELP signpost_indexer_publishers_lag_seconds Current lag of all publishers in seconds; 0 if no advertisements are waiting.
# TYPE signpost_indexer_publishers_lag_seconds histogram
signpost_indexer_publishers_lag_seconds_bucket{le="1"} 2
signpost_indexer_publishers_lag_seconds_bucket{le="10"} 11
signpost_indexer_publishers_lag_seconds_bucket{le="60"} 61
signpost_indexer_publishers_lag_seconds_bucket{le="300"} 301
signpost_indexer_publishers_lag_seconds_bucket{le="1800"} 1001
signpost_indexer_publishers_lag_seconds_bucket{le="3600"} 1001
signpost_indexer_publishers_lag_seconds_bucket{le="21600"} 1001
signpost_indexer_publishers_lag_seconds_bucket{le="86400"} 1001
signpost_indexer_publishers_lag_seconds_bucket{le="604800"} 1001
signpost_indexer_publishers_lag_seconds_bucket{le="+Inf"} 1001
signpost_indexer_publishers_lag_seconds_sum 500500
signpost_indexer_publishers_lag_seconds_count 1001
`
	if err := testutil.CollectAndCompare(s.metrics.all, strings.NewReader(want), "signpost_indexer_publishers_lag_seconds"); err != nil {
		t.Error(err)
	}
}

func TestLagExcludesIdleTime(t *testing.T) {
	now := time.Date(2026, 11, 27, 12, 0, 0, 0, time.UTC)
	book := lagBook{"p": {MarkTime: now.Add(-30 * 24 * time.Hour)}}
	s := book.watch(&now)
	s.Measure(context.Background())
	book["p"] = store.Progress{MarkTime: book["p"].MarkTime, Pending: 1}
	s.cfg.Changes.Note("p")
	s.Measure(context.Background())
	if v := s.result(); v.behind[0].lag != 0 || v.describeLagging() != "" {
		t.Errorf("lag %s as soon as an ad comes", v.behind[0].lag)
	}
	now = now.Add(laggingAfter)
	s.Measure(context.Background())
	if v := s.result(); v.behind[0].lag != laggingAfter || !strings.Contains(v.describeLagging(), "1 publisher;") {
		t.Errorf("lag %s, %q, when the ad has waited for so long", v.behind[0].lag, v.describeLagging())
	}
	book["p"] = store.Progress{MarkTime: now}
	s.Measure(context.Background())
	if v := s.result(); len(v.behind) != 0 || v.describeLagging() != "" {
		t.Errorf("still behind when it is applied: %+v", v.behind)
	}
}

// TestLagCountsUnfetchableAnnouncedAd covers an announced ad that cannot be fetched. The lag must be measured from when the indexer
// notices the ad, regardless of the age of the checkpoint.
func TestLagCountsUnfetchableAnnouncedAd(t *testing.T) {
	now := time.Now()
	s := lagBook{"awaited": {MarkTime: now.Add(-24 * time.Hour)}, "idle": {}}.watch(&now)
	s.Measure(t.Context())
	now = now.Add(laggingAfter)
	s.Measure(t.Context())
	if said := s.result().describeLagging(); s.Of("awaited") != laggingAfter || !strings.Contains(said, "1 publisher;") ||
		!strings.Contains(said, "1 advertisement waiting") {
		t.Errorf("lag %s: %q", s.Of("awaited"), said)
	}
}

func TestGapConditionNamesPublisher(t *testing.T) {
	now := time.Now()
	gap := store.Scan{Next: testCID(t, "missing"), Trouble: store.Trouble{Attempts: 1, Reason: "404 Not Found"}}
	book := lagBook{"p": {Scans: []store.Scan{gap}}, "walks": {Scans: []store.Scan{{Next: testCID(t, "next")}}}}
	s := book.watch(&now)
	s.Measure(context.Background())
	v := s.result()
	said := v.describeGaps()
	for _, part := range []string{"1 publisher;", peer.ID("p").String(), gap.Next.String(), "404"} {
		if !strings.Contains(said, part) {
			t.Errorf("%q does not say %q", said, part)
		}
	}
	if n := len(v.gaps); n != 1 {
		t.Errorf("%d gaps, want 1: a walk under way is none", n)
	}
}

func TestWalkThatAdvancesIsNotLagging(t *testing.T) {
	now := time.Date(2026, 11, 27, 12, 0, 0, 0, time.UTC)
	book := make(lagBook)
	s := book.watch(&now)
	for step := range store.Position(3) {
		book["long chain"] = store.Progress{Scans: []store.Scan{{Pos: 100 - step}}}
		book["gap"] = store.Progress{Scans: []store.Scan{{Pos: 200 - step}, {Pos: 100}}}
		s.Measure(t.Context())
		now = now.Add(laggingAfter)
	}
	if got, want := s.result().describeLagging(), "1 publisher; "+peer.ID("gap").String(); !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want it to start with %q", got, want)
	}
	if got := s.Of("long chain"); got != 2*laggingAfter {
		t.Errorf("the content of the long chain has waited for %v, want %v", got, 2*laggingAfter)
	}
}

func TestLaggingRemedyNamesTheStalledPublisher(t *testing.T) {
	walking := publisherLag{publisher: "walking", lag: 2 * time.Hour, walked: 2 * time.Hour}
	stalled := publisherLag{publisher: "stalled", lag: time.Hour}
	var w Watch
	w.last.Store(&lagReport{behind: []publisherLag{walking, stalled}})
	if got := w.LaggingRemedy().String(); !strings.Contains(got, stalled.publisher.String()) {
		t.Errorf("got %q, want it to name %s", got, stalled.publisher)
	}
}
