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

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// aside is the quarantine directory.
const aside = "quarantine/1"

// These constants select which data a test store flushes to tables before it is closed. The remaining data is only in the log.
const (
	noTables = iota
	rowTables
	allTables
)

// closedStores caches an undamaged store for each of noTables, rowTables and allTables.
var closedStores [allTables + 1]*vfs.MemFS

// damagedStore returns the configuration of a damaged copy of a closed store. The store owns the publisher "pub", which has 10 ads of
// 40 multihashes each. It is a holder (a former owner) of the publisher "held".
func damagedStore(t *testing.T, tables int, damage func(vfs.FS) error) engine.Config {
	t.Helper()
	disk := closedStores[tables]
	if disk == nil {
		disk = vfs.NewCrashableMem()
		s, err := open.Store(storetest.Config(disk))
		storetest.Must(t, err, errors.Join(s.Roles.Open([]peer.ID{"pub", "held"}, storetest.Time)...),
			s.Chains.SetPublisherAddrs("pub", []string{"/dns4/a/tcp/1"}), s.Roles.SetPolicy([]byte(`{"a":1}`)))
		storetest.Must(t, s.Roles.CloseRoles([]peer.ID{"held"}, storetest.Time))
		c := storetest.NewChain("pub", "prov")
		for i := range uint64(10) {
			e := storetest.Content.Extending(storetest.Extended("x"))
			storetest.Write(t, s, c.Next(fmt.Sprint(i), "m"), e, storetest.MHs(i*40, 40)...)
		}
		if tables == allTables {
			storetest.Must(t, records.On(s.State).Compact(t.Context()), s.TruncateLog(t.Context(), true))
		}
		if tables >= rowTables {
			storetest.Must(t, s.Rows.Flush())
		}
		storetest.Must(t, s.Close())
		// Otherwise a clone can have tables that compactions have deleted, and damage to those has no effect.
		for _, name := range []string{"data/rows", "data/postings/buckets"} {
			dir, err := disk.OpenDir(name)
			storetest.Must(t, err)
			storetest.Must(t, dir.Sync(), dir.Close())
		}
		closedStores[tables] = disk
	}
	cfg := storetest.Config(disk.CrashClone(vfs.CrashCloneCfg{}))
	storetest.Must(t, damage(cfg.FS))
	return cfg
}

// markHeight returns the height of the checkpoint of "pub".
func markHeight(s *open.Layers) uint64 {
	return storetest.Height(s.Chains.ProgressSummary("pub").Mark.Ad)
}

func nothing(vfs.FS) error { return nil }

// flip flips a bit near the start of the largest file that matches pattern. When a checksum fails, Pebble searches for the flipped bit
// from the start, which can take seconds if the bit is further in. flipEnd damages the end instead, so that a table cannot be opened.
// flipMiddle damages the middle, so that a log has intact frames before the damaged one.
func flip(pattern string) func(vfs.FS) error {
	return func(disk vfs.FS) error { return flipAt(disk, pattern, func(int) int { return 20 }) }
}

func flipEnd(pattern string) func(vfs.FS) error {
	return func(disk vfs.FS) error { return flipAt(disk, pattern, func(n int) int { return n - 3 }) }
}

func flipMiddle(pattern string) func(vfs.FS) error {
	return func(disk vfs.FS) error { return flipAt(disk, pattern, func(n int) int { return n / 2 }) }
}

func flipAt(disk vfs.FS, pattern string, at func(n int) int) error {
	return flipTo(disk, pattern, at, 0)
}

// flipTo changes one byte of the largest file that matches pattern. The function at computes the byte's offset from the file size. If the
// last argument is 0, flipTo flips the byte's lowest bit. Otherwise it overwrites the byte with that argument.
func flipTo(disk vfs.FS, pattern string, at func(n int) int, to byte) error {
	name, text := "", []byte(nil)
	for file, b := range filesOf(disk, path.Dir(pattern)) {
		if ok, err := path.Match(pattern, file); err != nil || ok && len(b) > len(text) {
			name, text = file, []byte(b)
		}
	}
	b := &text[at(len(text))]
	if *b ^= 1; to != 0 {
		*b = to
	}
	return write(disk, name, text)
}

func write(disk vfs.FS, name string, text []byte) error {
	f, err := disk.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// zeros overwrites the matching files with zeros, as a power loss can.
func zeros(pattern string) func(vfs.FS) error {
	return func(disk vfs.FS) (err error) {
		for file, text := range filesOf(disk, path.Dir(pattern)) {
			if ok, _ := path.Match(pattern, file); ok {
				err = errors.Join(err, write(disk, file, make([]byte, len(text))))
			}
		}
		return err
	}
}

// unreadable marks a block in the middle of the largest matching file, so that badDisk returns EIO for it.
func unreadable(pattern string) func(vfs.FS) error {
	return unreadableAt(pattern, func(n int) int { return n / 2 })
}

func unreadableAt(pattern string, from func(n int) int) func(vfs.FS) error {
	return func(disk vfs.FS) error {
		for at := range len(badBlock) {
			if err := flipTo(disk, pattern, func(n int) int { return from(n) + at }, badBlock[at]); err != nil {
				return err
			}
		}
		return nil
	}
}

const badBlock = "the disk cannot read this"

// badDisk fails every read of data that contains badBlock.
type badDisk struct{ vfs.FS }

func (d badDisk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, opts...)
	return badFile{f, name}, err
}

type badFile struct {
	vfs.File
	name string
}

func (f badFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	if strings.Contains(string(b[:n]), badBlock) {
		return 0, &fs.PathError{Op: "read", Path: f.name, Err: syscall.EIO}
	}
	return n, err
}

func removeAll(pattern string) func(vfs.FS) error {
	return func(disk vfs.FS) (err error) {
		removed := fs.ErrNotExist
		for file := range filesOf(disk, path.Dir(pattern)) {
			if ok, _ := path.Match(pattern, file); ok {
				removed = disk.Remove(file)
			}
		}
		return removed
	}
}

// filesOf reads all files below a directory, except the lock.
func filesOf(disk vfs.FS, dir string) map[string]string {
	files := make(map[string]string)
	names, _ := disk.List(dir)
	for _, name := range names {
		name = path.Join(dir, name)
		if info, err := disk.Stat(name); err != nil || info.IsDir() {
			maps.Copy(files, filesOf(disk, name))
			continue
		}
		if f, err := disk.Open(name); err == nil && path.Base(name) != "LOCK" {
			b, _ := io.ReadAll(f)
			files[name] = string(b)
			_ = f.Close()
		}
	}
	return files
}

func mustBeSame(t *testing.T, before, after map[string]string) {
	t.Helper()
	if !maps.Equal(before, after) {
		t.Errorf("files were changed: %v, were %v", slices.Sorted(maps.Keys(after)), slices.Sorted(maps.Keys(before)))
	}
}

func dirDamages(t *testing.T, cfg engine.Config) (ds []integrity.Damage) {
	t.Helper()
	storetest.Must(t, integrity.CheckDir(t.Context(), cfg, func(d integrity.Damage) error { ds = append(ds, d); return nil }))
	return ds
}

// TestCheckDirChangesNothing checks that CheckDir modifies neither an intact nor a damaged store, and does not upgrade an old format.
func TestCheckDirChangesNothing(t *testing.T) {
	for name, damage := range map[string]func(vfs.FS) error{
		"sound": nothing, "damaged": flipEnd("data/postings/buckets/*.sst"), "no manifest": removeAll("data/rows/MANIFEST-*"),
	} {
		t.Run(name, func(t *testing.T) {
			cfg := damagedStore(t, allTables, damage)
			storetest.SetFormat(t, cfg.FS, engine.OldestFormat)
			before := filesOf(cfg.FS, "/")
			if ds := dirDamages(t, cfg); (len(ds) == 0) != (name == "sound") {
				t.Error(ds)
			}
			mustBeSame(t, before, filesOf(cfg.FS, "/"))
		})
	}
}

// TestQuarantineLeavesASoundStoreAlone checks that Quarantine neither modifies an intact store nor creates its directory.
func TestQuarantineLeavesASoundStoreAlone(t *testing.T) {
	cfg := damagedStore(t, allTables, nothing)
	before := filesOf(cfg.FS, "/")
	q, err := integrity.Quarantine(t.Context(), cfg, aside)
	if err != nil || len(q.Damages) > 0 || len(q.Aside) > 0 || q.Anew {
		t.Errorf("%+v, %v", q, err)
	}
	mustBeSame(t, before, filesOf(cfg.FS, "/"))
	if _, err := cfg.FS.Stat(aside); err == nil {
		t.Error("there is a quarantine")
	}
}

// TestDamagedPartsAreNamedAndSetAside checks that each kind of damage is attributed to the right component. After the quarantine, the
// store must open, be consistent apart from the losses that it reports, and know which publishers to index again.
func TestDamagedPartsAreNamedAndSetAside(t *testing.T) {
	slowtest.Mark(t)
	for name, tc := range map[string]struct {
		tables int
		damage func(vfs.FS) error
		part   string
		anew   bool
	}{
		"block of postings":    {allTables, flip("data/postings/buckets/*.sst"), "postings", false},
		"footer of postings":   {allTables, flipEnd("data/postings/buckets/*.sst"), "postings", false},
		"table of postings":    {allTables, removeAll("data/postings/buckets/*.sst"), "postings", false},
		"manifest of postings": {allTables, removeAll("data/postings/buckets/MANIFEST-*"), "postings", false},
		"options of postings":  {allTables, zeros("data/postings/buckets/OPTIONS-*"), "postings", false},
		"options of rows":      {allTables, zeros("data/rows/OPTIONS-*"), "rows", false},
		"unreadable format":    {allTables, zeros("data/" + engine.FormatFile), "format", false},
		"no format":            {allTables, removeAll("data/" + engine.FormatFile), "format", false},
		"block of rows":        {allTables, flip("data/rows/*.sst"), "rows", true},
		"table of rows":        {allTables, removeAll("data/rows/*.sst"), "rows", true},
		"manifest of rows":     {allTables, removeAll("data/rows/MANIFEST-*"), "rows", true},
		"frame of the log":     {noTables, flipMiddle("data/log/*"), "log", false},
		"log before the rows":  {rowTables, flipMiddle("data/log/*"), "log", false},
		"EIO from postings":    {allTables, unreadable("data/postings/buckets/*.sst"), "postings", false},
		"EIO from rows":        {allTables, unreadable("data/rows/*.sst"), "rows", true},
		"EIO from the log":     {noTables, unreadable("data/log/*"), "log", false},
		"EIO from its header":  {allTables, unreadableAt("data/log/*", func(int) int { return 0 }), "log", false},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := damagedStore(t, tc.tables, tc.damage)
			cfg.FS = badDisk{cfg.FS}
			before := filesOf(cfg.FS, cfg.Dir)
			if ds := dirDamages(t, cfg); !slices.ContainsFunc(ds, func(d integrity.Damage) bool { return d.Part == tc.part }) {
				t.Errorf("%v does not name %s", ds, tc.part)
			}
			q, err := integrity.Quarantine(t.Context(), cfg, aside)
			if err != nil || q.Anew != tc.anew {
				t.Fatalf("begun anew: %v, %v", q.Anew, err)
			}
			for _, d := range dirDamages(t, cfg) {
				if d.Part != integrity.PartLost {
					t.Errorf("afterwards: %v", d)
				}
			}
			mustBeAside(t, cfg, before, q)
			mustFollow(t, cfg, name, q)
		})
	}
}

// TestRebuiltIndexReportsUnloggedPostingsAsLost loses the index of a store whose log is still complete. Imports and copies bypass
// the log, so a lookup of their content must not be reported as a miss.
func TestRebuiltIndexReportsUnloggedPostingsAsLost(t *testing.T) {
	cfg, loaded := damagedStore(t, noTables, nothing), storetest.MH(1000)
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	_, err = s.LoadPostings([]postings.Posting{{Hash: s.Index.HashOf(loaded), ID: 1}})
	storetest.Must(t, err, s.Index.Flush(t.Context()), s.Close())
	storetest.Must(t, cfg.FS.RemoveAll("data/postings"))

	q, err := integrity.Quarantine(t.Context(), cfg, aside)
	if err != nil || q.LostShare != 1 || !slices.Contains(q.Publishers, "pub") {
		t.Errorf("got %+v, %v; want all postings lost, and the publisher reprocessed", q, err)
	}
	s = storetest.OpenWith(t, cfg)
	if values, err := records.On(s.State).Find(loaded); !errors.Is(err, postings.ErrLost) {
		t.Errorf("loaded content: got %v, %v; want %v", values, err, postings.ErrLost)
	}
	if values, err := records.On(s.State).Find(storetest.MH(0)); len(values) != 1 {
		t.Errorf("logged content: got %v, %v; want one record", values, err)
	}
}

// TestQuarantineCanBeOnAnotherFileSystem checks that files are still moved to the quarantine if renaming them fails with EXDEV.
func TestQuarantineCanBeOnAnotherFileSystem(t *testing.T) {
	for name, damage := range map[string]func(vfs.FS) error{
		"log": flipMiddle("data/log/*"), "postings": removeAll("data/postings/buckets/MANIFEST-*"), "FORMAT": zeros("data/" + engine.FormatFile),
	} {
		cfg := damagedStore(t, rowTables, damage)
		before := filesOf(cfg.FS, "data/"+name)
		cfg.FS = errorfs.Wrap(cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRename && op.Path == "data/"+name {
				return syscall.EXDEV
			}
			return nil
		}))
		if q, err := integrity.Quarantine(t.Context(), cfg, aside); err != nil || !slices.Contains(q.Aside, aside+"/"+name) {
			t.Errorf("%s: %+v, %v", name, q, err)
		}
		for file, text := range before {
			if filesOf(cfg.FS, aside)[aside+strings.TrimPrefix(file, "data")] != text && !strings.Contains(file, "OPTIONS-") {
				t.Errorf("%s is not aside as it was", file)
			}
		}
	}
}

// mustBeAside checks that the removed files are in the quarantine, unchanged.
func mustBeAside(t *testing.T, cfg engine.Config, before map[string]string, q integrity.Quarantined) {
	t.Helper()
	after := filesOf(cfg.FS, aside)
	if q.Anew {
		for name, text := range before {
			name = strings.TrimPrefix(name, cfg.Dir)
			if after[q.Aside[len(q.Aside)-1]+name] != text && after[aside+"/options"+name] != text {
				t.Errorf("%s is not aside as it was", name)
			}
		}
		return
	}
	was := slices.Collect(maps.Values(before))
	for name, text := range after {
		if !slices.Contains(was, text) {
			t.Errorf("%s is not in the quarantine as it was", name)
		}
	}
	for _, name := range q.Aside {
		if _, err := cfg.FS.Stat(name); err != nil {
			t.Error(err)
		}
	}
}

// mustFollow checks that a repaired store still has its assignment, publisher addresses and policy. It also checks that a lookup of a lost
// multihash returns an error instead of a miss, unless the multihash's ad will be applied again.
func mustFollow(t *testing.T, cfg engine.Config, name string, q integrity.Quarantined) {
	t.Helper()
	s := storetest.OpenWith(t, cfg)
	storetest.Must(t, storetest.Sound(s.State))
	if name == "block of rows" || name == "table of rows" || name == "EIO from rows" {
		return // the assignments that are checked below may have been lost with the damaged rows
	}
	if a, ok := s.Roles.Assignment("pub"); !ok || a.Role != rows.RoleOwner {
		t.Errorf("assignment %+v", a)
	}
	if got := s.Chains.PublisherAddrs("pub"); !slices.Equal(got, []string{"/dns4/a/tcp/1"}) {
		t.Errorf("addresses %v", got)
	}
	if policy, err := s.Roles.Policy(); err != nil || string(policy) != `{"a":1}` {
		t.Errorf("policy %s, %v", policy, err)
	}
	mark := markHeight(s)
	if q.Anew {
		if mark != 0 || !slices.Contains(q.Publishers, "pub") || !slices.Contains(q.GivenUp, "held") {
			t.Errorf("mark %d, %+v", mark, q)
		}
		return
	}
	if q.LostShare > 0 {
		if w, ok, err := s.Chains.Revisit("pub"); err != nil || !ok || !w.All || !slices.Contains(q.Publishers, "pub") {
			t.Errorf("not marked: %+v %v %v", w, ok, err)
		}
	}
	for i := range mark * 40 {
		if v, err := records.On(s.State).Find(storetest.MH(i)); len(v) == 0 && err == nil {
			t.Fatalf("multihash %d at or below the mark is a miss", i)
		}
	}
}

// TestReadErrorIsNotMistakenForDamage checks that an I/O error is not mistaken for damage or for a missing file.
func TestReadErrorIsNotMistakenForDamage(t *testing.T) {
	for name, tc := range map[string]struct {
		damage func(vfs.FS) error
		kind   errorfs.OpKind
		path   string
	}{
		"the format cannot be opened":             {nothing, errorfs.OpOpen, "data/" + engine.FormatFile},
		"the format cannot be read":               {nothing, errorfs.OpFileRead, "data/" + engine.FormatFile},
		"no format, and no answer about the rows": {removeAll("data/" + engine.FormatFile), errorfs.OpStat, "data/rows"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := damagedStore(t, allTables, tc.damage)
			disk, before := cfg.FS, filesOf(cfg.FS, "/")
			cfg.FS = errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == tc.kind && op.Path == tc.path {
					return errorfs.ErrInjected
				}
				return nil
			}))
			if tc.kind != errorfs.OpStat { // skip the Stat case: without a format file, open.Store would open the existing data
				if _, err := open.Store(cfg); !errors.Is(err, errorfs.ErrInjected) {
					t.Errorf("open: %v", err)
				}
			}
			if err := integrity.CheckDir(t.Context(), cfg, func(integrity.Damage) error { return nil }); !errors.Is(err, errorfs.ErrInjected) {
				t.Errorf("check: %v", err)
			}
			if _, err := integrity.Quarantine(t.Context(), cfg, aside); !errors.Is(err, errorfs.ErrInjected) {
				t.Errorf("quarantine: %v", err)
			}
			mustBeSame(t, before, filesOf(disk, "/"))
		})
	}
}

// TestQuarantineLeavesUnknownDirectoryAlone checks that CheckDir and Quarantine fail without changing a directory that they cannot
// interpret.
func TestQuarantineLeavesUnknownDirectoryAlone(t *testing.T) {
	format := func(text string) func(vfs.FS) error {
		return func(disk vfs.FS) error { return write(disk, "data/"+engine.FormatFile, []byte(text)) }
	}
	for name, tc := range map[string]struct {
		damage       func(vfs.FS) error
		secret       string
		check, moves error
	}{
		"newer format":   {format("signpost-store 99\n"), "", engine.ErrNewerFormat, engine.ErrNewerFormat},
		"ancient format": {format("signpost-store 1\n"), "", engine.ErrOldFormat, engine.ErrOldFormat},
		"other secret":   {nothing, "another", engine.ErrOtherSecret, engine.ErrOtherSecret},
		"no store":       {func(disk vfs.FS) error { return disk.RemoveAll("data") }, "", fs.ErrNotExist, fs.ErrNotExist},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := damagedStore(t, allTables, tc.damage)
			cfg.Secret = []byte(tc.secret)
			before := filesOf(cfg.FS, "/")
			if err := integrity.CheckDir(t.Context(), cfg, func(integrity.Damage) error { return nil }); !errors.Is(err, tc.check) {
				t.Errorf("check: %v, want %v", err, tc.check)
			}
			if _, err := integrity.Quarantine(t.Context(), cfg, aside); !errors.Is(err, tc.moves) {
				t.Errorf("quarantine: %v, want %v", err, tc.moves)
			}
			mustBeSame(t, before, filesOf(cfg.FS, "/"))
		})
	}
}

func TestCheckDirRefusesAnOpenStore(t *testing.T) {
	cfg := damagedStore(t, noTables, nothing)
	storetest.OpenWith(t, cfg)
	if err := integrity.CheckDir(t.Context(), cfg, func(integrity.Damage) error { return nil }); !errors.Is(err, engine.ErrInUse) {
		t.Errorf("%v, want ErrInUse", err)
	}
}

// TestQuarantineCompletesReplacementAfterKill simulates a crash between the two renames that replace a damaged store with a new one. The
// next Quarantine must complete the replacement.
func TestQuarantineCompletesReplacementAfterKill(t *testing.T) {
	cfg := damagedStore(t, allTables, func(disk vfs.FS) error { return disk.Rename("data", "data"+integrity.NewSuffix) })
	if q, err := integrity.Quarantine(t.Context(), cfg, aside); err != nil || len(q.Damages) > 0 {
		t.Fatalf("%+v, %v", q, err)
	}
	if ds := dirDamages(t, cfg); len(ds) > 0 {
		t.Error(ds)
	}
}

func TestQuarantineKeepsADirectoryWithTheNameOfTheReplacement(t *testing.T) {
	cfg := damagedStore(t, allTables, removeAll("data/rows/MANIFEST-*"))
	if err := errors.Join(cfg.FS.MkdirAll("data.new", 0o700), write(cfg.FS, "data.new/notes", []byte("x"))); err != nil {
		t.Fatal(err)
	}
	if _, err := integrity.Quarantine(t.Context(), cfg, aside); err != nil {
		t.Fatal(err)
	}
	if _, err := cfg.FS.Stat(aside + "/store.new/notes"); err != nil {
		t.Errorf("got %v, want the file in the quarantine", err)
	}
}
