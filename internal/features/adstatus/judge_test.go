package adstatus

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/find"
)

// TestPublisherStatusCombinesIndexers checks the combined status of a publisher. If only a frozen indexer has processed the newest ads,
// the publisher is reported as waiting. It is reported as indexed once another indexer has taken over.
func TestPublisherStatusCombinesIndexers(t *testing.T) {
	const frozen = `{"Readings":[{"Indexer":"%[1]s","Publisher":"%[1]s","Frozen":true,"Role":"%[2]s","Mark":"old","Height":3,"LeftOut":2}]}`
	const owner = `{"Readings":[{"Indexer":"12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw","Publisher":"%[1]s","Role":"owner","Continued":"%[1]s","Mark":"new","Height":5}]}`
	serve := func(status, record string) Indexer {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body := status
			if strings.HasPrefix(r.URL.Path, "/providers/") {
				body = record
			}
			if body == "" {
				http.NotFound(w, r)
				return
			}
			fmt.Fprint(w, body)
		}))
		t.Cleanup(srv.Close)
		return Indexer{Find: srv.URL}
	}
	gone := Indexer{Find: "http://127.0.0.1:1"}
	record := `{"AddrInfo":{"ID":"` + somebody + `","Addrs":[]},"LastAdvertisement":{"/":"` + anAd + `"},"LastAdvertisementTime":"2026-01-02T03:04:05Z","FrozenAt":%s}`
	for _, c := range []struct {
		name     string
		indexers []Indexer
		want     string
	}{
		{"bound to a frozen indexer", []Indexer{serve(fmt.Sprintf(frozen, somebody, "owner"), "")}, "is waiting for an indexer that can ingest it"},
		{"another goes on", []Indexer{serve(fmt.Sprintf(frozen, somebody, "holder"), ""), serve(fmt.Sprintf(owner, somebody), "")}, "Clients find all of its content."},
		{"the other does not answer", []Indexer{serve(fmt.Sprintf(frozen, somebody, "holder"), ""), gone}, "have not reported enough"},
		{"a frozen storetheindex", []Indexer{serve("{}", fmt.Sprintf(record, `{"/":"`+otherAd+`"},"FrozenAtTime":"2026-01-01T00:00:00Z"`))}, "New content is waiting"},
		{"a storetheindex", []Indexer{serve("{}", fmt.Sprintf(record, "null"))}, "Clients find all of its content."},
	} {
		source := NewPool(func() []Indexer { return c.indexers }, nil)
		r, _ := Explain(t.Context(), one{find.ProviderInfo{}}, source, somebody)
		if said := strings.Join(r.Lines, " "); !strings.Contains(said, c.want) {
			t.Errorf("%s: %q, want %q", c.name, said, c.want)
		}
	}
}
