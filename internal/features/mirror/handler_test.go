package mirror

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

func handlerOf(t testing.TB, m *Mirror) *Handler {
	t.Helper()
	h, err := NewHandler(m)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// serve serves h until the test ends, and returns its base URL.
func serve(t testing.TB, h http.Handler) string {
	t.Helper()
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return srv.URL
}

func TestHandlerServesWithAndWithoutPath(t *testing.T) {
	provider, err := peer.Decode("12D3KooWNaMHeXWQbN7WP2Cm8rzdRhEBVFn7hkuRWmTGBKWDkTGc")
	if err != nil {
		t.Fatal(err)
	}
	eachPlace(t, func(t *testing.T, cfg Config) {
		m := open(t, cfg)
		base := serve(t, handlerOf(t, m))
		ads := [][]block{adOf(1, 0), adOf(2, 3), adOf(3, 40)}
		for _, blocks := range ads {
			write(t, m, blocks)
		}
		if err := m.SetHead(t.Context(), provider, ads[2][0].c); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"", "/", "/carmirror", "/carmirror/"} {
			url := base + path
			if path == "" {
				url = strings.TrimPrefix(url, "http://")
			}
			reader := openAs(t, Config{URL: url})
			for _, blocks := range ads {
				expect(t, reader, blocks)
			}
			if head, err := reader.Head(t.Context(), provider); err != nil || head != ads[2][0].c {
				t.Errorf("%q: head %s, %v", path, head, err)
			}
			has, err := reader.Has(t.Context(), ads[0][0].c)
			lacks, missing := reader.Has(t.Context(), blockOf(9, 9).c)
			if err != nil || missing != nil || !has || lacks {
				t.Errorf("%q: has %t, %v; has what is missing %t, %v", path, has, err, lacks, missing)
			}
		}
	})
}

// answer returns the handler's response to one request.
func answer(h http.Handler, method, target string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, target, nil))
	return w
}

// TestResponsesMatchReference checks that statuses, headers and lists match storetheindex, and that only the mirror's own files
// are served.
func TestResponsesMatchReference(t *testing.T) {
	eachPlace(t, func(t *testing.T, cfg Config) {
		m := open(t, cfg)
		blocks := adOf(1, 3)
		write(t, m, blocks)
		h := handlerOf(t, m)
		names, err := m.names(blocks[0].c)
		if err != nil {
			t.Fatal(err)
		}
		name := names[0]
		if dir := Dir(cfg.URL); dir != "" {
			for _, other := range []string{"secret", "x.car/y.car", ".hidden.car"} {
				path := filepath.Join(dir, other)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
		for target, want := range map[string]int{
			"GET " + Path + name: 200, "HEAD " + Path + name: 200, "PUT " + Path + name: 405, "DELETE " + Path + name: 405, "POST " + Path: 405,
			"GET " + Path: 404, "GET /": 404, "GET " + Path + blocks[1].c.String() + ".car": 404, "GET " + Path + "x.head": 404,
			"GET " + Path + ".filestore-config.json": 404, "GET " + Path + "secret": 404, "GET " + Path + "x.car": 404, "GET " + Path + "x.car/y.car": 404, "GET " + Path + ".hidden.car": 404,
			"GET " + Path + "../secret": 400, "GET " + Path + "..%2f..%2fetc%2fpasswd": 400, "GET " + Path + "a/../../x.car": 400, "GET " + Path + "/etc/passwd": 404, "GET " + Path + "x%00.car": 404,
			"GET " + Path + "?list=true&path=../..": 400, "GET " + Path + "?list=true&path=/etc": 200,
		} {
			method, path, _ := strings.Cut(target, " ")
			if w := answer(h, method, path); w.Code != want {
				t.Errorf("%s: %d %s, want %d", target, w.Code, w.Body, want)
			}
		}
		got, head := answer(h, "GET", Path+name), answer(h, "HEAD", Path+name)
		for _, w := range []*httptest.ResponseRecorder{got, head} {
			modified, err := http.ParseTime(w.Header().Get("Last-Modified"))
			if err != nil || time.Since(modified) > time.Hour || w.Header().Get("Content-Type") != "application/octet-stream" ||
				w.Header().Get("Content-Length") != fmt.Sprint(got.Body.Len()) || w.Header().Get("X-Filestore-Path") != name {
				t.Errorf("headers %v, %v", w.Header(), err)
			}
		}
		if head.Body.Len() > 0 || got.Body.Len() == 0 {
			t.Errorf("HEAD has %d bytes, GET %d", head.Body.Len(), got.Body.Len())
		}
		for query, want := range map[string][]string{
			"?list=true": {name}, "?list=true&path=&recursive=true": {name}, "?list=true&path=" + name: {name}, "?list=true&path=none.car": nil, "?list=true&path=no/such": nil,
		} {
			if got := list(t, answer(h, "GET", Path+query)); !slices.Equal(got, want) {
				t.Errorf("%s: %q, want %q", query, got, want)
			}
		}
	})
}

// list parses the names in a list response, as the client of storetheindex does.
func list(t *testing.T, w *httptest.ResponseRecorder) (names []string) {
	t.Helper()
	if w.Code != 200 || w.Header().Get("Content-Type") != "application/x-ndjson" {
		t.Errorf("%d, %v", w.Code, w.Header())
	}
	for lines := json.NewDecoder(w.Body); ; {
		var line struct {
			File *struct {
				Modified  time.Time
				Path, URL string
				Size      int64
			}
			Error string
		}
		err := lines.Decode(&line)
		if err == io.EOF {
			return names
		}
		if err != nil || line.Error != "" || line.File == nil || line.File.Size == 0 || line.File.Modified.IsZero() {
			t.Fatalf("line %+v, %v", line, err)
		}
		names = append(names, line.File.Path)
	}
}

func TestHandlerReportsInterruptedListing(t *testing.T) {
	dir := t.TempDir()
	m := open(t, Config{URL: dir})
	write(t, m, adOf(1, 0))
	h := handlerOf(t, m)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	w := answer(h, "GET", Path+"?list=true")
	var line struct{ Error string }
	if err := json.Unmarshal(w.Body.Bytes(), &line); err != nil || line.Error == "" || strings.Contains(line.Error, dir) {
		t.Errorf("%d %s, %v", w.Code, w.Body, err)
	}
}

// TestHandlerListsLargeMirror checks that the list of files is complete even if the directory is too large to be read in one call.
func TestHandlerListsLargeMirror(t *testing.T) {
	dir := t.TempDir()
	want := 1000 + 10
	for n := range want {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("x%d.car", n)), []byte("x"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got := list(t, answer(handlerOf(t, openAs(t, Config{URL: dir})), "GET", Path+"?list=true"))
	slices.Sort(got)
	if len(slices.Compact(got)) != want {
		t.Errorf("%d files, want %d", len(got), want)
	}
}

// deadlines records the write deadline of a response.
type deadlines struct {
	*httptest.ResponseRecorder
	write time.Time
}

func (d *deadlines) SetWriteDeadline(t time.Time) error { d.write = t; return nil }

// TestHandlerLimitsClients checks that the deadline of a response depends on its size, and that the number of concurrent clients is
// limited.
func TestHandlerLimitsClients(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "x.car"), make([]byte, 10*64<<10), 0o644); err != nil {
		t.Fatal(err)
	}
	m := openAs(t, Config{URL: dir})
	synctest.Test(t, func(t *testing.T) {
		h := handlerOf(t, m)
		for target, within := range map[string]time.Duration{
			"x.car": DefaultStallTimeout + 10*time.Second, "y.car": DefaultStallTimeout, "?list=true": DefaultStallTimeout + listWithin,
		} {
			w := &deadlines{ResponseRecorder: httptest.NewRecorder()}
			h.ServeHTTP(w, httptest.NewRequest("GET", Path+target, nil))
			if got := time.Until(w.write); got != within {
				t.Errorf("%s may take %s, want %s", target, got, within)
			}
		}
		if !h.sending.TryAcquire(maxSending) || !h.listing.TryAcquire(maxListing) {
			t.Fatal("turns were not given back")
		}
		for _, target := range []string{"x.car", "?list=true"} {
			start := time.Now()
			w := answer(h, "GET", Path+target)
			if w.Code != 503 || w.Header().Get("Retry-After") == "" || time.Since(start) != slotTimeout {
				t.Errorf("%s: %d after %s", target, w.Code, time.Since(start))
			}
		}
	})
}
