package intents

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func replicatedConfig(t *testing.T) Config {
	return Config{File: filepath.Join(t.TempDir(), "assigner", "intents"), Replicated: true, Logger: slog.New(slog.DiscardHandler)}
}

func drainFirst(in *Requests) error { return in.Drain(Drain{Indexer: numberedPeer(1)}) }

func TestDamagedReplicaIsRestoredAndDeletesNothing(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"empty":      func([]byte) []byte { return nil },
		"zeroed":     func(b []byte) []byte { return make([]byte, len(b)) },
		"truncated":  func(b []byte) []byte { return b[:len(b)/2] },
		"first line": func(b []byte) []byte { return b[:bytes.IndexByte(b, '\n')+1] },
	} {
		for _, suffix := range []string{"", versionsSuffix} {
			cfg := replicatedConfig(t)
			original := mustOpen(t, cfg)
			mustChange(t, original, drainFirst)
			content, err := os.ReadFile(cfg.File + suffix)
			if err == nil {
				err = os.WriteFile(cfg.File+suffix, damage(content), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			restarted := mustOpen(t, cfg)
			exchange(t, original, restarted)
			if !restarted.Current().Drained(numberedPeer(1)) {
				t.Errorf("intents%s, %s: got %+v, want the drain", suffix, name, restarted.Current())
			}
		}
	}
}

func TestUnwritableReplicaIsSavedLater(t *testing.T) {
	cfg := replicatedConfig(t)
	obstacle := filepath.Dir(cfg.File)
	if err := os.WriteFile(obstacle, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, cfg)
		go s.Run(t.Context())
		mustChange(t, s, drainFirst)
		if s.Unsaved() == nil {
			t.Error("got no error from Unsaved, want the cause")
		}
		if err := os.Remove(obstacle); err != nil {
			t.Fatal(err)
		}
		time.Sleep(saveRetry + time.Second)
		if saved := mustOpen(t, cfg).Current(); s.Unsaved() != nil || !saved.Drained(numberedPeer(1)) {
			t.Errorf("got %+v, %v; want the drain", saved, s.Unsaved())
		}
	})
}
