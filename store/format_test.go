package store

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestFormatHasTestData guards against unnoticed format changes, whether from an edit or from a Pebble update. The
// current format must have test data in e2e, which later releases must be able to open, and a row in the upgrade guide.
func TestFormatHasTestData(t *testing.T) {
	fs := vfs.NewMem()
	storetest.Must(t, openTest(t, fs).Close())
	page, err := os.ReadFile("../doc/reference/versions.md")
	storetest.Must(t, err)
	for _, dir := range []string{"data/rows", "data/postings/buckets"} {
		db, err := pebble.Peek(dir, fs)
		if err != nil || !db.Exists {
			t.Fatalf("%s: %+v, %v", dir, db, err)
		}
		data := fmt.Sprintf("../e2e/testdata/released/format-%d-pebble-%d/found.json", FormatNumber, db.FormatMajorVersion)
		if _, err := os.Stat(data); err != nil {
			t.Errorf("%s has a format that no released data has: %v; write it with TestWriteReleasedData of e2e", dir, err)
		}
		if row := fmt.Sprintf("\n| %d | %d |", FormatNumber, db.FormatMajorVersion); !strings.Contains(string(page), row) {
			t.Errorf("doc/reference/versions.md has no row %q in its table of formats", row[1:])
		}
	}
}
