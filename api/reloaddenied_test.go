package api

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/base/reload"
)

// TestReloadRetriesUnreadableFile replaces a file as a certificate renewal does, which makes it readable only afterwards.
func TestReloadRetriesUnreadableFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "key")
		content := "old"
		var readErr error
		r, err := Reload("key", nil, func() (string, error) { return content, readErr }, file)
		if err != nil {
			t.Fatal(err)
		}
		content, readErr = "new", fs.ErrPermission
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"old", "new"} {
			time.Sleep(reload.Interval)
			if got := r.Get(); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			readErr = nil
		}
	})
}
