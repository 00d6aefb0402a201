package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/ingest/schema"
)

// adStatus is the status that an indexer reports for an ad.
type adStatus struct {
	Ad      string
	Indexed bool
	Verdict string
	Reason  string
}

// GetAdStatus asks what has become of an advertisement.
func GetAdStatus(ingest string, ad cid.Cid) (s adStatus, err error) {
	a, err := Get(ingest+"/sync/status/ad/"+ad.String(), "")
	if err != nil {
		return s, err
	}
	if a.Status != http.StatusOK {
		return s, fmt.Errorf("status of ad %s: %d %s", ad, a.Status, a.Body)
	}
	if err := json.Unmarshal(a.Body, &s); err != nil {
		return s, err
	}
	if s.Ad != ad.String() {
		return s, fmt.Errorf("status of ad %s names %s", ad, s.Ad)
	}
	return s, nil
}

// Indexing is the timeout for indexing an ad. If a fetch times out, as it can on a busy machine, the indexer retries the ad after
// a minute.
const Indexing = 3 * Patience

// UntilIndexed waits until the indexer reports that the ad is durably indexed.
func UntilIndexed(t testing.TB, ingest string, ad cid.Cid) {
	t.Helper()
	Within(t, Indexing, "ad "+ad.String()+" indexed", func() error {
		s, err := GetAdStatus(ingest, ad)
		if err == nil && !s.Indexed {
			err = fmt.Errorf("status %+v", s)
		}
		return err
	})
}

// UntilDone waits until every ad of the chain is durably indexed or has another final outcome. It checks each ad, because the
// head may not be the last to finish if the chain contains invalid ads.
func UntilDone(t testing.TB, ingest string, c *Chain) {
	t.Helper()
	for link := c.Head; link.Defined(); {
		block, err := c.Mem.Block(t.Context(), link)
		if err != nil {
			t.Fatal(err)
		}
		ad, err := schema.DecodeAdvertisement(link, block)
		if err != nil {
			t.Fatal(err)
		}
		Within(t, Indexing, "ad "+link.String()+" done", func() error {
			s, err := GetAdStatus(ingest, link)
			if err == nil && !s.Indexed && s.Verdict != "rejected" && s.Verdict != "skipped-frozen" && s.Verdict != "marked-done" {
				err = fmt.Errorf("status %+v", s)
			}
			return err
		})
		link = ad.PreviousID
	}
}

// UntilJudged waits until an ad has an outcome, or until the indexer gives a reason why it is still pending.
func UntilJudged(t testing.TB, ingest string, ad cid.Cid) {
	t.Helper()
	Eventually(t, "ad "+ad.String()+" judged", func() error {
		s, err := GetAdStatus(ingest, ad)
		if err == nil && s.Verdict == "pending" && s.Reason == "" {
			err = fmt.Errorf("status %+v", s)
		}
		return err
	})
}

// SyncEnded returns nil if a sync of the publisher has finished, successfully or not, and none is in progress.
func SyncEnded(ix *Indexer, publisher peer.ID) error {
	a, err := Get(ix.Ingest+"/sync/status/"+publisher.String(), "")
	if err != nil {
		return err
	}
	var s struct{ Scan, ScanHistory json.RawMessage }
	if a.Status != http.StatusOK {
		return fmt.Errorf("sync status: %d %s", a.Status, a.Body)
	}
	if err := json.Unmarshal(a.Body, &s); err != nil {
		return err
	}
	if s.Scan != nil || s.ScanHistory == nil {
		return fmt.Errorf("sync status %s", a.Body)
	}
	return nil
}

// AwaitAds sends one long-polling request for the status of the ads, and returns their states separated by spaces. It uses the batch API if
// there is more than one ad.
func AwaitAds(base, wait string, ads ...cid.Cid) (string, error) {
	req, err := http.NewRequest(http.MethodGet, base+"/sync/status/ad/"+ads[0].String()+"?wait="+wait, nil)
	if len(ads) > 1 {
		var texts []string
		for _, ad := range ads {
			texts = append(texts, ad.String())
		}
		body := `{"Ads":["` + strings.Join(texts, `","`) + `"]}`
		req, err = http.NewRequest(http.MethodPost, base+"/sync/status/ad?wait="+wait, strings.NewReader(body))
	}
	if err != nil {
		return "", err
	}
	a, err := Do(req)
	if err != nil {
		return "", err
	}
	var got struct {
		State    string
		Statuses []struct{ State string }
	}
	if err := json.Unmarshal(a.Body, &got); err != nil || a.Header.Get("Cache-Control") != "no-store" {
		return "", fmt.Errorf("got %d %v %s, want JSON with no-store", a.Status, a.Header, a.Body)
	}
	for _, status := range got.Statuses {
		got.State += " " + status.State
	}
	return strings.TrimSpace(got.State), nil
}

// benchPoll is the minimum interval at which UntilDurable polls the indexer. In a long run, the interval grows to the elapsed time
// divided by benchLooks.
const (
	benchPoll  = 5 * time.Millisecond
	benchLooks = 200
)

// UntilDurable waits until all advertisements up to the head of c are durable. It has no overall timeout, and fails only if ingest stops
// making progress. To keep the load on the indexer low, it asks for the overall progress only after the oldest ad and the head are both
// indexed, or when it is time to check for a stall.
func UntilDurable(t *testing.T, ix *Indexer, c *Chain, oldest cid.Cid) {
	t.Helper()
	start := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var last admin.Progress
	moved := start
	for ends := []cid.Cid{oldest, c.Head}; ; {
		for len(ends) > 0 && isIndexed(t, ix, ends[0]) {
			ends = ends[1:]
		}
		if len(ends) == 0 || time.Since(moved) > Patience {
			p, err := ix.API().Progress(t.Context(), c.ID)
			if err != nil && !errors.Is(err, admin.ErrNotFound) {
				t.Fatal(err)
			}
			if p.Durable == c.Head.String() {
				return
			}
			if p.Durable != last.Durable || p.Above != last.Above || p.Pending != last.Pending {
				last, moved = p, time.Now()
			}
			if time.Since(moved) > Patience {
				t.Fatalf("nothing goes on: %+v; see %s", p, ix.Stderr)
			}
		}
		timer.Reset(max(benchPoll, time.Since(start)/benchLooks))
		<-timer.C
	}
}

func isIndexed(t *testing.T, ix *Indexer, ad cid.Cid) bool {
	t.Helper()
	st, err := GetAdStatus(ix.Ingest, ad)
	if err != nil {
		t.Fatal(err)
	}
	return st.Indexed
}
