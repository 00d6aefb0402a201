package harness

import (
	"encoding/json"
	"testing"
)

// SnapshotTaken is the output of "signpost snapshot --json".
type SnapshotTaken struct {
	Snapshot           string
	Files, CopiedFiles int
	Bytes, CopiedBytes int64
	Seconds            float64
}

// TakeSnapshot saves a snapshot of an indexer.
func TakeSnapshot(t testing.TB, ix *Indexer, place string, flags ...string) (s SnapshotTaken) {
	t.Helper()
	out := CommandOK(t, append([]string{"snapshot", place, "--json", "--admin", ix.Admin}, flags...)...).Stdout
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		t.Fatalf("%s: %v", out, err)
	}
	return s
}
