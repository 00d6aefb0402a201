package engine_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func writeFile(t *testing.T, fs vfs.FS, name, text string) {
	t.Helper()
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	storetest.Must(t, err)
	if _, err := f.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
	storetest.Must(t, f.Sync(), f.Close())
}

// contents returns the size of each file in dir, by name.
func contents(t *testing.T, fs vfs.FS, dir string) map[string]int64 {
	t.Helper()
	names, err := fs.List(dir)
	storetest.Must(t, err)
	m := make(map[string]int64)
	for _, name := range names {
		info, err := fs.Stat(fs.PathJoin(dir, name))
		storetest.Must(t, err)
		m[name] = info.Size()
	}
	return m
}

func TestNewerFormatIsRefusedAndLeftAlone(t *testing.T) {
	fs := vfs.NewMem()
	storetest.Must(t, storetest.Open(t, fs).Close())
	storetest.SetFormat(t, fs, engine.FormatNumber+1)
	before := contents(t, fs, "data")
	if _, err := open.Store(storetest.Config(fs)); !errors.Is(err, engine.ErrNewerFormat) || !strings.Contains(err.Error(), fmt.Sprintf("format %d", engine.FormatNumber+1)) {
		t.Errorf("open: %v, want ErrNewerFormat that names the format", err)
	}
	if after := contents(t, fs, "data"); !maps.Equal(before, after) {
		t.Errorf("files were %v, are %v", before, after)
	}
}

func TestOlderFormatIsRefusedAndLeftAlone(t *testing.T) {
	fs := vfs.NewMem()
	storetest.Must(t, storetest.Open(t, fs).Close())
	storetest.SetFormat(t, fs, engine.OldestFormat-1)
	before := contents(t, fs, "data")
	if _, err := open.Store(storetest.Config(fs)); !errors.Is(err, engine.ErrOldFormat) || !strings.Contains(err.Error(), "remove the directory") {
		t.Errorf("open: %v, want ErrOldFormat that says what to do", err)
	}
	if after := contents(t, fs, "data"); !maps.Equal(before, after) {
		t.Errorf("files were %v, are %v", before, after)
	}
}

func TestDamagedFormatFileIsRefused(t *testing.T) {
	for _, text := range []string{"", "signpost-store", "signpost-store x\n", "signpost-store 0\n", "something else\n", strings.Repeat("1", 100)} {
		fs := vfs.NewMem()
		storetest.Must(t, fs.MkdirAll("data", 0o755))
		writeFile(t, fs, "data/FORMAT", text)
		if _, err := open.Store(storetest.Config(fs)); !errors.Is(err, rows.ErrCorrupt) {
			t.Errorf("open with format %q: %v, want ErrCorrupt", text, err)
		}
	}
}

func TestDirectoryInUseIsRefused(t *testing.T) {
	for name, fs := range map[string]vfs.FS{"memory": vfs.NewMem(), "disk": vfs.Default} {
		cfg := storetest.Config(fs)
		if fs == vfs.Default {
			cfg.Dir = t.TempDir()
		}
		s, err := open.Store(cfg)
		storetest.Must(t, err)
		if _, err := open.Store(cfg); !errors.Is(err, engine.ErrInUse) {
			t.Errorf("%s: second open: %v, want ErrInUse", name, err)
		}
		storetest.Must(t, s.Close())
		s, err = open.Store(cfg)
		if err != nil {
			t.Fatalf("%s: open after close: %v", name, err)
		}
		storetest.Must(t, s.Close())
	}
}

func TestLockHeldForAMomentIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		storetest.Must(t, fs.MkdirAll("data", 0o755))
		held, err := pebble.LockDirectory("data", fs)
		storetest.Must(t, err)
		time.AfterFunc(time.Second, func() { _ = held.Close() })
		lock, err := engine.LockDir(fs, "data", engine.LockPatience)
		storetest.Must(t, err)
		storetest.Must(t, lock.Close())
	})
}

func TestOpenMakesParentsThatSurvivePowerLoss(t *testing.T) {
	fs := vfs.NewCrashableMem()
	cfg := storetest.Config(fs)
	cfg.Dir = "/a/b/c"
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	clone := fs.CrashClone(vfs.CrashCloneCfg{})
	storetest.Must(t, s.Close())
	names, err := clone.List("/a/b/c")
	if err != nil || !slices.Contains(names, engine.FormatFile) {
		t.Errorf("after power loss: %v, %v", names, err)
	}
}

func TestOpenValidatesConfig(t *testing.T) {
	if _, err := open.Store(engine.Config{}); !errors.Is(err, rows.ErrInvalid) {
		t.Errorf("open without directory: %v, want ErrInvalid", err)
	}
}

// A start with the wrong secret must not prevent a rollback to the release that wrote the directory.
func TestWrongSecretLeavesTheFormatUnchanged(t *testing.T) {
	fs := vfs.NewMem()
	cfg := storetest.Config(fs)
	cfg.Secret = []byte("right")
	s := storetest.OpenWith(t, cfg)
	storetest.Write(t, s, storetest.NewChain("pub", "prov").Next("a", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, s.Close())
	storetest.SetFormat(t, fs, engine.OldestFormat)
	checkFormat := func(want int) {
		t.Helper()
		f, err := fs.Open("data/" + engine.FormatFile)
		storetest.Must(t, err)
		text, err := io.ReadAll(f)
		storetest.Must(t, err, f.Close())
		if string(text) != fmt.Sprintf("signpost-store %d\n", want) {
			t.Errorf("the format file contains %q, want format %d", text, want)
		}
	}

	wrong := cfg
	wrong.Secret = []byte("wrong")
	before := contents(t, fs, "data/rows")
	if _, err := open.Store(wrong); !errors.Is(err, engine.ErrOtherSecret) {
		t.Fatalf("open with the wrong secret: got %v, want ErrOtherSecret", err)
	}
	checkFormat(engine.OldestFormat)
	if after := contents(t, fs, "data/rows"); !maps.Equal(before, after) {
		t.Errorf("the files of the row database changed from %v to %v", before, after)
	}

	if got := storetest.Found(t, storetest.OpenWith(t, cfg).State, storetest.MH(1)); got["a"] != "m" {
		t.Errorf("found %v with the right secret, want context a", got)
	}
	checkFormat(engine.FormatNumber)
}
