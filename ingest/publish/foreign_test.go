package publish

import (
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/foreigntest"
)

func TestOpenKeepsForeignFiles(t *testing.T) {
	p := open(t, testConfig(foreigntest.Dir(t, "cars/mine.car", "cars/sub/x", "tmp/block", "tmp/add-1/x", "lock")))
	add(t, p, tempFile(t, "file", []byte("content")))
}

func TestOpenKeepsContentWhoseManifestIsMissing(t *testing.T) {
	p, err := Open(testConfig(foreigntest.Dir(t, "cars/0123456789abcdef0123456789abcdef-0123456789abcdef.car")))
	if err == nil {
		t.Error("Open succeeded, want an error", p.Close())
	}
}
