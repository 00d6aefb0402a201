package e2e

import (
	"bytes"
	"net/http"
	"testing"
)

// TestStandaloneIndexerServesWhatAFrontendServes compares a standalone indexer with a frontend that queries only that indexer.
func TestStandaloneIndexerServesWhatAFrontendServes(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	ix := startIndexer(t, dir, "indexer")
	c := newChain(t, "provider")
	known := multihashes("known", 1)
	c.add("context", known)
	indexedAt(t, ix, c)
	frontend := startFrontend(t, dir, writePool(t, dir, ix))

	content, provider := raw(known[0]).String(), c.id.String()
	for _, path := range []string{
		"/routing/v1/providers/" + content,
		"/routing/v1/providers/" + content + "?filter-protocols=transport-unheard-of",
		"/routing/v1/providers/" + raw(multihashes("unknown", 1)[0]).String(),
		"/routing/v1/providers/not-a-cid",
		"/routing/v1/peers/" + provider,
		"//routing/v1/providers/" + content,
	} {
		for _, accept := range []string{asJSON, asNDJSON} {
			got, want := mustGet(t, ix.Find+path, accept), mustGet(t, frontend+path, accept)
			if got.status != want.status || !bytes.Equal(got.body, want.body) {
				t.Errorf("%s as %s: got %d %s, want %d %s", path, accept, got.status, got.body, want.status, want.body)
			}
		}
	}

	for path, want := range map[string]string{
		"/?q=" + content:        `href="provider/` + provider,
		"/provider/" + provider: c.head.String(),
	} {
		if got := mustGet(t, ix.Find+path, "text/html"); got.status != http.StatusOK || !bytes.Contains(got.body, []byte(want)) {
			t.Errorf("%s: got %d, want 200 and a page with %s:\n%s", path, got.status, want, got.body)
		}
	}
	commandOK(t, "status", provider, "--find", ix.Find)

	check, err := http.NewRequest(http.MethodPost, ix.Find+"/check/"+raw(multihashes("unknown", 1)[0]).String()+"/"+provider, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := do(check); err != nil || !bytes.Contains(got.body, []byte("not known to have the content")) {
		t.Errorf("check of unknown content: got %d %s, %v", got.status, got.body, err)
	}
}

// TestPoolIndexerDoesNotActAsAnIndex checks that clients and caches cannot mistake a miss at one indexer for a miss in the whole pool.
func TestPoolIndexerDoesNotActAsAnIndex(t *testing.T) {
	t.Parallel()
	ix := startIndexer(t, workDir(t), "indexer", "--assigned-only")
	unknown := raw(multihashes("unknown", 1)[0]).String()
	for _, path := range []string{"/cid/" + unknown, "/routing/v1/providers/" + unknown} {
		got := mustGet(t, ix.Find+path, asJSON)
		if lifetime := got.header.Get("Cache-Control"); got.status != http.StatusNotFound || lifetime != "" {
			t.Errorf("%s: got %d with Cache-Control %q, want 404 without it", path, got.status, lifetime)
		}
	}
}
