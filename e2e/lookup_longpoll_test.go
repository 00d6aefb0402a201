package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"golang.org/x/sync/errgroup"
)

// awaitAds sends one long poll, in the batch form if there are several advertisements, and returns their states.
func awaitAds(base, wait string, ads ...cid.Cid) (string, error) {
	req, err := http.NewRequest(http.MethodGet, base+"/sync/status/ad/"+ads[0].String()+"?wait="+wait, nil)
	if len(ads) > 1 {
		var texts []string
		for _, ad := range ads {
			texts = append(texts, ad.String())
		}
		body := `{"Ads":["` + strings.Join(texts, `","`) + `"]}`
		req, err = http.NewRequest(http.MethodPost, base+"/sync/status/ad?wait="+wait, strings.NewReader(body))
	}
	if err != nil {
		return "", err
	}
	a, err := do(req)
	if err != nil {
		return "", err
	}
	var got struct {
		State    string
		Statuses []struct{ State string }
	}
	if err := json.Unmarshal(a.body, &got); err != nil || a.header.Get("Cache-Control") != "no-store" {
		return "", fmt.Errorf("got %d %v %s, want JSON with no-store", a.status, a.header, a.body)
	}
	for _, status := range got.Statuses {
		got.State += " " + status.State
	}
	return strings.TrimSpace(got.State), nil
}

// TestContentIsFoundWhenALongPollReturns starts long polls before the announce. When one returns, the first lookup must
// find the content at every frontend, including one that answers misses from its filters.
func TestContentIsFoundWhenALongPollReturns(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	secret := filepath.Join(dir, "index-secret")
	p := &pool{dir: dir}
	for _, name := range []string{"indexer-1", "indexer-2"} {
		p.indexers = append(p.indexers, startIndexer(t, dir, name, "--assigned-only", "--index-secret", secret))
	}
	p.file = writePool(t, dir, p.indexers...)
	p.startAssigner(t, anyPort, "--replication", "2")
	frontends := []string{
		startFrontend(t, dir, p.file),
		spawn(t, dir, "filtering", "frontend", "--listen", anyPort, "--pool", p.file, "--index-secret", secret).ready().HTTP,
	}

	c := newChain(t, "uploader")
	mhs := multihashes("upload", 5)
	good := c.add("upload", mhs)
	invalid := c.ad("without metadata", c.entries(multihashes("bad", 5), 5)[0])
	invalid.Metadata = nil
	bad := c.push(invalid)
	content := make(index).with(newHolding(c.id, []byte("upload"), bitswap), mhs)

	var waiters errgroup.Group
	for _, base := range append([]string{p.announce, p.indexers[0].Find, p.indexers[1].Ingest}, frontends...) {
		for want, ads := range map[string][]cid.Cid{"indexed": {good}, "indexed skipped": {good, bad}} {
			waiters.Go(func() error {
				if got, err := awaitAds(base, "50s", ads...); err != nil || got != want {
					return fmt.Errorf("long poll at %s: got %q, %v; want %q", base, got, err, want)
				}
				for _, frontend := range frontends {
					if err := content.check(frontend); err != nil {
						return fmt.Errorf("after the long poll at %s: %w", base, err)
					}
				}
				return nil
			})
		}
	}
	if got, err := awaitAds(frontends[0], "300ms", good); err != nil || got != "unknown" {
		t.Errorf("before the announce: got %q, %v; want unknown", got, err)
	}
	c.announce(p.announce)
	if err := waiters.Wait(); err != nil {
		t.Error(err)
	}
}
