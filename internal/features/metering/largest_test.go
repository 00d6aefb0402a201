package metering

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

func providerID(n int) peer.ID { return peer.ID(fmt.Sprintf("\x00\x05%05d", n)) }

// reportWith returns a report in which provider n has slots[n] entries.
func reportWith(slots ...uint64) *Report {
	var r Report
	for n, count := range slots {
		r.Providers = append(r.Providers, Provider{ProviderID: providerID(n).String(), Multihashes: count, Slots: count})
		r.Totals.Active.Slots += count
	}
	r.SortProviders()
	return &r
}

func TestLargestAddsUpTheIndexers(t *testing.T) {
	got := Largest(2, reportWith(30, 20, 0), reportWith(0, 30, 20))
	want := []admin.ProviderSize{{Provider: providerID(1), Entries: 50, Share: 0.5}, {Provider: providerID(0), Entries: 30, Share: 0.3}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := Largest(2, reportWith(0)); len(got) > 0 {
		t.Errorf("got %v for a provider without content, want nothing", got)
	}
}

func TestHeadOfManyProvidersIsShortAndHasTheirTotal(t *testing.T) {
	report := reportWith(append(slices.Repeat([]uint64{1}, 20_000), 60_000)...)
	getReport := func(context.Context, http.Header) (*Report, error) { return report, nil }
	served := httptest.NewServer(Handler(getReport, http.NotFoundHandler()))
	defer served.Close()
	server, err := fetch.At(served.URL, served.Client(), "")
	if err != nil {
		t.Fatal(err)
	}
	head, err := FetchHead(t.Context(), server)
	if err != nil || len(head.Providers) != headLength {
		t.Fatalf("got %d providers and the error %v, want %d", len(head.Providers), err, headLength)
	}
	if got, want := Describe(Largest(1, head)), "largest providers: "+providerID(20_000).String()+" (75 %)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
