package events

import (
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/foreigntest"
)

func TestRotationKeepsAForeignFile(t *testing.T) {
	f := file{path: filepath.Join(foreigntest.Dir(t, "events.old"), "events"), limit: 1}
	if first, second := f.write(Event{Seq: 1}), f.write(Event{Seq: 2}); first != nil || second == nil {
		t.Errorf("got %v and %v, want an error for the second event only", first, second)
	}
}
