package durable

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/foreigntest"
)

func TestReplaceDoesNotWriteThroughALink(t *testing.T) {
	dir := foreigntest.Dir(t, "target")
	if err := errors.Join(os.Symlink("target", filepath.Join(dir, ".a.new")), Replace(filepath.Join(dir, "a"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
}
