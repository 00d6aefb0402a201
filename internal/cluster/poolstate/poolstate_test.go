package poolstate

import (
	"errors"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

func TestTombstonesAreDroppedOldestFirst(t *testing.T) {
	older, newer := Set{"live": {Stamp: 1, Value: "v"}}, make(Set)
	for n := range uint64(MaxTombstones) {
		older[fmt.Sprint("old ", n)] = Entry{Stamp: 2 + n}
		newer[fmt.Sprint("new ", n)] = Entry{Stamp: 2 + n + MaxTombstones}
	}
	want := maps.Clone(newer)
	want["live"] = older["live"]
	for _, got := range []Set{older.Merge(newer), newer.Merge(older), older.Merge(newer).Merge(older)} {
		if !maps.Equal(got, want) {
			t.Errorf("got %d entries, want the live one and the %d newest tombstones", len(got), MaxTombstones)
		}
	}
}

func TestIndexerMergesUpdatesAndKeepsThemAcrossRestarts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "state")
	start := func() Client {
		store, _ := Open(file)
		srv := httptest.NewServer(store)
		t.Cleanup(srv.Close)
		server, err := fetch.At(srv.URL, srv.Client(), "")
		if err != nil {
			t.Fatal(err)
		}
		server.Refused = admin.ReadError
		return Client{server}
	}
	c := start()
	for _, entries := range []Set{{"a": {Stamp: 2}}, {"a": {Stamp: 1, Value: "old"}, "b": {Stamp: 1, Value: "v"}}} {
		if err := c.UpdateState(t.Context(), Update{Entries: entries}); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.UpdateState(t.Context(), Update{Entries: Set{"b": {Stamp: maxStamp}}}); !errors.Is(err, admin.ErrBadRequest) {
		t.Errorf("a stamp that cannot be exceeded: got %v, want a refusal", err)
	}
	want := Set{"a": {Stamp: 2}, "b": {Stamp: 1, Value: "v"}}
	if got, err := start().PollState(t.Context(), Poll{}); err != nil || !maps.Equal(got.Entries, want) {
		t.Errorf("after a restart: got %v, %v; want %v", got.Entries, err, want)
	}
	if got, err := c.PollState(t.Context(), Poll{Have: []string{"", want.Digest()}}); err != nil || got.Entries != nil {
		t.Errorf("with a current digest: got %v, %v; want no entries", got.Entries, err)
	}
	if err := os.WriteFile(file, []byte(`{"a":`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := start().UpdateState(t.Context(), Update{Entries: want}); err != nil {
		t.Errorf("a damaged copy was not replaced: %v", err)
	}
}
