package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/network/objects"
)

func keepOne(cfg *TakeConfig) { cfg.Keep = 1 }

func storedName(content string) string {
	return fmt.Sprintf("files/%x", sha256.Sum256([]byte(content)))
}

// plant writes files to a backup location, as another program would.
func plant(t *testing.T, url string, files tree) *place {
	t.Helper()
	p, err := openPlace(t.Context(), url, objects.Config{Write: true}, transferPatience, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	for name, text := range files {
		if err := p.Put(t.Context(), strings.NewReader(text), func(string) string { return name }); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func wantStored(t *testing.T, p *place, name string, want bool) {
	t.Helper()
	if got, err := p.Has(t.Context(), name); err != nil || got != want {
		t.Errorf("%s exists: got %v (error %v), want %v", name, got, err, want)
	}
}

func TestPruneKeepsForeignFiles(t *testing.T) {
	for name, text := range (tree{
		"files/home.tar":                            "x",
		storedName("content-addressed"):             "content-addressed",
		"snapshots/20200102T150405.000Z.json":       `{"tool": "another"}`,
		"snapshots/other/20200102T150405.000Z.json": "{}",
	}) {
		eachPlace(t, func(t *testing.T, url string) {
			p := plant(t, url, tree{name: text})
			take(t, url, tree{"FORMAT": "old"}, keepOne)
			take(t, url, tree{"FORMAT": "new"}, keepOne)
			wantStored(t, p, name, true)
			wantStored(t, p, storedName("old"), false)
		})
	}
}

func TestTakeIgnoresFilesInSubfolders(t *testing.T) {
	eachPlace(t, func(t *testing.T, url string) {
		plant(t, url, tree{"files/other/" + storedName("x"): "x"})
		take(t, url, tree{"FORMAT": "x"})
		wantRestored(t, url, "", tree{"FORMAT": "x"})
	})
}

func TestPruneKeepsSnapshotsOfOtherNodes(t *testing.T) {
	url := t.TempDir()
	m := take(t, url, tree{"FORMAT": "shared"}).Manifest
	m.Node, m.ID = otherNode, "20200102T150405.000Z"
	b, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	plant(t, url, tree{manifestName(m.ID): string(b)})
	take(t, url, tree{"FORMAT": "new"}, keepOne)
	wantRestored(t, url, m.ID, tree{"FORMAT": "shared"})
}

func TestPruneRemovesTheRemainsOfInterruptedRuns(t *testing.T) {
	for leaseChecks := range 4 {
		url := t.TempDir()
		take(t, url, tree{"FORMAT": "old"})
		// Simulates a backup from an earlier release, which did not create this entry.
		if err := os.RemoveAll(filepath.Join(url, ".signpost-uploaded")); err != nil {
			t.Fatal(err)
		}
		held := func(context.Context) error {
			if leaseChecks--; leaseChecks < 0 {
				return errors.New("lease lost")
			}
			return nil
		}
		_, _ = Take(t.Context(), TakeConfig{URL: url, Checkpoint: tree{"FORMAT": "cut"}.write(t), Head: head(), Keep: 1, Held: held})
		take(t, url, tree{"FORMAT": "new"}, keepOne)
		if left := readTree(t, url); len(left) != 3 || left[storedName("new")] != "new" {
			t.Errorf("got %v, want one manifest, one file and its marker", left)
		}
	}
}
