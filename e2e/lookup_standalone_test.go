package e2e

import (
	"bytes"
	"net/http"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestStandaloneIndexerServesWhatAFrontendServes compares a standalone indexer with a frontend that queries only that indexer.
func TestStandaloneIndexerServesWhatAFrontendServes(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	c := harness.NewChain(t, "provider")
	known := harness.Multihashes("known", 1)
	c.Add("context", known)
	harness.IndexedAt(t, ix, c)
	frontend := harness.StartFrontend(t, dir, harness.WritePool(t, dir, ix))

	content, provider := harness.Raw(known[0]).String(), c.ID.String()
	for _, path := range []string{
		"/routing/v1/providers/" + content,
		"/routing/v1/providers/" + content + "?filter-protocols=transport-unheard-of",
		"/routing/v1/providers/" + harness.Raw(harness.Multihashes("unknown", 1)[0]).String(),
		"/routing/v1/providers/not-a-cid",
		"/routing/v1/peers/" + provider,
		"//routing/v1/providers/" + content,
	} {
		for _, accept := range []string{harness.AsJSON, harness.AsNDJSON} {
			got, want := harness.MustGet(t, ix.Find+path, accept), harness.MustGet(t, frontend+path, accept)
			if got.Status != want.Status || !bytes.Equal(got.Body, want.Body) {
				t.Errorf("%s as %s: got %d %s, want %d %s", path, accept, got.Status, got.Body, want.Status, want.Body)
			}
		}
	}

	for path, want := range map[string]string{
		"/?q=" + content:        `href="provider/` + provider,
		"/provider/" + provider: c.Head.String(),
	} {
		if got := harness.MustGet(t, ix.Find+path, "text/html"); got.Status != http.StatusOK || !bytes.Contains(got.Body, []byte(want)) {
			t.Errorf("%s: got %d, want 200 and a page with %s:\n%s", path, got.Status, want, got.Body)
		}
	}
	harness.CommandOK(t, "status", provider, "--find", ix.Find)

	check, err := http.NewRequest(http.MethodPost, ix.Find+"/check/"+harness.Raw(harness.Multihashes("unknown",
		1)[0]).String()+"/"+provider, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := harness.Do(check); err != nil || !bytes.Contains(got.Body, []byte("not known to have the content")) {
		t.Errorf("check of unknown content: got %d %s, %v", got.Status, got.Body, err)
	}
}

// TestPoolIndexerDoesNotActAsAnIndex checks that clients and caches cannot mistake a miss at one indexer for a miss in the whole pool.
func TestPoolIndexerDoesNotActAsAnIndex(t *testing.T) {
	t.Parallel()
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer", "--assigned-only")
	unknown := harness.Raw(harness.Multihashes("unknown", 1)[0]).String()
	for _, path := range []string{"/cid/" + unknown, "/routing/v1/providers/" + unknown} {
		got := harness.MustGet(t, ix.Find+path, harness.AsJSON)
		if lifetime := got.Header.Get("Cache-Control"); got.Status != http.StatusNotFound || lifetime != "" {
			t.Errorf("%s: got %d with Cache-Control %q, want 404 without it", path, got.Status, lifetime)
		}
	}
}
