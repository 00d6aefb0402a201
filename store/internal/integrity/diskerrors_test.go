package integrity_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// The operations that fail if a file's blocks are bad, and if its inode is.
var (
	blockReads = []errorfs.OpKind{errorfs.OpFileRead, errorfs.OpFileReadAt, errorfs.OpList}
	inodeReads = []errorfs.OpKind{errorfs.OpOpen, errorfs.OpStat, errorfs.OpList}
)

// failReads makes operations on the named files fail while the result is on. Moving or removing one of them, or a directory above
// it, ends the fault, because a new file of the same name is intact.
func failReads(cfg *engine.Config, kinds []errorfs.OpKind, cause error, names ...string) *errorfs.Toggle {
	fault := new(errorfs.Toggle)
	fault.Injector = errorfs.InjectorFunc(func(op errorfs.Op) error {
		for _, name := range names {
			if (op.Kind == errorfs.OpRename || op.Kind == errorfs.OpRemove) && strings.HasPrefix(name+"/", op.Path+"/") {
				fault.Off()
			}
			if op.Path == name && slices.Contains(kinds, op.Kind) {
				return &fs.PathError{Op: "read", Path: name, Err: cause}
			}
		}
		return nil
	})
	cfg.FS = errorfs.Wrap(cfg.FS, fault)
	return fault
}

// storePaths returns the directories of a store, and one file of each kind in each directory.
func storePaths(t *testing.T) []string {
	byKind := make(map[string]string)
	for _, name := range slices.Sorted(maps.Keys(filesOf(damagedStore(t, allTables, nothing).FS, "data"))) {
		kind := strings.FieldsFunc(name, func(r rune) bool { return r >= '0' && r <= '9' })[0]
		byKind[kind] = name
	}
	return append(slices.Sorted(maps.Values(byKind)), "data/rows", "data/log", "data/postings/buckets")
}

// scrub runs a whole pass, and returns the damage of the rows.
func scrub(t *testing.T, s *open.Layers) (damage string, err error) {
	var at store.ScrubCursor
	for {
		at, damage, err = integrity.On(s.State).Scrub(t.Context(), at)
		if err != nil || at.IsZero() {
			return damage, err
		}
	}
}

// TestAnyDamagedFileIsRepaired damages each kind of file in each way. If the store does not open, it must report corruption, because
// that starts the repair. After the repair, it must not report a miss for content that it claims to have.
func TestAnyDamagedFileIsRepaired(t *testing.T) {
	slowtest.Mark(t)
	rewrite := func(change func([]byte) []byte) func(*engine.Config, string) error {
		return func(cfg *engine.Config, name string) error {
			content := filesOf(cfg.FS, path.Dir(name))[name]
			if content == "" {
				return errors.ErrUnsupported
			}
			return write(cfg.FS, name, change([]byte(content)))
		}
	}
	fail := func(kinds []errorfs.OpKind, errno syscall.Errno) func(*engine.Config, string) error {
		return func(cfg *engine.Config, name string) error {
			failReads(cfg, kinds, errno, name).On()
			return nil
		}
	}
	for fault, apply := range map[string]func(*engine.Config, string) error{
		"missing":    func(cfg *engine.Config, name string) error { return cfg.FS.RemoveAll(name) },
		"empty":      rewrite(func([]byte) []byte { return nil }),
		"truncated":  rewrite(func(b []byte) []byte { return b[:len(b)/2] }),
		"zeroed":     rewrite(func(b []byte) []byte { return make([]byte, len(b)) }),
		"bad blocks": fail(blockReads, syscall.EIO),
		"bad inode":  fail(inodeReads, syscall.EBADMSG),
	} {
		for _, name := range storePaths(t) {
			cfg := damagedStore(t, allTables, nothing)
			err := apply(&cfg, name)
			if errors.Is(err, errors.ErrUnsupported) {
				continue
			}
			storetest.Must(t, err)
			t.Run(fault+" "+name, func(t *testing.T) {
				s, err := open.Store(cfg)
				if err == nil {
					mustNotMiss(t, s)
					storetest.Must(t, s.Close())
				} else if !errors.Is(err, rows.ErrCorrupt) {
					t.Errorf("open: got %v, want %v", err, rows.ErrCorrupt)
				}
				_, err = integrity.Quarantine(t.Context(), cfg, aside)
				storetest.Must(t, err)
				s = storetest.OpenWith(t, cfg)
				storetest.Must(t, storetest.Sound(s.State))
				mustNotMiss(t, s)
			})
		}
	}
}

func mustNotMiss(t *testing.T, s *open.Layers) {
	t.Helper()
	for i := range markHeight(s) * 40 {
		if values, err := records.On(s.State).Find(storetest.MH(i)); len(values) == 0 && err == nil {
			t.Fatalf("multihash %d: got a miss, want a result or an error", i)
		}
	}
}

func TestEnvironmentalErrorsDiscardNothing(t *testing.T) {
	slowtest.Mark(t)
	for errno, kinds := range map[syscall.Errno][]errorfs.OpKind{syscall.EMFILE: inodeReads, syscall.ENOMEM: blockReads} {
		for _, name := range storePaths(t) {
			t.Run(fmt.Sprint(errno, " ", name), func(t *testing.T) {
				cfg := damagedStore(t, allTables, nothing)
				disk, before := cfg.FS, filesOf(cfg.FS, "/")
				failReads(&cfg, kinds, errno, strings.Replace(name, "data/", "data/check.tmp/", 1)).On()
				if q, _ := integrity.Quarantine(t.Context(), cfg, aside); len(q.Damages) > 0 {
					t.Errorf("got %v, want no damage", q.Damages)
				}
				mustBeSame(t, before, filesOf(disk, "/"))

				failReads(&cfg, kinds, errno, name).On()
				s, err := open.Store(cfg)
				if err == nil {
					err = s.Close()
				}
				if errors.Is(err, rows.ErrCorrupt) {
					t.Errorf("open: got %v, want no corruption", err)
				}
			})
		}
	}
}

// TestEveryReaderReportsUnreadableRows makes reads fail in an open store.
func TestEveryReaderReportsUnreadableRows(t *testing.T) {
	ad := storetest.NewChain("other", "prov").Next("0", "m")
	readers := map[string]func(*open.Layers){
		"lookup": func(s *open.Layers) { _, _ = records.On(s.State).Find(storetest.MH(0)) },
		"ingest": func(s *open.Layers) { _ = storetest.TryWrite(s, ad, storetest.Content, storetest.MH(0)) },
		"scrub":  func(s *open.Layers) { _, _ = scrub(t, s) },
		"compaction": func(s *open.Layers) {
			storetest.Must(t, s.Rows.DeleteRange([]byte("m\xff"), []byte("m\xff\xff"), pebble.NoSync))
			_ = s.Rows.Compact(t.Context(), []byte{0}, []byte{0xff}, false)
			s.Rows.Metrics() // Pebble reports the error after Compact has returned, but under the lock that Metrics waits for
		},
	}
	for cause, isDamage := range map[error]bool{syscall.EIO: true, syscall.EBADMSG: true, io.EOF: true, syscall.EACCES: false} {
		for name, read := range readers {
			t.Run(fmt.Sprint(name, " ", cause), func(t *testing.T) {
				cfg := damagedStore(t, allTables, nothing)
				fault := failReads(&cfg, blockReads, cause, tablesIn(cfg.FS, "data/rows")...)
				s := storetest.OpenWith(t, cfg)
				fault.On()
				s.ForgetBlocks()
				read(s)
				fault.Off()
				if got := s.Condition(); (got.Corrupt != nil) != isDamage || (got.Unreadable != nil) == isDamage {
					t.Errorf("got %+v, want either Corrupt (%t) or Unreadable", got, isDamage)
				}
			})
		}
	}
}

func tablesIn(disk vfs.FS, dir string) []string {
	names := slices.Collect(maps.Keys(filesOf(disk, dir)))
	return slices.DeleteFunc(names, func(name string) bool { return path.Ext(name) != ".sst" })
}

func TestScrubReplacesUnreadableLog(t *testing.T) {
	for _, missing := range []bool{false, true} {
		cfg := damagedStore(t, noTables, nothing)
		fault := failReads(&cfg, blockReads, syscall.EBADMSG, "data/log/00000002.wal")
		s := storetest.OpenWith(t, cfg)
		storetest.Write(t, s, storetest.NewChain("other", "prov").Next("new", "m"), storetest.Content, storetest.MH(1000))
		storetest.Must(t, s.Sync())
		if missing {
			storetest.Must(t, cfg.FS.Remove("data/log/00000002.wal"))
		}
		fault.On()
		_, err := scrub(t, s)
		storetest.Must(t, err, s.Close())
		if got := storetest.Found(t, storetest.OpenWith(t, cfg).State, storetest.MH(1000)); len(got) != 1 {
			t.Errorf("got %v, want one record", got)
		}
	}
}
