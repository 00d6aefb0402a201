package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/find"
)

// TestFrontendNeedsOnlyFindURLs uses a pool file that has no ingest or admin addresses. A frontend must query every indexer in the file,
// but an assigner must reject the file.
func TestFrontendNeedsOnlyFindURLs(t *testing.T) {
	withoutSettings(t)
	first := serveOne(t, idA)
	second := serveOne(t, idB)
	pool := filepath.Join(t.TempDir(), "pool.txt")
	if err := os.WriteFile(pool, []byte("find="+first+"\nfind="+second+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out, errs bytes.Buffer
	if code := run([]string{"signpost", "config", "check", "frontend", "--pool", pool}, &out, &errs); code != 0 {
		t.Fatalf("config check frontend: exit code %d: %s", code, &errs)
	}
	code := run([]string{"signpost", "config", "check", "assigner", "--pool", pool}, &out, &errs)
	if code != 2 || !strings.Contains(errs.String(), "no ingest") {
		t.Errorf("config check assigner: exit code %d, want 2 and the missing field: %s", code, &errs)
	}

	frontend := startApp(t, "frontend", "--listen", "127.0.0.1:0", "--drain-for", "0", "--pool", pool)
	client, err := find.NewClient(frontend.HTTP, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	mh, err := find.ParseKey(key)
	if err != nil {
		t.Fatal(err)
	}
	providers := make(map[string]bool)
	for result, err := range client.Find(t.Context(), mh) {
		if err != nil {
			t.Fatal(err)
		}
		providers[result.Provider.ID.String()] = true
	}
	if !providers[idA] || !providers[idB] {
		t.Errorf("the frontend returned providers %v, want one from each indexer", providers)
	}
}
