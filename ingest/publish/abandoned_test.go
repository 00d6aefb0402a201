package publish

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"sync/atomic"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// indexWith starts an index that answers lookups from the given contexts of p's provider.
func indexWith(t *testing.T, p *Publisher, contexts map[string]map[string]bool, requests *atomic.Int32) *find.Client {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		mh, err := multihash.FromB58String(path.Base(r.URL.Path))
		if err != nil { // a batch, which storetheindex does not support either
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		result := find.MultihashResult{Multihash: mh}
		for id, has := range contexts {
			if has[string(mh)] {
				result.ProviderResults = append(result.ProviderResults, find.ProviderResult{
					ContextID: []byte(id), Metadata: p.current.Load().metadata, Provider: &peer.AddrInfo{ID: p.provider},
				})
			}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"MultihashResults": []find.MultihashResult{result}})
	}))
	t.Cleanup(server.Close)
	client, err := find.NewClient(server.URL, server.Client())
	must(t, err)
	return client
}

func TestAbandonedVersionIsWithdrawn(t *testing.T) {
	for _, files := range []int{10, 300} {
		cfg, backup, dir := testConfig(t.TempDir()), t.TempDir(), site(t, "page", files)
		p := openUnsynced(t, cfg)
		first, _ := updatePath(t, p, dir)
		must(t, os.CopyFS(backup, os.DirFS(cfg.Dir)))
		setFile(t, dir, "0/0", "only on the abandoned branch")
		updatePath(t, p, dir)
		unrelated := string(add(t, p, tempFile(t, "unrelated", []byte("published after the backup"))).ContextID)
		contexts := indexer(t, p)

		cfg.Dir = backup
		p = openUnsynced(t, cfg)
		forkHeight, requests := p.current.Load().ads, new(atomic.Int32)
		indexes := []*find.Client{indexWith(t, p, contexts, requests)}
		must(t, p.Readvertise(t.Context(), [][]byte{first.ContextID}))
		setFile(t, dir, "0/0", "after the restore")
		updatePath(t, p, dir)
		must(t, p.SupersedeAbandoned(t.Context(), []string{dir}, indexes))
		requests.Store(0)
		must(t, p.SupersedeAbandoned(t.Context(), []string{dir}, indexes))
		if got := requests.Load(); got > 0 {
			t.Errorf("%d files: got %d requests from the second call, want none", files, got)
		}
		updatePath(t, p, dir)

		for _, ad := range walk(t, p)[forkHeight:] {
			if ad.IsRm {
				delete(contexts, string(ad.ContextID))
			}
		}
		if contexts[unrelated] == nil {
			t.Errorf("%d files: unrelated content was withdrawn", files)
		}
		delete(contexts, unrelated)
		maps.Copy(contexts, indexer(t, p))
		if got, want := findable(contexts), served(t, p); !maps.Equal(got, want) {
			t.Errorf("%d files: got %d findable multihashes, want the %d served ones", files, len(got), len(want))
		}
	}
}
