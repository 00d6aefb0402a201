package snapshot

import (
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/s3test"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

func TestSnapshotWithALargeFileInABucketWithObjectLock(t *testing.T) {
	slowtest.Mark(t)
	url := "s3://backup/node?endpoint=" + s3Server(t, s3test.Strict).URL
	files := checkpoint("a")
	files["pages/000001"] = strings.Repeat(content("p"), 12)
	if size := len(files["pages/000001"]); size <= s3test.MaxRequestBytes {
		t.Fatalf("the file has %d bytes, want more than the server accepts in one request", size)
	}
	take(t, url, files)
	if again := take(t, url, files, func(cfg *TakeConfig) { cfg.Keep = 1 }); again.CopiedFiles != 0 || again.Removed != 1 {
		t.Errorf("the second snapshot copied %d files and removed %d snapshots, want 0 and 1", again.CopiedFiles, again.Removed)
	}
	wantRestored(t, url, "", files)
}
