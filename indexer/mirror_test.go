package indexer

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestMirrorFailuresDoNotStopTheIndexer(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "a")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "b")
	bucket := func(h http.HandlerFunc) string {
		srv := httptest.NewServer(h)
		t.Cleanup(srv.Close)
		return "s3://box?endpoint=" + srv.URL
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, url := range map[string]string{
		"not a directory": file,
		"no bucket":       bucket(http.NotFound),
		"errors":          bucket(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }),
		"hangs":           bucket(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
		"hangs later": bucket(func(_ http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodHead {
				_, _ = io.Copy(io.Discard, r.Body)
				<-r.Context().Done()
			}
		}),
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, func(cfg *Config) { cfg.MirrorTo, cfg.MirrorFrom = url, url })
			if err := n.announce(vectorPublisher(t)); err != nil {
				t.Fatal(err)
			}
			n.waitIndexed(vectorHead)
			if n.ix.mirrorCheck().Look(time.Now()) == "" && n.ix.mirror.Status().Queued == 0 {
				t.Error("the indexer reports neither a failure nor a backlog")
			}
		})
	}
}
