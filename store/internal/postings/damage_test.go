package postings

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

func damagedConfig() Config {
	return Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 1, LeaveDamage: true}
}

const (
	salvageRecords = 400
	salvageHashes  = salvageRecords * 100
	salvageStep    = 37 // the tests look up every 37th hash
)

// fillForDamage writes and compacts 400 records of 100 hashes each. It then adds 20 records in another level, which repeat some of the
// hashes.
func fillForDamage(t *testing.T, x *Index) {
	t.Helper()
	fill(t, x, salvageRecords)
	if err := x.db.Compact(t.Context(), []byte{prefixBucket}, []byte{prefixBucket + 1}, true); err != nil {
		t.Fatal(err)
	}
	for id := range uint64(20) {
		put(t, x, salvageRecords+id+1, 1000+id, testHashes(id*100, 50)...)
	}
	flush(t, x)
}

func salvageWant(n uint64) (ids []uint64) {
	if n < salvageHashes {
		ids = append(ids, n/100)
	}
	if n < 2000 && n%100 < 50 {
		ids = append(ids, 1000+n/100)
	}
	return ids
}

// closeAndBreak closes an index and damages the largest of its tables.
func closeAndBreak(t *testing.T, x *Index, do breaks) {
	t.Helper()
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	opts := x.pebbleOptions()
	opts.ReadOnly = true // prevents a compaction from replacing the table
	db, err := pebble.Open(x.dbDir(), opts)
	if err != nil {
		t.Fatal(err)
	}
	levels, err := db.SSTables()
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	path, size := "", int64(0)
	for _, info := range slices.Concat(levels...) {
		if int64(info.Size) > size {
			path, size = x.cfg.FS.PathJoin(x.dbDir(), info.BackingSSTNum.String()+".sst"), int64(info.Size)
		}
	}
	do(t, x.cfg.FS, path, size, layoutOf(t, x, path))
}

// layoutOf returns the block layout of a table.
func layoutOf(t *testing.T, x *Index, path string) *sstable.Layout {
	t.Helper()
	f, err := x.cfg.FS.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	var file objstorage.Readable
	if file, err = sstable.NewSimpleReadable(f); err != nil {
		t.Fatal(err)
	}
	r, err := sstable.NewReader(context.Background(), file, x.opts.MakeReaderOptions())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Close() }()
	l, err := r.Layout()
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func flip(t *testing.T, fs vfs.FS, path string, at uint64) {
	t.Helper()
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	b := []byte{0}
	if _, err := f.ReadAt(b, int64(at)); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 0x10
	if _, err := f.WriteAt(b, int64(at)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// rewriteFile replaces the contents of a file with the result of change.
func rewriteFile(t *testing.T, fs vfs.FS, path string, change func([]byte) []byte) {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	_ = f.Close()
	g, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := g.Write(change(b)); err != nil {
		t.Fatal(err)
	}
	_ = g.Close()
}

type breaks func(t *testing.T, fs vfs.FS, path string, size int64, l *sstable.Layout)

// damages lists ways to damage a table.
var damages = []struct {
	name  string
	share float64 // maximum fraction of the hash space that may be lost
	do    breaks
}{
	{"first data block", 0.1, func(t *testing.T, fs vfs.FS, path string, _ int64, l *sstable.Layout) {
		flip(t, fs, path, l.Data[0].Offset+100)
	}},
	{"data block", 0.1, func(t *testing.T, fs vfs.FS, path string, _ int64, l *sstable.Layout) {
		flip(t, fs, path, l.Data[len(l.Data)/2].Offset+100)
	}},
	{"last data block", 0.1, func(t *testing.T, fs vfs.FS, path string, _ int64, l *sstable.Layout) {
		flip(t, fs, path, l.Data[len(l.Data)-1].Offset+10)
	}},
	{"some data blocks", 0.2, func(t *testing.T, fs vfs.FS, path string, _ int64, l *sstable.Layout) {
		for i := 3; i < len(l.Data); i += 9 {
			flip(t, fs, path, l.Data[i].Offset+10)
		}
	}},
	{"index", 1, func(t *testing.T, fs vfs.FS, path string, _ int64, l *sstable.Layout) {
		flip(t, fs, path, l.Index[0].Offset+3)
	}},
	{"properties", 1, func(t *testing.T, fs vfs.FS, path string, _ int64, l *sstable.Layout) {
		flip(t, fs, path, l.Properties.Offset+3)
	}},
	{"meta index", 1, func(t *testing.T, fs vfs.FS, path string, _ int64, l *sstable.Layout) {
		flip(t, fs, path, l.MetaIndex.Offset+3)
	}},
	{"footer", 1, func(t *testing.T, fs vfs.FS, path string, size int64, _ *sstable.Layout) {
		flip(t, fs, path, uint64(size)-3)
	}},
	{"cut", 1, func(t *testing.T, fs vfs.FS, path string, _ int64, _ *sstable.Layout) {
		rewriteFile(t, fs, path, func(b []byte) []byte { return b[:len(b)/2] })
	}},
	{"empty", 1, func(t *testing.T, fs vfs.FS, path string, _ int64, _ *sstable.Layout) {
		rewriteFile(t, fs, path, func(b []byte) []byte { return nil })
	}},
	{"gone", 1, func(t *testing.T, fs vfs.FS, path string, _ int64, _ *sstable.Layout) {
		if err := fs.Remove(path); err != nil {
			t.Fatal(err)
		}
	}},
}

// TestDamageIsNamedSalvagedAndRemembered checks that a damaged table causes errors but never misses, and that Check locates the damage.
// Salvage must keep the readable data. The loss must be remembered across reopens, splits and compactions until the content has been
// written again.
func TestDamageIsNamedSalvagedAndRemembered(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	for _, d := range damages {
		t.Run(d.name, func(t *testing.T) {
			cfg := damagedConfig()
			x := openTest(t, cfg)
			fillForDamage(t, x)
			closeAndBreak(t, x, d.do)

			x = openTest(t, cfg)
			found := checkAll(t, x)
			if len(found) == 0 {
				t.Fatal("no damage is named")
			}
			errs := wantRightOrError(t, x, found)
			if errs == 0 {
				t.Error("no lookup met the damage")
			}
			again, err := x.Salvage(t.Context())
			if err != nil || len(again) != len(found) {
				t.Fatalf("salvaged %d tables of %d, %v", len(again), len(found), err)
			}
			x = anew(t, x)
			if left := checkAll(t, x); len(left) > 0 {
				t.Fatalf("left: %+v", left)
			}
			lost := wantSalvaged(t, x, found)
			if lost == 0 || lost > int(d.share*salvageHashes)+salvageStep {
				t.Errorf("%d hashes lost", lost)
			}
			t.Logf("%d errors, %d hashes lost", errs, lost)
			if err := x.Compact(t.Context()); err != nil {
				t.Errorf("compact: %v", err)
			}
			wantSalvaged(t, x, found)
			x = anew(t, x)
			wantSalvaged(t, x, found)
			s, err := x.Stats(100)
			if share := float64(lost) / salvageHashes; err != nil || s.LostSpans == 0 || s.LostShare < share-0.05 || s.LostShare > share+0.05 {
				t.Errorf("%+v, %v, want a share of %.3f", s, err, share)
			}
			wantRestored(t, x, found)
		})
	}
}

// TestDamagedPagesAreSalvagedAndRemembered is like the previous test, but damages page files.
func TestDamagedPagesAreSalvagedAndRemembered(t *testing.T) {
	slowtest.Mark(t)
	flips := func(at ...int) func(b []byte) []byte {
		return func(b []byte) []byte {
			for _, i := range at {
				b[(i+len(b))%len(b)] ^= 1
			}
			return b
		}
	}
	for _, d := range []struct {
		name       string
		least, top float64 // bounds on the fraction of the hash space that is lost
		change     func(b []byte) []byte
	}{
		{"first page", 0.005, 0.03, flips(9)},
		{"some pages", 0.01, 0.1, flips(9*pageBytes+5000, 20*pageBytes, 21*pageBytes+1)},
		{"last page", 0.001, 0.03, func(b []byte) []byte { return flips((len(b)/(pageBytes+4)-1)*pageBytes + 8)(b) }},
		{"index", 0, 0, flips(-10)},
		{"cut", 0.4, 0.6, func(b []byte) []byte { return b[:len(b)/2] }},
		{"empty", 1, 1.01, func(b []byte) []byte { return nil }},
		{"gone", 1, 1.01, nil},
		{"unreadable", 1, 1.01, func(b []byte) []byte { return b }},
	} {
		t.Run(d.name, func(t *testing.T) {
			cfg, unreadable := damagedConfig(), ""
			cfg.FS = errorfs.Wrap(cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpOpen && op.Path == unreadable {
					return &fs.PathError{Op: "open", Path: op.Path, Err: syscall.EIO}
				}
				return nil
			}))
			x := openTest(t, cfg)
			fillForDamage(t, x)
			if err := x.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
			path := x.cfg.FS.PathJoin(x.dbDir(), x.meta.Load().files()[0].name)
			if err := x.Close(); err != nil {
				t.Fatal(err)
			}
			if d.change != nil {
				rewriteFile(t, x.cfg.FS, path, d.change)
			} else if err := x.cfg.FS.Remove(path); err != nil {
				t.Fatal(err)
			}
			if d.name == "unreadable" {
				unreadable = path
			}
			x = openTest(t, x.cfg)
			errs := 0
			for n := uint64(0); n < salvageHashes; n += salvageStep {
				got, err := x.Find(testHash(n))
				if err != nil && !errors.Is(err, ErrCorrupt) || err == nil && !slices.Equal(got, salvageWant(n)) {
					t.Fatalf("%d: got %d, %v, want %d", n, got, err, salvageWant(n))
				}
				if err != nil {
					errs++
				}
			}
			found := checkAll(t, x)
			if errs == 0 && d.top > 0 || len(found) == 0 {
				t.Fatalf("%d lookups met the damage, %d are named", errs, len(found))
			}
			if again, err := x.Salvage(t.Context()); err != nil || len(again) != len(found) {
				t.Fatalf("salvaged %d of %d, %v", len(again), len(found), err)
			}
			for range 2 {
				if left := checkAll(t, x); len(left) > 0 {
					t.Fatalf("left: %+v", left)
				}
				if lost := float64(wantSalvaged(t, x, found)) / salvageHashes; lost < d.least || lost > d.top {
					t.Errorf("%.3f of the hashes are lost", lost)
				}
				x = anew(t, x)
			}
			if d.top > 0 {
				wantRestored(t, x, found)
			}
		})
	}
}

// TestSalvageKeepsAllPartsOfAFile covers a file that is shared by several of Pebble's virtual tables. Pebble creates such tables when
// regions are compacted into pages and then excised from the original table.
func TestSalvageKeepsAllPartsOfAFile(t *testing.T) {
	x := openTest(t, damagedConfig())
	fillForDamage(t, x)
	width := x.meta.Load().regions[regions/2].width
	from, to := hashAt(1<<63), hashAt(1<<63+1<<58)
	cut := pebble.KeyRange{Start: bucketKey(nil, &from, width), End: bucketKey(nil, &to, width)}
	if err := x.db.Excise(t.Context(), cut); err != nil {
		t.Fatal(err)
	}
	closeAndBreak(t, x, func(t *testing.T, fs vfs.FS, path string, _ int64, l *sstable.Layout) {
		flip(t, fs, path, l.Data[len(l.Data)/4].Offset+100)
	})
	x = openTest(t, x.cfg)
	if found, err := x.Salvage(t.Context()); err != nil || len(found) == 0 {
		t.Fatalf("salvaged %+v, %v", found, err)
	}
	x = anew(t, x)
	for n := uint64(0); n < salvageHashes; n += salvageStep {
		h := testHash(n)
		if slices.Compare(from[:], h[:]) <= 0 && slices.Compare(h[:], to[:]) < 0 {
			continue
		}
		if got, err := x.Find(h); !errors.Is(err, ErrLost) && !slices.Equal(got, salvageWant(n)) {
			t.Fatalf("%d: got %d, %v, want %d", n, got, err, salvageWant(n))
		}
	}
	if share := x.LostShare(); share > 0.1 {
		t.Errorf("%.2f of the hashes are lost for one block", share)
	}
}

// TestPageCompactionDoesNotHideNearbyDamage checks that compaction into pages does not hide damage in a neighbouring region. Pebble
// splits a table at the edge of the excised regions, and treats an unreadable part as empty.
func TestPageCompactionDoesNotHideNearbyDamage(t *testing.T) {
	for i, damaged := range []Hash{{10}, {30}} {
		x := openTest(t, damagedConfig())
		for id := range uint64(10_000) { // add enough IDs that each of the three buckets fills a table block
			put(t, x, id+1, 1000*id, Hash{10}, Hash{20}, Hash{30})
		}
		flush(t, x)
		if err := x.db.Compact(t.Context(), []byte{prefixBucket}, []byte{prefixBucket + 1}, true); err != nil {
			t.Fatal(err)
		}
		closeAndBreak(t, x, func(t *testing.T, fs vfs.FS, path string, _ int64, l *sstable.Layout) {
			flip(t, fs, path, l.Data[2*i].Offset+100)
		})
		x = openTest(t, x.cfg)
		_, err := x.settleEach(t.Context(), nil, func(region int, _ *regionMeta) (bool, error) { return region == 20, nil })
		if _, missed := x.Find(damaged); !errors.Is(err, ErrCorrupt) || !errors.Is(missed, ErrCorrupt) {
			t.Errorf("settled: %v, found: %v", err, missed)
		}
	}
}

// anew reopens an index, as its caller must after Salvage.
func anew(t *testing.T, x *Index) *Index {
	t.Helper()
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	return openTest(t, x.cfg)
}

func checkAll(t *testing.T, x *Index) (found []Damage) {
	t.Helper()
	err := x.Check(t.Context(), func(d Damage) error {
		if !errors.Is(d.Err, ErrCorrupt) || !strings.HasSuffix(d.Table, ".sst") {
			t.Errorf("%+v", d)
		}
		found = append(found, d)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func isIn(h Hash, found []Damage) bool {
	return slices.ContainsFunc(found, func(d Damage) bool {
		return !d.None && slices.Compare(d.First[:], h[:]) <= 0 && slices.Compare(h[:], d.Last[:]) <= 0
	})
}

// nextBucket returns a hash in the bucket that follows the bucket of h, at minWidth.
func nextBucket(h Hash) Hash { return hashAt(h.Prefix() + 1<<(64-minWidth)) }

// wantRightOrError checks that lookups in a damaged index return either the right result or ErrCorrupt, and returns the number of
// errors. A lookup in the bucket before a damaged one may also fail, because Pebble reads ahead to find further merge operands.
func wantRightOrError(t *testing.T, x *Index, found []Damage) (errs int) {
	t.Helper()
	var hs []Hash
	for n := uint64(0); n < salvageHashes+500; n += salvageStep {
		h := testHash(n)
		hs = append(hs, h)
		got, err := x.Find(h)
		near := nextBucket(h)
		switch {
		case err == nil && !slices.Equal(got, salvageWant(n)):
			t.Fatalf("%d: got %d, want %d", n, got, salvageWant(n))
		case err != nil && !errors.Is(err, ErrCorrupt):
			t.Fatalf("%d: %v", n, err)
		case err != nil && !isIn(h, found) && !isIn(near, found):
			t.Fatalf("%d is not damaged, but %v", n, err)
		case err != nil:
			errs++
		}
	}
	answers, err := x.FindBatch(hs, 0)
	if !errors.Is(err, ErrCorrupt) || len(answers) != len(hs) {
		t.Fatalf("batch: %d answers, %v", len(answers), err)
	}
	for i, got := range answers {
		want := salvageWant(uint64(i * salvageStep))
		if !slices.Equal(got, want) && (len(got) > 0 || !isIn(hs[i], found) && !isIn(nextBucket(hs[i]), found)) {
			t.Fatalf("batch: %d: got %d, want %d", i, got, want)
		}
	}
	return errs
}

// wantSalvaged checks that lookups outside the damaged ranges return their original results. It returns an estimate of the number of
// hashes inside those ranges.
func wantSalvaged(t *testing.T, x *Index, found []Damage) (lost int) {
	t.Helper()
	for n := uint64(0); n < salvageHashes; n += salvageStep {
		h := testHash(n)
		want := salvageWant(n)
		got, err := x.Find(h)
		if isIn(h, found) {
			lost += salvageStep
			if len(got) == 0 != errors.Is(err, ErrLost) || len(got) > 0 && err != nil {
				t.Fatalf("lost %d: %d, %v", n, got, err)
			}
			for _, id := range got {
				if !slices.Contains(want, id) {
					t.Fatalf("lost %d: %d", n, got)
				}
			}
			continue
		}
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("%d: got %d, %v, want %d", n, got, err, want)
		}
	}
	return lost
}

func wantRestored(t *testing.T, x *Index, found []Damage) {
	t.Helper()
	pos := x.Flushed()
	for n := range uint64(salvageHashes) {
		if h := testHash(n); isIn(h, found) {
			pos++
			for _, id := range salvageWant(n) {
				put(t, x, pos, id, h)
			}
		}
	}
	flush(t, x)
	absent, lost := uint64(1<<40), false
	for ; absent < 1<<40+200_000 && !lost; absent++ {
		if lost = isIn(testHash(absent), found); lost {
			if _, err := x.Find(testHash(absent)); !errors.Is(err, ErrLost) {
				t.Errorf("absent: %v", err)
			}
			answers, err := x.FindBatch([]Hash{testHash(5), testHash(absent)}, 0)
			if !errors.Is(err, ErrLost) || len(answers) != 2 || !slices.Equal(answers[0], salvageWant(5)) {
				t.Errorf("absent: %v, %v", answers, err)
			}
		}
	}
	if !lost {
		t.Fatal("no absent hash in what was lost")
	}
	for n := uint64(0); n < salvageHashes; n += salvageStep {
		wantIDs(t, x, testHash(n), salvageWant(n)...)
	}
	if err := x.MarkWhole(); err != nil {
		t.Fatal(err)
	}
	wantIDs(t, x, testHash(absent-1))
	if s, err := x.Stats(0); err != nil || s.LostSpans != 0 || s.LostShare != 0 {
		t.Errorf("%+v, %v", s, err)
	}
}

// TestMetaRowHasItsOwnTable covers the meta row, which holds the index's own metadata. That row must never share a table with buckets, so
// that damaged buckets cannot prevent the index from opening.
func TestMetaRowHasItsOwnTable(t *testing.T) {
	slowtest.Mark(t)
	x := openTest(t, memConfig())
	fillForDamage(t, x)
	if err := x.db.Compact(t.Context(), []byte{0}, []byte{9}, true); err != nil {
		t.Fatal(err)
	}
	levels, err := x.db.SSTables()
	if err != nil {
		t.Fatal(err)
	}
	for _, info := range slices.Concat(levels...) {
		if info.Smallest.UserKey[0] != info.Largest.UserKey[0] {
			t.Errorf("a table from %x to %x", info.Smallest.UserKey, info.Largest.UserKey)
		}
	}
}

func TestSalvageOfASoundIndexDoesNothing(t *testing.T) {
	slowtest.Mark(t)
	x := openTest(t, damagedConfig())
	fillForDamage(t, x)
	found, err := x.Salvage(t.Context())
	if err != nil || len(found) > 0 || len(x.meta.Load().files()) > 0 {
		t.Errorf("%v, %v", found, err)
	}
	if err := x.MarkWhole(); err != nil {
		t.Error(err)
	}
	wantIDs(t, x, testHash(5), salvageWant(5)...)
}

// TestLookupsDuringSalvage checks that a damaged hash is never reported as a miss while Salvage runs.
func TestLookupsDuringSalvage(t *testing.T) {
	cfg := damagedConfig()
	x := openTest(t, cfg)
	fillForDamage(t, x)
	closeAndBreak(t, x, damages[3].do)
	x = openTest(t, cfg)
	found := checkAll(t, x)
	var stop atomic.Bool
	var readers sync.WaitGroup
	for r := range 2 {
		readers.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(r), 1))
			for !stop.Load() && !t.Failed() {
				n := rng.Uint64N(salvageHashes)
				h, want := testHash(n), salvageWant(n)
				got, err := x.Find(h)
				if len(got) == 0 && !errors.Is(err, ErrCorrupt) || len(got) > len(want) ||
					err != nil && !isIn(h, found) && !isIn(nextBucket(h), found) {
					t.Errorf("%d: %d, %v", n, got, err)
				}
				answers, err := x.FindBatch([]Hash{h}, 0)
				if err != nil && !errors.Is(err, ErrCorrupt) || err == nil && len(answers[0]) == 0 {
					t.Errorf("batch: %d: %v, %v", n, answers, err)
				}
			}
		})
	}
	for range 3 {
		if _, err := x.Salvage(t.Context()); err != nil {
			t.Error(err)
		}
	}
	stop.Store(true)
	readers.Wait()
	wantSalvaged(t, anew(t, x), found)
}

// TestPowerLossAfterSalvage checks that the changes of Salvage are durable when it returns.
func TestPowerLossAfterSalvage(t *testing.T) {
	slowtest.Mark(t)
	disk := vfs.NewCrashableMem()
	cfg := damagedConfig()
	cfg.FS = disk
	x := openTest(t, cfg)
	fillForDamage(t, x)
	closeAndBreak(t, x, damages[1].do)
	x = openTest(t, cfg)
	found, err := x.Salvage(t.Context())
	if err != nil || len(found) == 0 {
		t.Fatalf("%v, %v", found, err)
	}
	cfg.FS = disk.CrashClone(vfs.CrashCloneCfg{})
	x = openTest(t, cfg)
	if left := checkAll(t, x); len(left) > 0 {
		t.Errorf("left: %+v", left)
	}
	if wantSalvaged(t, x, found) == 0 {
		t.Error("nothing is lost")
	}
}

// TestCheckFindsADamagedMetaRow covers damage that no lookup meets, but that would keep the index from opening again.
func TestCheckFindsADamagedMetaRow(t *testing.T) {
	cfg := damagedConfig()
	x := openTest(t, cfg)
	if err := x.updateLost(func(*pieces) {}); err != nil {
		t.Fatal(err)
	}
	flipInMetaTable(t, x, func(uint64) uint64 { return 3 })
	var found []Damage
	err := x.Check(t.Context(), func(d Damage) error {
		found = append(found, d)
		return nil
	})
	if err != nil || len(found) != 1 || !found[0].None || !errors.Is(found[0].Err, ErrCorrupt) {
		t.Fatalf("got %+v, %v; want one damaged table without postings", found, err)
	}
	if _, err := x.Salvage(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left := checkAll(t, anew(t, x)); len(left) > 0 {
		t.Errorf("got %+v after a salvage and a restart, want no damage", left)
	}
}

// flipInMetaTable flips a bit in the table that has the meta row. offset receives the size of that table.
func flipInMetaTable(t *testing.T, x *Index, offset func(size uint64) uint64) {
	t.Helper()
	levels, err := x.db.SSTables()
	if err != nil {
		t.Fatal(err)
	}
	for _, info := range slices.Concat(levels...) {
		if info.Smallest.UserKey[0] == prefixMeta {
			flip(t, x.cfg.FS, x.cfg.FS.PathJoin(x.dbDir(), info.BackingSSTNum.String()+".sst"), offset(info.Size))
		}
	}
}

// TestSalvageOfTheMetaRow checks that an open index can rewrite a damaged meta row from memory.
func TestSalvageOfTheMetaRow(t *testing.T) {
	slowtest.Mark(t)
	cfg := damagedConfig()
	x := openTest(t, cfg)
	fillForDamage(t, x)
	flipInMetaTable(t, x, func(size uint64) uint64 { return size - 3 })
	if found, err := x.Salvage(t.Context()); err != nil {
		t.Fatalf("%+v, %v", found, err)
	}
	x = anew(t, x)
	if x.Flushed() != salvageRecords+20 {
		t.Errorf("flushed %d", x.Flushed())
	}
	wantIDs(t, x, testHash(5), salvageWant(5)...)
	if s, err := x.Stats(0); err != nil || s.LostSpans != 0 {
		t.Errorf("%+v, %v", s, err)
	}
}
