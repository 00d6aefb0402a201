package admin

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

// namedPeer returns a valid peer ID that embeds name. For names of equal length, the IDs sort in the same order as the names.
func namedPeer(t *testing.T, name string) peer.ID {
	t.Helper()
	mh, err := multihash.Sum([]byte(name), multihash.IDENTITY, -1)
	if err != nil {
		t.Fatal(err)
	}
	return peer.ID(mh)
}

// pageClient returns a client for a fake indexer that serves a paginated coverage report. The indexer responds with the page that pageFor
// returns for the request's cursor, or with 503 if that page is nil.
func pageClient(t *testing.T, pageFor func(cursor string) *Coverage) *Client {
	t.Helper()
	indexer := namedPeer(t, "indexer")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := pageFor(r.URL.Query().Get("since"))
		if page == nil {
			http.Error(w, "busy", http.StatusServiceUnavailable)
			return
		}
		page.ID = indexer
		if err := json.NewEncoder(w).Encode(page); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)
	c, err := NewClient(server.URL, server.Client(), "")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestReportPagesAreJoined(t *testing.T) {
	a, b, c := namedPeer(t, "a"), namedPeer(t, "b"), namedPeer(t, "c")
	for _, test := range []struct {
		name        string
		cursor      string
		pages       map[string]*Coverage
		wantSince   string
		wantListed  []peer.ID
		wantRemoved []peer.ID
	}{
		{
			name: "a complete report omits a publisher that a later page removes",
			pages: map[string]*Coverage{
				"":  {Publishers: []CoveredPublisher{{Publisher: a}, {Publisher: b}}, Cursor: "1", More: true},
				"1": {Since: "1", Publishers: []CoveredPublisher{{Publisher: c}}, Removed: []peer.ID{a}, Cursor: "2"},
			},
			wantListed: []peer.ID{b, c},
		},
		{
			name:   "a list of changes keeps its removals",
			cursor: "1",
			pages: map[string]*Coverage{
				"1": {Since: "1", Removed: []peer.ID{a, b}, Cursor: "2", More: true},
				"2": {Since: "2", Publishers: []CoveredPublisher{{Publisher: b}}, Cursor: "3"},
			},
			wantSince:   "1",
			wantListed:  []peer.ID{b},
			wantRemoved: []peer.ID{a},
		},
		{
			name:   "the pages from before a restart are discarded",
			cursor: "1",
			pages: map[string]*Coverage{
				"1": {Since: "1", Publishers: []CoveredPublisher{{Publisher: a}}, Cursor: "2", More: true},
				"2": {Publishers: []CoveredPublisher{{Publisher: c}}, Cursor: "new"},
			},
			wantListed: []peer.ID{c},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, err := pageClient(t, func(cursor string) *Coverage { return test.pages[cursor] }).CoverageSince(t.Context(), test.cursor)
			if err != nil {
				t.Fatal(err)
			}
			var listed []peer.ID
			for _, p := range got.Publishers {
				listed = append(listed, p.Publisher)
			}
			if got.Since != test.wantSince || !slices.Equal(listed, test.wantListed) || !slices.Equal(got.Removed, test.wantRemoved) {
				t.Errorf("got %v and the removals %v since %q, want %v and %v since %q",
					listed, got.Removed, got.Since, test.wantListed, test.wantRemoved, test.wantSince)
			}
		})
	}
}

func TestReportPagesThatDoNotFollowEachOtherAreRejected(t *testing.T) {
	for _, test := range []struct {
		name   string
		second Coverage
		want   string
	}{
		{"changes since another cursor", Coverage{Since: "7", Cursor: "8"}, "not requested"},
		{"no next cursor", Coverage{Since: "1", More: true}, "no cursor"},
		{"the same cursor again", Coverage{Since: "1", Cursor: "1", More: true}, "no cursor"},
	} {
		t.Run(test.name, func(t *testing.T) {
			pages := map[string]*Coverage{"": {Cursor: "1", More: true}, "1": &test.second}
			_, err := pageClient(t, func(cursor string) *Coverage { return pages[cursor] }).Coverage(t.Context())
			if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want ErrUnavailable with %q", err, test.want)
			}
		})
	}
}

func TestReportPagesResumeAfterAFailedCall(t *testing.T) {
	a, b := namedPeer(t, "a"), namedPeer(t, "b")
	var firstPages atomic.Int32
	var recovered atomic.Bool
	c := pageClient(t, func(cursor string) *Coverage {
		if cursor == "" {
			firstPages.Add(1)
			return &Coverage{Publishers: []CoveredPublisher{{Publisher: a}}, Cursor: "1", More: true}
		}
		if !recovered.Load() {
			return nil
		}
		return &Coverage{Since: "1", Publishers: []CoveredPublisher{{Publisher: b}}, Cursor: "2"}
	})
	if _, err := c.Coverage(t.Context()); err == nil {
		t.Fatal("got a report although its second page failed")
	}
	recovered.Store(true)
	got, err := c.Coverage(t.Context())
	if err != nil || len(got.Publishers) != 2 {
		t.Errorf("got %v, %v, want both publishers", got.Publishers, err)
	}
	if n := firstPages.Load(); n != 1 {
		t.Errorf("the first page was requested %d times, want once", n)
	}
}
