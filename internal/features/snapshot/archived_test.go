package snapshot

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
)

// TestArchivedFilesAreNotDamaged uses a bucket whose lifecycle rule archives every object that has one of the prefixes.
func TestArchivedFilesAreNotDamaged(t *testing.T) {
	for _, prefix := range []string{"/backup/p/files/", "/backup/p/"} {
		var written, archived sync.Map
		srv := s3Server(t, func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if _, ok := archived.Load(r.URL.Path); ok && r.Method == http.MethodGet {
					w.WriteHeader(http.StatusForbidden)
					io.WriteString(w, "<Error><Code>InvalidObjectState</Code><Message>The operation is not valid</Message></Error>")
					return
				}
				if r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, prefix) {
					written.Store(r.URL.Path, true)
				}
				h.ServeHTTP(w, r)
			})
		})
		url, c := "s3://backup/p?endpoint="+srv.URL, smallCheckpoint(3)
		first := take(t, url, c)
		for name := range written.Range {
			archived.Store(name, true)
		}
		if again := take(t, url, c, func(cfg *TakeConfig) { cfg.Keep = 2 }); again.CopiedFiles != 0 {
			t.Errorf("%s: %d archived files were copied again, want none", prefix, again.CopiedFiles)
		}
		_, err := Restore(t.Context(), RestoreConfig{URL: url, Dir: t.TempDir(), Secret: testSecret})
		if errors.Is(err, ErrDamaged) || !strings.Contains(fmt.Sprint(err), "is archived") {
			t.Errorf("%s: got the error %v from a restore, want one that names the archive", prefix, err)
		}
		archived.Clear()
		wantRestored(t, url, first.Manifest.ID, c)
	}
}
