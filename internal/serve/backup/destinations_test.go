package backup

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestDestinationThatLostItsSnapshotsIsRefused(t *testing.T) {
	const stray, first, later = "20260101T000000.000Z", "20260102T000000.000Z", "20260103T000000.000Z"
	for _, folder := range []string{"", "machine"} {
		data, dest := t.TempDir(), filepath.Join(t.TempDir(), "mnt", "pool")
		var cfg Config
		cfg.URL, cfg.Logger = dest, slog.New(slog.DiscardHandler)
		mount := func(id string) {
			t.Helper()
			err := os.RemoveAll(dest)
			if dir := filepath.Join(dest, folder, "snapshots"); id != "" {
				err = errors.Join(err, os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, id+".json"), nil, 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := cfg.checkDestination(data); err != nil {
			t.Fatalf("a new destination: %v", err)
		}
		cfg.rememberDestination(data, first)
		other := cfg
		other.URL = t.TempDir()
		other.rememberDestination(data, later)
		cfg.rememberDestination(data, later)

		cfg.URL += "/"
		for id, want := range map[string]error{"": ErrEmptied, stray: ErrEmptied, first: nil, later: nil} {
			mount(id)
			if err := cfg.checkDestination(data); !errors.Is(err, want) {
				t.Errorf("with the snapshot %q in %q: got %v, want %v", id, folder, err, want)
			}
		}
		mount("")
		cfg.StartOver = true
		if err := cfg.checkDestination(data); err != nil {
			t.Errorf("with StartOver: %v", err)
		}
	}
}
