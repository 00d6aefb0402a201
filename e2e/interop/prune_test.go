package interop

import (
	"os"
	"path/filepath"
	"testing"
)

// TestNewIndexesReadPrunedChain replaces all files of a directory several times, so that the publisher prunes the old entries.
func TestNewIndexesReadPrunedChain(t *testing.T) {
	t.Parallel()
	const files, versions = 300, 3
	j := startDailyJob(t, 1, files)
	for range versions - 1 {
		for name := range j.site.files {
			j.site.write(t, name)
		}
		j.run()
	}
	j.checkNewIndexes()

	stored := 0
	blocks, err := filepath.Glob(filepath.Join(j.data, "chain", "*", "*"))
	must(t, err)
	for _, file := range blocks {
		block, err := os.ReadFile(file)
		must(t, err)
		stored += countEntries(block)
	}
	if stored != len(j.blocks) {
		t.Errorf("got %d stored entries, want only the %d of the last version", stored, len(j.blocks))
	}
}
