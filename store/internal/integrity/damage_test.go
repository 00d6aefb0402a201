package integrity_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// written is a simple model of what a test has written to a store.
type written struct {
	disk *vfs.MemFS
	ads  []writtenAd
}

// writtenAd describes one ad. The n-th ad has 40 multihashes, numbered from n*40.
type writtenAd struct {
	ctx     string
	pos     uint64 // its height
	removed uint64 // height of the ad that removed this ad's context, or 0 if none did
	end     uint64 // position in the write-ahead log just after this ad
}

// writeSome fills a store so that its log has several segments, and only part of its content is flushed to tables.
func writeSome(t *testing.T, rng *rand.Rand) (w written) {
	t.Helper()
	w.disk = vfs.NewCrashableMem()
	cfg := storetest.Config(w.disk)
	cfg.LogBytes = 64 << 10
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	storetest.Must(t, s.Roles.Open([]peer.ID{"pub"}, storetest.Time)...)
	c := storetest.NewChain("pub", "prov")
	for n := range 150 {
		ad := c.Next(fmt.Sprint(n), fmt.Sprintf("%0*d", 1+rng.IntN(400), n))
		storetest.Write(t, s, ad, storetest.Content, storetest.MHs(uint64(n)*40, 40)...)
		w.ads = append(w.ads, writtenAd{ctx: fmt.Sprint(n), pos: storetest.Height(ad.CID), end: uint64(s.Log.Next())})
		if gone := rng.IntN(5 * len(w.ads)); gone < len(w.ads) && w.ads[gone].removed == 0 {
			ad := c.Next(fmt.Sprint(gone), "")
			storetest.Write(t, s, ad, storetest.Removal)
			w.ads[gone].removed = storetest.Height(ad.CID)
		}
		switch rng.IntN(60) {
		case 0:
			storetest.Must(t, s.Rows.Flush())
		case 1:
			storetest.Must(t, s.Index.Flush(t.Context()))
		case 2:
			storetest.Must(t, s.TruncateLog(t.Context(), rng.IntN(2) == 0))
		default:
			storetest.Must(t, s.Sync())
		}
	}
	storetest.Must(t, s.Close())
	return w
}

// damageLog damages a random log file. It returns a description of the damage, and the position up to which the log is intact.
func damageLog(t *testing.T, rng *rand.Rand, disk vfs.FS, files map[string]string) (what string, sound uint64) {
	t.Helper()
	names := make([]string, 0, len(files))
	for name := range files {
		names = append(names, name)
	}
	slices.Sort(names)
	name := names[rng.IntN(len(names))]
	text := []byte(files[name])
	first, from := binary.BigEndian.Uint64(text[16:]), rng.IntN(len(text))
	if rng.IntN(8) == 0 {
		from = rng.IntN(40)
	}
	to := min(len(text), from+1+rng.IntN(1+rng.IntN(len(text))))
	switch rng.IntN(5) {
	case 0:
		what = "is cut"
		storetest.Must(t, write(disk, name, text[:from]))
	case 1:
		what, from = "is missing", 0
		storetest.Must(t, write(disk, name, nil), disk.Remove(name))
	case 2:
		what = "has zeros"
		clear(text[from:to])
		storetest.Must(t, write(disk, name, text))
	default:
		what = "has noise"
		for i := from; i < to; i++ {
			text[i] = byte(rng.Uint32())
		}
		storetest.Must(t, write(disk, name, text))
	}
	if from < 32 {
		return fmt.Sprintf("%s %s from its header on", path.Base(name), what), first
	}
	return fmt.Sprintf("%s %s from %d to %d", path.Base(name), what, from, to), first + uint64(from) - 32
}

// TestDamagedLogLosesOnlyDamagedPart checks that everything before the damage in the log is still found. For a multihash that was
// written after the damage, one of three things must hold: it is found, its lookup fails, or its ad is beyond the checkpoint and will
// be applied again.
func TestDamagedLogLosesOnlyDamagedPart(t *testing.T) {
	slowtest.Mark(t)
	rng := storetest.Rand(t)
	lost, damaged, stores := 0, 0, 4
	for range stores {
		w := writeSome(t, rng)
		files := filesOf(w.disk, "data/log")
		for range 6 {
			cfg := storetest.Config(w.disk.CrashClone(vfs.CrashCloneCfg{}))
			what, sound := damageLog(t, rng, cfg.FS, files)
			if rng.IntN(4) == 0 {
				also, s := damageLog(t, rng, cfg.FS, files)
				what, sound = what+", "+also, min(sound, s)
			}
			q, err := integrity.Quarantine(t.Context(), cfg, aside)
			if err != nil || q.Anew && sound >= w.ads[0].end {
				t.Fatalf("%s: begun anew: %v, %v", what, q.Anew, err)
			}
			if len(q.Damages) > 0 {
				damaged++
			}
			if q.LostShare > 0 {
				lost++
			}
			w.mustHold(t, cfg, what, sound, q, 1+rng.IntN(4)/3)
		}
	}
	t.Logf("%d logs were damaged, in %d cases postings may be lost", damaged, lost)
}

// TestDamagedOrMissingFileIsNotAMiss deletes or zeroes database files. A lookup of lost content must not be reported as a miss.
func TestDamagedOrMissingFileIsNotAMiss(t *testing.T) {
	slowtest.Mark(t)
	rng := storetest.Rand(t)
	w := writeSome(t, rng)
	for _, dir := range []string{"data/rows/", "data/postings/buckets/"} {
		for _, files := range []string{"*", "marker.*", "MANIFEST-*", "OPTIONS-*", "*.sst"} {
			for how, damage := range map[string]func(string) func(vfs.FS) error{"missing": removeAll, "zeros": zeros} {
				cfg := storetest.Config(w.disk.CrashClone(vfs.CrashCloneCfg{}))
				_ = damage(dir + files)(cfg.FS) // the pattern may match no file
				q, err := integrity.Quarantine(t.Context(), cfg, aside)
				if err != nil {
					t.Fatalf("%s%s %s: %v", dir, files, how, err)
				}
				w.mustHold(t, cfg, dir+files+" "+how, 0, q, 1)
			}
		}
	}
}

// TestRepairOfOpenStoreSavesLogContent checks that a damaged log loses no ad if the store is repaired while it is still open.
func TestRepairOfOpenStoreSavesLogContent(t *testing.T) {
	slowtest.Mark(t)
	rng := storetest.Rand(t)
	w := writeSome(t, rng)
	cfg := storetest.Config(w.disk.CrashClone(vfs.CrashCloneCfg{}))
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	for name, text := range filesOf(cfg.FS, "data/log") {
		storetest.Must(t, write(cfg.FS, name, append([]byte(text[:40]), append(make([]byte, len(text)/2-40), text[len(text)/2:]...)...)))
	}
	if taken, err := integrity.Repair(t.Context(), s.State); err != nil || len(taken) != 1 || taken[0].Part != "log" {
		t.Errorf("repair: %v, %v", taken, err)
	}
	storetest.Must(t, s.Close())
	q, err := integrity.Quarantine(t.Context(), cfg, aside)
	if err != nil || q.LostShare > 0 || q.Anew {
		t.Errorf("%+v, %v", q, err)
	}
	w.mustHold(t, cfg, "half of the log is zeros", math.MaxUint64, q, 1)
}

// mustHold opens the store and compares it with the model the given number of times. Between comparisons, it writes unrelated ads.
func (w written) mustHold(t *testing.T, cfg engine.Config, what string, sound uint64, q integrity.Quarantined, rounds int) {
	t.Helper()
	s := storetest.OpenWith(t, cfg)
	storetest.Must(t, storetest.Sound(s.State))
	c := storetest.NewChain("other", "prov2")
	for n := range rounds {
		for i, ad := range w.ads {
			if err := w.compare(s, i, ad.end <= sound, q); err != nil {
				t.Fatalf("%s, sound up to %d, %+v; round %d: %v", what, sound, q, n, err)
			}
		}
		if n == rounds-1 {
			return
		}
		// The damaged part of the log used record IDs that may still have postings. The new records must not inherit those postings.
		for i := range uint64(1100) {
			storetest.Write(t, s, c.Next(fmt.Sprint("new ", i), "m"), storetest.Content, storetest.MH(1<<40+i))
		}
	}
}

// compare checks lookups of the n-th ad's multihashes against the model. If the argument here is true, the ad is in the intact part of the
// log, so its content must not be lost.
func (w written) compare(s *open.Layers, n int, here bool, q integrity.Quarantined) error {
	ad, mark := w.ads[n], markHeight(s)
	for _, i := range []uint64{0, 39} {
		values, err := records.On(s.State).Find(storetest.MH(uint64(n)*40 + i))
		gone := ad.removed != 0 && ad.removed <= mark
		switch {
		case err != nil && q.LostShare > 0 && (!here || ad.removed != 0):
		case err != nil:
			return fmt.Errorf("ad %+v: %w", ad, err)
		case len(values) > 1 || len(values) == 1 && (gone || string(values[0].ContextID) != ad.ctx):
			return fmt.Errorf("ad %+v, mark %d: found %v", ad, mark, values)
		case err == nil && q.Anew:
			return fmt.Errorf("ad %+v: found %v in a new index, want an error", ad, values)
		case len(values) == 0 && ad.removed == 0 && (here || ad.pos <= mark):
			return fmt.Errorf("ad %+v, mark %d: nothing is found", ad, mark)
		}
	}
	return nil
}

// TestDamagedPostingsAreDroppedOnline checks that when a compaction finds a damaged table, the store drops it and accepts
// content again. A stored multihash must never be reported as a miss.
func TestDamagedPostingsAreDroppedOnline(t *testing.T) {
	slowtest.Mark(t)
	cfg := damagedStore(t, allTables, flip("data/postings/buckets/*.sst"))
	cfg.LeaveDamage = false
	s := storetest.OpenWith(t, cfg)
	look := func() {
		for i := range uint64(400) {
			if values, err := records.On(s.State).Find(storetest.MH(i)); err == nil && len(values) == 0 {
				t.Fatalf("multihash %d is a miss", i)
			}
		}
	}
	look()
	_ = records.On(s.State).Compact(t.Context()) // the compaction may skip a table that needs no merging
	for s.Index.LostShare() == 0 || len(damages(t, s)) > 0 {
		look()
	}
	look()
	storetest.Write(t, s, storetest.NewChain("other", "prov2").Next("new", "m"), storetest.Content, storetest.MH(1<<40))
	if values, err := records.On(s.State).Find(storetest.MH(1 << 40)); err != nil || len(values) != 1 {
		t.Errorf("%v, %v", values, err)
	}
}
