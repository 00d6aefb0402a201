package mirror

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/network/objects"
)

// reference imitates the mirror server of storetheindex, which ignores ranges and always sends complete files.
func reference(files map[string][]byte) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/carmirror/", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("list") != "" {
			w.Header().Set("Content-Type", "application/x-ndjson")
			return
		}
		name := strings.TrimPrefix(r.URL.Path, "/carmirror/")
		file, ok := files[name]
		if !ok {
			http.Error(w, "file does not exist", http.StatusNotFound)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("X-Filestore-Path", name)
		w.Header().Set("Content-Length", fmt.Sprint(len(file)))
		w.Header().Set("Trailer", "X-Filestore-Stream-Error")
		w.Write(file)
	})
	return mux
}

func TestServerOfReferenceIsRead(t *testing.T) {
	plain, zipped := adOf(1, 3), adOf(2, 30)
	file := func(blocks []block) []byte { return writeAsReference(t, filepath.Join(t.TempDir(), "x"), blocks) }
	m := openAs(t, Config{URL: serve(t, reference(map[string][]byte{
		plain[0].c.String() + ".car": file(plain), zipped[0].c.String() + ".car.gz": zip(file(zipped)),
	}))})
	expect(t, m, plain)
	expect(t, m, zipped)
	if _, err := m.Ad(t.Context(), blockOf(9, 9).c); !errors.Is(err, ErrNotFound) {
		t.Errorf("missing: %v", err)
	}
}

// TestAdsAreReadOverOneConnection checks that the connection is reused, although Ad reads only the start of each file.
func TestAdsAreReadOverOneConnection(t *testing.T) {
	m := open(t, Config{URL: t.TempDir()})
	var connections atomic.Int32
	srv := httptest.NewUnstartedServer(handlerOf(t, m))
	srv.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	srv.Start()
	t.Cleanup(srv.Close)
	reader := openAs(t, Config{URL: srv.URL})
	connections.Store(0) // ignores the connection of the initial list request
	for seed := range uint64(20) {
		blocks := adOf(seed, 30)
		write(t, m, blocks)
		if _, err := reader.Ad(t.Context(), blocks[0].c); err != nil {
			t.Fatal(err)
		}
		if _, err := reader.Ad(t.Context(), blocks[1].c); !errors.Is(err, ErrNotFound) {
			t.Fatal(err)
		}
	}
	if n := connections.Load(); n > 1 {
		t.Errorf("%d connections", n)
	}
}

func TestServerThatIsNotAMirrorIsRejected(t *testing.T) {
	for name, h := range map[string]http.Handler{
		"404": http.NotFoundHandler(),
		"a page for everything": http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, "<html>welcome</html>")
		}),
		"an endless page": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			for r.Context().Err() == nil {
				if _, err := w.Write(make([]byte, 64<<10)); err != nil {
					return
				}
			}
		}),
		"no lists": http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }),
	} {
		t.Run(name, func(t *testing.T) {
			m, err := Open(t.Context(), Config{URL: serve(t, h) + "/some/path"})
			if err == nil {
				m.Close()
				t.Fatal("it is opened")
			}
			if text := err.Error(); !strings.Contains(text, "/some/path/") || !strings.Contains(text, "no CAR mirror") || !strings.Contains(text, Path) || len(text) > 2000 {
				t.Error(text)
			}
		})
	}
	if _, err := Open(t.Context(), Config{URL: serve(t, reference(nil)), SpoolDir: t.TempDir()}); err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("a mirror to write to: %v", err)
	}
	if _, err := NewHandler(openAs(t, Config{URL: serve(t, reference(nil))})); err == nil {
		t.Error("a mirror on a server is served again")
	}
}

// TestServerMayBeDownAtOpen checks that opening succeeds while the server is down. It may come up later, for example when all
// indexers of a pool start together.
func TestServerMayBeDownAtOpen(t *testing.T) {
	blocks := adOf(1, 2)
	file := writeAsReference(t, filepath.Join(t.TempDir(), "x"), blocks)
	up := reference(map[string][]byte{blocks[0].c.String() + ".car": file})
	var isUp atomic.Bool
	base := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isUp.Load() {
			http.Error(w, "starting", http.StatusServiceUnavailable)
			return
		}
		up.ServeHTTP(w, r)
	}))
	var log bytes.Buffer
	m := openAs(t, Config{URL: base, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if text := log.String(); !strings.Contains(text, "is not responding") || !strings.Contains(text, base) {
		t.Errorf("logged: %s", text)
	}
	isUp.Store(true)
	expect(t, m, blocks)

	gone := httptest.NewServer(nil)
	gone.Close()
	if _, err := openAs(t, Config{URL: gone.URL}).Ad(t.Context(), blocks[0].c); err == nil || errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt) {
		t.Errorf("nobody listens: %v", err)
	}
}

// TestServerIsSkippedAfterStall checks that after a stall, the next reads skip the mirror instead of waiting for it.
func TestServerIsSkippedAfterStall(t *testing.T) {
	var asked atomic.Int32
	blocks := adOf(1, 0)
	m := openAs(t, Config{StallTimeout: 20 * time.Millisecond, URL: serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("list") {
			w.Header().Set("Content-Type", "application/x-ndjson")
			return
		}
		asked.Add(1)
		<-r.Context().Done()
	}))})
	start := time.Now()
	m.now = func() time.Time { return start }
	if _, err := m.Ad(t.Context(), blocks[0].c); !errors.Is(err, objects.ErrStalled) {
		t.Errorf("first: %v", err)
	}
	for range 10 {
		if _, err := m.Ad(t.Context(), blocks[0].c); !errors.Is(err, ErrNotFound) {
			t.Errorf("next: %v", err)
		}
	}
	m.now = func() time.Time { return start.Add(time.Minute) }
	if _, err := m.Ad(t.Context(), blocks[0].c); !errors.Is(err, objects.ErrStalled) {
		t.Errorf("a minute later: %v", err)
	}
	if n := asked.Load(); n > 2 {
		t.Errorf("asked %d times", n)
	}
}

// TestServerEndlessFilesAreAbandoned serves a valid ad that is followed by an endless stream of blocks. The ad must be readable, but
// reading its entries or the head must fail with ErrCorrupt.
func TestServerEndlessFilesAreAbandoned(t *testing.T) {
	ad, tiny := adOf(1, 0), blockOf(2, 1)
	start := cutIndex(writeAsReference(t, filepath.Join(t.TempDir(), "x"), ad))
	more := bytes.Repeat(append([]byte{37}, append(tiny.c.Bytes(), tiny.data...)...), 1000)
	m := openAs(t, Config{MaxFileBytes: 1 << 20, Uncompressed: true, URL: serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("list") {
			w.Header().Set("Content-Type", "application/x-ndjson")
		}
		if _, err := w.Write(start); err != nil {
			return
		}
		for r.Context().Err() == nil {
			if _, err := w.Write(more); err != nil {
				return
			}
		}
	}))})
	if b, err := m.Ad(t.Context(), ad[0].c); err != nil || !bytes.Equal(b, ad[0].data) {
		t.Errorf("the ad: %d bytes, %v", len(b), err)
	}
	if _, err := entries(t, m, ad[0].c).Block(blockOf(3, 3).c); !errors.Is(err, ErrCorrupt) {
		t.Errorf("entries: %v", err)
	}
	if _, err := m.Head(t.Context(), "provider"); !errors.Is(err, ErrCorrupt) {
		t.Errorf("head: %v", err)
	}
}
