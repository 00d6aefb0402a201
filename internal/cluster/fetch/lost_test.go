package fetch

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// forbiddenTransport fails the test if it gets a request.
type forbiddenTransport struct{ t *testing.T }

func (f forbiddenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	f.t.Errorf("got a request for %s, want none", r.URL)
	return nil, errors.ErrUnsupported
}

func TestLostIndexerGetsNoRequest(t *testing.T) {
	s, err := At(lost.Indexer("12D3KooW").URL(), &http.Client{Transport: forbiddenTransport{t}}, "")
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Do(t.Context(), Ask{Path: "/health"}, nil)
	if !errors.Is(err, lost.ErrNoAddress) || strings.Contains(err.Error(), ".invalid") {
		t.Errorf("got %v, want %v", err, lost.ErrNoAddress)
	}
}
