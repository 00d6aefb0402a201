package publisher

import (
	"io"
	"slices"
	"strings"
	"testing"
)

func TestDefaultAnnounceGoesToFirstLocalIndex(t *testing.T) {
	s := newListServer(t, Order{}, "$A")
	s.LocalReceivers = []string{"http://down", "http://unrelated", "http://current", "http://empty"}
	var said strings.Builder
	err := s.announceFor(t.Context(), Order{Announce: s.LocalReceivers[:1], Wait: true}, NewReporter(io.Discard, &said, false))
	if err != nil || !strings.HasSuffix(said.String(), " to http://current\n") {
		t.Errorf("got %q and error %v, want an announce to http://current", said.String(), err)
	}
}

func TestLocalURLsOmitOtherMachines(t *testing.T) {
	got := LocalURLs([]string{"none", "", "https://example.com", " localhost:8080/", "http://[::1]:3000"})
	if want := []string{"http://localhost:8080", "http://[::1]:3000"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
