package snapshot

import (
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/network/objects"
)

// smallCheckpoint returns a checkpoint with the given number of tables of equal size.
func smallCheckpoint(tables int) tree {
	c := checkpoint()
	for n := range tables {
		c[fmt.Sprintf("rows/%03d.sst", n)] = fmt.Sprintf("%0100d", n)
	}
	return c
}

// storedTables returns the names of a snapshot's tables at the backup location.
func storedTables(m Manifest) (names []string) {
	for _, f := range m.Files {
		if strings.HasSuffix(f.Path, ".sst") {
			names = append(names, path.Join(filesDir, f.SHA256))
		}
	}
	return names
}

// rot changes the content of a file, but neither its size nor its modification time.
func rot(file string) error {
	info, err := os.Stat(file)
	if err == nil {
		err = os.WriteFile(file, make([]byte, info.Size()), 0o600)
	}
	if err != nil {
		return err
	}
	return os.Chtimes(file, info.ModTime(), info.ModTime())
}

// takeAsIfLarge takes a snapshot that verifies no more than that of a large store does.
func takeAsIfLarge(t *testing.T, url string, c tree) Taken {
	t.Helper()
	taken, err := takeVerifying(t.Context(), TakeConfig{URL: url, Checkpoint: c.write(t), Head: head()}, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	return taken
}

func TestTakeRewritesDamagedFiles(t *testing.T) {
	for name, damage := range map[string]func(file string) error{
		"changed":    rot,
		"truncated":  func(file string) error { return os.Truncate(file, 10) },
		"extended":   func(file string) error { return os.Truncate(file, 1000) },
		"deleted":    os.Remove,
		"unreadable": func(file string) error { return os.Chmod(file, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			url, c := t.TempDir(), smallCheckpoint(2)
			first := take(t, url, c)
			for _, f := range first.Manifest.Files {
				if f.Bytes == 0 {
					continue
				}
				if err := damage(filepath.Join(url, filesDir, f.SHA256)); err != nil {
					t.Fatal(err)
				}
			}
			second := take(t, url, c)
			wantRestored(t, url, second.Manifest.ID, c)
			wantRestored(t, url, first.Manifest.ID, c)
		})
	}
}

func TestTakeRewritesDamagedObjects(t *testing.T) {
	url, c := "s3://backup/p?endpoint="+s3Server(t, nil).URL, smallCheckpoint(2)
	table := storedTables(take(t, url, c).Manifest)[0]
	p, err := openPlace(t.Context(), url, objects.Config{}, transferPatience, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := p.put(t.Context(), strings.NewReader(strings.Repeat("x", 100)), func(string) string { return table }); err != nil {
		t.Fatal(err)
	}
	if again := take(t, url, c); again.CopiedFiles != 1 {
		t.Errorf("%d files were copied, want only the damaged one", again.CopiedFiles)
	}
	wantRestored(t, url, "", c)
}

func TestSnapshotOfLargeStoreReadsOnlyAShare(t *testing.T) {
	var reads atomic.Int64
	srv := s3Server(t, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/files/") {
				reads.Add(1)
			}
			h.ServeHTTP(w, r)
		})
	})
	url, c := "s3://backup/p?endpoint="+srv.URL, smallCheckpoint(verifyDivisor)
	take(t, url, c)
	takeAsIfLarge(t, url, c)
	if got := reads.Load(); got < 1 || got > 3 {
		t.Errorf("the snapshot read %d of %d files, want 1 to 3", got, len(c))
	}
}

func TestSnapshotsOfLargeStoreFindAllDamage(t *testing.T) {
	const tables = 5 // each snapshot verifies at least one file
	c := smallCheckpoint(tables)
	for name, tc := range map[string]struct {
		also      func(file string) error // is applied to another table
		snapshots int
	}{
		"in turn":                       {func(string) error { return nil }, len(c)},
		"immediately if a file is lost": {os.Remove, 1},
	} {
		t.Run(name, func(t *testing.T) {
			url := t.TempDir()
			m := take(t, url, c).Manifest
			slices.SortFunc(m.Files, func(a, b File) int { return a.Verified.Compare(b.Verified) })
			names := storedTables(m) // the last one is verified last
			if err := rot(filepath.Join(url, names[tables-1])); err != nil {
				t.Fatal(err)
			}
			if err := tc.also(filepath.Join(url, names[0])); err != nil {
				t.Fatal(err)
			}
			for range tc.snapshots {
				takeAsIfLarge(t, url, c)
			}
			wantRestored(t, url, "", c)
		})
	}
}

func TestModifiedFilesAreVerifiedOutOfTurn(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC) }
	reused := []File{
		{SHA256: "untouched", Bytes: 1, Verified: day(3)}, {SHA256: "modified", Bytes: 1, Verified: day(4)},
		{SHA256: "wrong clock", Bytes: 1, Verified: day(4)}, {SHA256: "oldest", Bytes: 1, Verified: day(2)},
	}
	stored := map[string]objects.Info{
		"oldest": {Modified: day(1)}, "untouched": {Modified: day(1)}, "modified": {Modified: day(5)}, "wrong clock": {Modified: day(20)},
	}
	due, _ := selectDue(reused, stored, 1, day(6))
	if len(due) != 2 || due[0].SHA256 != "oldest" || due[1].SHA256 != "modified" {
		t.Errorf("got %v, want the oldest and the modified file", due)
	}
}
