package indexer

import (
	"net/http"
	"strconv"
	"testing"
)

// The publisher serves a stale head when the sync starts, as it would behind a cache.
func TestSyncWaitsForTheAdInAdcid(t *testing.T) {
	t.Parallel()
	n, a := startNode(t, nil), newAuthor(t)
	a.publish("old", "metadata")
	a.publish("new", "metadata")
	if err := a.mem.SetHead(a.ads[0]); err != nil {
		t.Fatal(err)
	}
	sync := func(query string, want int) {
		t.Helper()
		url := n.admin + "/ingest/sync/" + a.info.ID.String() + "?" + query
		if status, _, body := n.call(http.MethodPost, url, strconv.Quote(a.info.Addrs[0].String())); status != want {
			t.Fatalf("%s: got %d %s, want %d", query, status, body, want)
		}
	}
	sync("adcid=nonsense", http.StatusBadRequest)
	sync("adcid="+a.head.String(), http.StatusAccepted)
	n.eventually("the stale head is applied", func() bool { return n.ix.store.Progress(a.info.ID).Mark.Ad == a.ads[0] })
	if err := a.mem.SetHead(a.head); err != nil {
		t.Fatal(err)
	}
	n.eventually("the requested advertisement is applied", func() bool { return n.ix.store.Progress(a.info.ID).Mark.Ad == a.head })
}

func TestSyncDepthCountsFromAdcid(t *testing.T) {
	t.Parallel()
	n, a := startNode(t, nil), newAuthor(t)
	contexts := []string{"too old", "older", "requested", "newer", "newest"}
	for _, context := range contexts {
		a.publish(context, "metadata")
	}
	url := n.admin + "/ingest/sync/" + a.info.ID.String() + "?depth=2&adcid=" + a.ads[2].String()
	if status, _, body := n.call(http.MethodPost, url, strconv.Quote(a.info.Addrs[0].String())); status != http.StatusAccepted {
		t.Fatalf("got %d %s, want 202", status, body)
	}
	n.eventually("the head is applied", func() bool { return n.ix.store.Progress(a.info.ID).Mark.Ad == a.head })
	n.wantFound(map[string]string{"older": "metadata", "requested": "metadata", "newer": "metadata", "newest": "metadata"}, contexts...)
}
