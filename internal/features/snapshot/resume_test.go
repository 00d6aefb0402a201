package snapshot

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
)

// interceptDownloads returns the URL of a test bucket. For each download of a stored file, the bucket calls send to write the
// response.
func interceptDownloads(t *testing.T, ranges bool, send func(w http.ResponseWriter, status int, body []byte)) string {
	return "s3://backup?endpoint=" + s3Server(t, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, "/files/") {
				h.ServeHTTP(w, r)
				return
			}
			if !ranges {
				r.Header.Del("Range")
			}
			rec := httptest.NewRecorder()
			h.ServeHTTP(rec, r)
			for k, v := range rec.Header() {
				w.Header()[k] = v
			}
			send(w, rec.Code, rec.Body.Bytes())
		})
	}).URL
}

func TestRestoreResumesAndVerifiesWhatItKeeps(t *testing.T) {
	const whole = "0123456789"
	for _, tc := range []struct {
		left     string
		ranges   bool
		wantSent int64
	}{
		{whole, true, 0}, {"0123", true, 6}, {"0123", false, 10}, {"01x3", true, 16}, {"01x3456789", true, 10}, {whole + "x", true, 10},
	} {
		var sent atomic.Int64
		url := interceptDownloads(t, tc.ranges, func(w http.ResponseWriter, status int, body []byte) {
			sent.Add(int64(len(body)))
			w.WriteHeader(status)
			_, _ = w.Write(body)
		})
		take(t, url, tree{"FORMAT": whole})
		dir := tree{"restore.tmp/store/FORMAT": tc.left, "restore.tmp/identity.key": "of another snapshot"}.write(t)
		_, err := Restore(t.Context(), RestoreConfig{URL: url, Dir: dir, Secret: testSecret})
		if got := readTree(t, dir); err != nil || len(got) != 3 || got[formatFile] != whole || sent.Load() != tc.wantSent {
			t.Errorf("%+v: downloaded %d bytes, got %q, error %v", tc, sent.Load(), got, err)
		}
	}
}

func TestRestoreContinuesDownloadsThatAreAlwaysCut(t *testing.T) {
	url := interceptDownloads(t, true, func(w http.ResponseWriter, status int, body []byte) {
		w.WriteHeader(status)
		_, _ = w.Write(body[:1])
	})
	take(t, url, tree{"FORMAT": "abc"})
	wantRestored(t, url, "", tree{"FORMAT": "abc"})
}

func TestRestoreReportsARefusalAsSuch(t *testing.T) {
	for code, status := range map[string]int{"AccessDenied": 403, "InvalidObjectState": 403, "NoSuchBucket": 404} {
		url := interceptDownloads(t, true, func(w http.ResponseWriter, _ int, _ []byte) {
			clear(w.Header())
			w.WriteHeader(status)
			_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
		})
		take(t, url, tree{"FORMAT": "abc"})
		_, err := Restore(t.Context(), RestoreConfig{URL: url, Dir: t.TempDir(), Secret: testSecret})
		if errors.Is(err, ErrDamaged) || !strings.Contains(fmt.Sprint(err), code) {
			t.Errorf("got %v, want an error that names %s and no damage", err, code)
		}
	}
}

func TestRestoreKeepsForeignFiles(t *testing.T) {
	url := t.TempDir()
	take(t, url, tree{"FORMAT": "abc"})
	for _, files := range []tree{
		{"restore.tmp": "a file"},
		{"restore.tmp/notes": "x"},
		{"restore.tmp/store/FORMAT": "abc", IdentityFile: "the operator's key"},
	} {
		dir := files.write(t)
		_, err := Restore(t.Context(), RestoreConfig{URL: url, Dir: dir, Secret: testSecret, Identity: []byte("another key")})
		if got := readTree(t, dir); !errors.Is(err, ErrNotEmpty) || !reflect.DeepEqual(got, files) {
			t.Errorf("got %q and error %v, want %q and ErrNotEmpty", got, err, files)
		}
	}
	outside := tree{"store/FORMAT": "foreign"}.write(t)
	for _, name := range []string{"", "store", "store/FORMAT"} {
		dir := t.TempDir()
		link := filepath.Join(dir, restoreTempDir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(link), 0o700), os.Symlink(filepath.Join(outside, name), link)); err != nil {
			t.Fatal(err)
		}
		_, err := Restore(t.Context(), RestoreConfig{URL: url, Dir: dir, Secret: testSecret})
		if got := readTree(t, outside); !errors.Is(err, ErrNotEmpty) || got[formatFile] != "foreign" {
			t.Errorf("link at %s: got %q and error %v, want no change and ErrNotEmpty", link, got, err)
		}
	}
}
