package checkpoints

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/internal/network/s3client"
)

const privateKey = "the private key"

// dataDir returns a data directory with an identity key, and the checkpoint "ID" with one table.
func dataDir(t *testing.T, table []byte) string {
	dir := t.TempDir()
	rows := filepath.Join(dir, backupfile.Checkpoints, "ID", "rows")
	err := errors.Join(
		os.MkdirAll(rows, 0o700),
		os.WriteFile(filepath.Join(rows, "1.sst"), table, 0o600),
		os.WriteFile(filepath.Join(dir, "identity.key"), []byte(privateKey), 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func clientOf(t *testing.T, h http.Handler) Client {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return Client{HTTP: server.Client(), URL: server.URL, ID: "ID"}
}

func TestLargeFileOutlastsATruncatedResponse(t *testing.T) {
	t.Parallel()
	want := make([]byte, 2*chunkBytes+17)
	rand.Read(want)
	h := Handler(dataDir(t, want))
	var requests atomic.Int32
	c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 3 {
			w.WriteHeader(http.StatusPartialContent)
			return
		}
		h.ServeHTTP(w, r)
	}))
	files, err := c.List(t.Context())
	if err != nil || len(files) != 1 {
		t.Fatalf("got the files %v and the error %v, want one file", files, err)
	}
	r := c.Open(t.Context(), files[0])
	for _, offset := range []int64{0, chunkBytes - 1} { // an upload to a bucket reads a file twice
		_, seekErr := r.Seek(offset, io.SeekStart)
		got, err := io.ReadAll(r)
		if err = errors.Join(seekErr, err); err != nil || !bytes.Equal(got, want[offset:]) {
			t.Errorf("from offset %d: got %d bytes and the error %v, want the file's content", offset, len(got), err)
		}
	}
}

func TestShortFileIsAnError(t *testing.T) {
	t.Parallel()
	c := clientOf(t, Handler(dataDir(t, []byte("short"))))
	if got, err := io.ReadAll(c.Open(t.Context(), File{Path: "rows/1.sst", Bytes: 100})); err == nil || s3client.IsTransient(err) {
		t.Errorf("got %q and %v, want an error that is no outage of a bucket", got, err)
	}
}

func TestMissingCheckpointIsAnError(t *testing.T) {
	if _, err := clientOf(t, Handler(t.TempDir())).List(t.Context()); err == nil {
		t.Errorf("got %v, want the error of a missing checkpoint", err)
	}
}

func TestOnlyCheckpointsAreServed(t *testing.T) {
	h := Handler(dataDir(t, nil))
	for _, path := range []string{"../identity.key", "%2e%2e", "%2e%2e/identity.key", "ID/..%2f..%2fidentity.key"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, Path+path, nil))
		if w.Code == http.StatusOK {
			t.Errorf("%s: got status 200 and %q, want an error", path, w.Body)
		}
	}
}
