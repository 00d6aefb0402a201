package mirror

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

var queuePublisher, _ = peer.Decode("12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp")

func wantStatus(t *testing.T, m *Mirror, want Status, failing bool) {
	t.Helper()
	synctest.Wait()
	got := m.Status()
	want.Err = got.Err
	if got != want || (got.Err != nil) != failing {
		t.Fatalf("got %+v, want %+v with failing=%v", got, want, failing)
	}
}

func TestQueueOutlastsAnOutageAndARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{URL: filepath.Join(t.TempDir(), "mirror"), SpoolDir: t.TempDir(), Optional: true}
		foreign := filepath.Join(cfg.SpoolDir, "spool-notes")
		if err := errors.Join(os.WriteFile(cfg.URL, nil, 0o600), os.WriteFile(foreign, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		m := open(t, cfg)
		for n := range 3 {
			begin(t, m, adOf(uint64(n), n)).Enqueue(queuePublisher)
		}
		time.Sleep(10 * time.Minute)
		wantStatus(t, m, Status{Queued: 3}, true)
		torn, _ := filepath.Glob(filepath.Join(cfg.SpoolDir, "*"+adOf(2, 2)[0].c.String()+"*"))
		if err := errors.Join(m.Close(), os.Truncate(torn[0], 5000)); err != nil {
			t.Fatal(err)
		}

		m = open(t, cfg)
		m.EnqueueHead(queuePublisher, adOf(1, 1)[0].c)
		if err := errors.Join(os.Remove(cfg.URL), os.Remove(foreign)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		wantStatus(t, m, Status{Written: 2, Missed: 1}, false)
		expect(t, m, adOf(0, 0))
		expect(t, m, adOf(1, 1))
		if head, err := m.Head(t.Context(), queuePublisher); head != adOf(1, 1)[0].c {
			t.Errorf("got head %s and error %v, want the queued head", head, err)
		}
		if left := filesBelow(t, cfg.SpoolDir); len(left) != 2 || left[1] != "missed/"+queuePublisher.String() {
			t.Errorf("the spool has %v, want the lock and the publisher of the torn file", left)
		}
	})
}

// hungFiles is a file system whose writes ignore cancellation.
type hungFiles struct {
	files
	release chan struct{}
}

func (h hungFiles) Move(context.Context, string, string) error {
	<-h.release
	return io.ErrClosedPipe
}

func TestQueueGivesUpDiskSpaceAndClosesWhileTheMirrorHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := open(t, Config{URL: t.TempDir()})
		hung := hungFiles{m.files, make(chan struct{})}
		defer close(hung.release)
		m.files = hung
		for n := range maxUploads + 5 {
			begin(t, m, adOf(uint64(n), 1)).Enqueue(queuePublisher)
		}
		time.Sleep(time.Minute)
		wantStatus(t, m, Status{Queued: maxUploads + 5}, true)
		m.Limit(0, nil)
		wantStatus(t, m, Status{Queued: maxUploads, Missed: 5}, true)
		start := time.Now()
		if err := m.Close(); err != nil || time.Since(start) > time.Second {
			t.Errorf("Close returned %v after %s, want nil within a second", err, time.Since(start))
		}
	})
}

func TestWriterKeepsAFullFileThatItCannotSee(t *testing.T) {
	srv, _ := s3Server(t)
	writeOnly := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		srv.Config.Handler.ServeHTTP(w, r)
	}))
	defer writeOnly.Close()
	m, blocks := open(t, Config{URL: "s3://ads?endpoint=" + writeOnly.URL}), adOf(1, 2)
	write(t, m, blocks)
	write(t, m, blocks[:1])
	expect(t, open(t, Config{URL: "s3://ads?endpoint=" + srv.URL}), blocks)
}

func TestOptionalMirrorOpensWithoutItsSpool(t *testing.T) {
	if m := open(t, Config{URL: t.TempDir(), SpoolDir: os.DevNull, Optional: true}); m.Status().Err == nil {
		t.Error("the status has no error, want that of the spool")
	}
}
