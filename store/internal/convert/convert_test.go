package convert_test

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func newSingleChain(t *testing.T) (*world, *chain) {
	w := newWorld(t)
	return w, w.newChain("publisher", "provider")
}

func TestNewStoreIsNotConverted(t *testing.T) {
	var logged bytes.Buffer
	cfg := storetest.Config(vfs.NewMem())
	cfg.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	for range 2 {
		w := &world{t: t}
		w.s, _ = storetest.OpenReader(t, cfg)
		w.relay()
		w.must(w.s.Close())
	}
	if bytes.Contains(logged.Bytes(), []byte("converting")) {
		t.Errorf("a new store was converted:\n%s", &logged)
	}
}

func TestImportRefusesConvertedStore(t *testing.T) {
	w, c := newSingleChain(t)
	c.ingest(facts.Addition, "x")
	w.convert()
	w.must(w.s.Close())
	if _, err := convert.OpenImport(storetest.Config(w.fs)); !errors.Is(err, engine.ErrNewerFormat) {
		t.Fatalf("got %v, want ErrNewerFormat", err)
	}
	w.open(w.fs)
	c.check()
}

// fullDisk reports that no space is free.
type fullDisk struct{ vfs.FS }

func (fullDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30}, nil
}

func TestFullDiskKeepsOldFormat(t *testing.T) {
	w, c := newSingleChain(t)
	c.ingest(facts.Addition, "x")
	w.must(w.s.Close())
	if _, err := open.Store(storetest.Config(fullDisk{w.fs})); !errors.Is(err, engine.ErrNoSpace) {
		t.Fatalf("got %v, want ErrNoSpace", err)
	}
	w.openOld(storetest.Config(w.fs))
	w.requireFound(c.head(), true)
	c.ingest(facts.Addition, "y")
	w.convert()
	c.check()
}

func TestCompleteChainIsNotReadAgain(t *testing.T) {
	w, c := newSingleChain(t)
	c.ingest(facts.Addition, "x")
	c.ingest(facts.Removal, "x")
	c.ingest(facts.Addition, "x")
	w.convert()
	if got := w.reader.Logs.Head(c.publisher).Reading; got.NeedsHead || got.Checkpoint != c.head().Ad || got.Height != 3 {
		t.Fatalf("got %+v, want a checkpoint at the head, at the height 3", got)
	}
	c.publish(facts.Removal, "x")
	if read := c.sync(); read != 1 {
		t.Errorf("the walk has read %d advertisements, want only the new one", read)
	}
	c.check()
	if got := w.reader.Logs.Head(c.publisher).Reading.Height; got != 4 {
		t.Errorf("the height is %d, want 4", got)
	}
}

func TestFrozenStoreReportsOnlyStoredContent(t *testing.T) {
	w, c := newSingleChain(t)
	last := c.ingest(facts.Addition, "x")
	w.freeze()
	c.ingest(facts.Addition, "y")
	c.ingest(facts.Addition, "x")
	w.convert()
	requireCheckpoint := func(when string) {
		t.Helper()
		if got := w.reader.Logs.Head(c.publisher).Reading; got.Checkpoint != last.Ad || got.Height != 1 || !w.s.Frozen.Load() {
			t.Fatalf("%s: got %+v, want a frozen store with the checkpoint %s", when, got, last.Ad)
		}
	}
	requireCheckpoint("after the conversion")
	c.walk(0, true)
	requireCheckpoint("after a stale head")
	c.sync()
	requireCheckpoint("after the walk")
	w.complete()
	if got := w.reader.Logs.Head(c.publisher).Reading.Height; got != 3 {
		t.Errorf("the height is %d, want 3", got)
	}
}

func TestUncommittedPostingsAreDropped(t *testing.T) {
	w, c := newSingleChain(t)
	c.ingest(facts.Addition, "old")
	ads := []*ad{c.publish(facts.Addition, "new"), c.publish(facts.Addition, "old")}
	c.scan(ads...)
	for _, a := range ads {
		c.interrupt(a)
	}
	w.convert()
	for _, a := range ads {
		w.requireFound(a, false)
	}
	w.complete()
}

func TestStaleHeadKillsNoNewerContent(t *testing.T) {
	w, c := newSingleChain(t)
	c.scan(c.publish(facts.Addition, "backlog"))
	c.ingest(facts.Addition, "x")
	c.ingest(facts.Removal, "x")
	newer := c.ingest(facts.Addition, "x")
	w.convert()
	c.walk(2, true)
	w.requireFound(newer, true)
	c.sync()
	c.check()
}

func TestRemovalInGapKillsOnlyOlderContent(t *testing.T) {
	w, c := newSingleChain(t)
	older := c.ingest(facts.Addition, "x")
	c.publish(facts.Removal, "x")
	newer := c.ingest(facts.Addition, "x")
	w.convert()
	w.requireFound(older, true)
	w.complete()
	w.requireFound(older, false)
	w.requireFound(newer, true)
}

func TestResyncFindsMigratedItemsAmongOthers(t *testing.T) {
	w, c := newSingleChain(t)
	c.ingest(facts.Removal, "x")
	c.ingest(facts.Addition, "x")
	w.freeze()
	c.ingest(facts.Addition, "x")
	w.thaw()
	c.ingest(facts.Addition, "x") // joins the first addition's generation
	c.scan(c.publish(facts.Addition, "x"))
	c.ingest(facts.Addition, "x")
	w.convert()
	w.complete()
	for _, c.lostEntries = range []bool{true, true, false} {
		w.must(w.reader.Resync(c.publisher, true))
		c.sync()
		c.check()
		if stored := w.s.CurrentCounts().Postings; stored != 10 {
			t.Fatalf("after a resync the store has %d postings, want 10", stored)
		}
	}
}

func TestTwoPublishersOfOneContext(t *testing.T) {
	w, first := newSingleChain(t)
	second := w.newChain("second", first.provider)
	first.scan(first.publish(facts.Addition, "backlog"))
	first.ingest(facts.Removal, "kept")
	removed := first.ingest(facts.Addition, "removed")
	both := []*ad{first.ingest(facts.Addition, "both"), second.ingest(facts.Addition, "both")}
	kept := second.ingest(facts.Addition, "kept")
	second.ingest(facts.Removal, "removed")
	w.convert()

	first.sync()
	w.requireFound(removed, false)
	w.requireFound(kept, true)
	second.publish(facts.Removal, "both")
	second.sync()
	w.requireFound(both[0], false)
	w.requireFound(both[1], false)
}

func TestProviderOutlivesItsLastPublisher(t *testing.T) {
	w, first := newSingleChain(t)
	second := w.newChain("second", first.provider)
	first.ingest(facts.Addition, "x")
	second.ingest(facts.Addition, "y")
	w.convert()
	w.must(w.reader.Forget(t.Context(), second.publisher))
	if p, ok, err := records.On(w.s).Provider(first.provider); err != nil || !ok || p.Publisher != first.publisher {
		t.Fatalf("got %+v, %v, %v; want the provider with its remaining publisher", p, ok, err)
	}
	first.check()
}

func TestProviderWithThreePublishers(t *testing.T) {
	w, first := newSingleChain(t)
	second, third := w.newChain("second", first.provider), w.newChain("third", first.provider)
	first.ingest(facts.Addition, "x")
	second.ingest(facts.Addition, "y")
	third.ingest(facts.Addition, "z")
	w.convert()
	if p, ok, err := records.On(w.s).Provider(first.provider); err != nil || !ok || p.Publisher != third.publisher {
		t.Fatalf("got %+v, %v, %v; want the provider with its last publisher", p, ok, err)
	}
}

func TestSharedChainOutlivesItsFirstPublisher(t *testing.T) {
	w, first := newSingleChain(t)
	shared := *first.ingest(facts.Addition, "x")
	second := w.newChain("second", first.provider)
	shared.Publisher = second.publisher
	second.ads = []*ad{&shared}
	second.scan(&shared)
	second.apply(&shared)
	second.ingest(facts.Addition, "y")
	w.convert()
	second.sync()
	w.must(w.reader.Forget(t.Context(), first.publisher))
	second.check()
}

func TestExcludedAdvertisementsStayExcluded(t *testing.T) {
	w, c := newSingleChain(t)
	ads := []*ad{c.publish(facts.Addition, "x"), c.publish(facts.Addition, "y")}
	c.scan(ads...)
	c.setMark(ads[1])
	w.convert()
	c.publish(facts.Addition, "z")
	c.sync()
	w.requireFound(ads[0], false)
	w.must(w.reader.Resync(c.publisher, false))
	c.sync()
	c.check()
}

func TestOperatorRequestsSurvive(t *testing.T) {
	for _, isResync := range []bool{false, true} {
		w, c := newSingleChain(t)
		applied, rejected := c.ingest(facts.Addition, "x"), c.publish(facts.Addition, "y")
		c.scan(rejected)
		c.reject(rejected)
		c.ingest(facts.Addition, "z")
		request := rows.Requests{Ads: []cid.Cid{rejected.Ad}}
		if isResync {
			request = rows.Requests{All: true}
		}
		c.request(request)
		w.convert()
		c.sync()
		w.requireFound(rejected, true)
		if stored := w.s.CurrentCounts().Postings; stored != 6 || applied.fetches > 0 != isResync {
			t.Errorf("%+v: the store has %d postings, want 6; the applied entries were fetched %d times", request, stored, applied.fetches)
		}
	}
}

func TestSegmentsAreBornAtLastWrite(t *testing.T) {
	w, c := newSingleChain(t)
	start := time.Now().Truncate(time.Millisecond)
	c.ingest(facts.Addition, "x")
	w.must(w.s.Close())
	closed := time.Now()
	for time.Since(closed) < 2*time.Millisecond { // the clock of segments has a resolution of a millisecond
	}
	w.open(w.fs)
	for _, s := range w.reader.Logs.Segments(c.publisher) {
		if born := s.ID.Born.Wall(); born.Before(start) || born.After(closed) {
			t.Errorf("a segment was born at %v, want a time between %v and %v", born, start, closed)
		}
	}
}

func TestImport(t *testing.T) {
	for name, prepare := range map[string]func(*chain){
		"with outcomes":    func(c *chain) { c.importAll(true) },
		"without outcomes": func(c *chain) { c.importAll(false) },
		"forked since": func(c *chain) {
			c.publish(facts.Neutral, "")
			c.importAll(true)
			c.ads = c.ads[:len(c.ads)-1]
			c.publish(facts.Neutral, "")
		},
		"during a resync": func(c *chain) {
			c.importAll(true)
			c.request(rows.Requests{All: true})
			c.queue(c.ads...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, c := newSingleChain(t)
			for _, context := range []string{"reused", "removed later", "kept", "kept"} {
				c.publish(facts.Addition, context)
			}
			c.publish(facts.Removal, "reused")
			c.publish(facts.Addition, "reused")
			prepare(c)
			w.convert()
			c.publish(facts.Removal, "removed later")
			c.sync()
			c.check()
			for _, c.lostEntries = range []bool{true, false} {
				w.must(w.reader.Resync(c.publisher, true))
				c.sync()
				c.check()
				if counts := w.s.CurrentCounts(); counts.Postings != 6 || counts.Records != 2 {
					t.Fatalf("after a resync the store has %+v, want 6 postings in 2 records", counts)
				}
			}
		})
	}
}

func TestContentOfAReleasedPublisherIsDropped(t *testing.T) {
	w, released := newSingleChain(t)
	other := w.newChain("other", released.provider)
	gone, kept := released.ingest(facts.Addition, "x"), other.ingest(facts.Addition, "y")
	released.release()
	w.must(w.s.Close())
	w.open(w.fs)
	w.requireFound(gone, false)
	w.requireFound(kept, true)
	if stored := w.s.CurrentCounts().Postings; stored != uint64(len(kept.mhs)) {
		t.Errorf("the store has %d postings, want %d", stored, len(kept.mhs))
	}
	released.sync()
	released.check()
}

func TestDamagedOldRowIsRepaired(t *testing.T) {
	w, c := newSingleChain(t)
	c.assign(rows.RoleOwner)
	a := c.ingest(facts.Addition, "x")
	w.change(func(t oldTx) { check(t.Set(t.State.KeySecret.LedgerKey(a.Ad), []byte{0xff})) })
	w.must(w.s.Close())
	if _, err := open.Store(storetest.Config(w.fs)); !errors.Is(err, rows.ErrCorrupt) {
		t.Fatalf("got %v, want ErrCorrupt", err)
	}
	q, err := integrity.Quarantine(t.Context(), storetest.Config(w.fs), "quarantine")
	if err != nil || !q.Anew || !slices.Contains(q.Publishers, c.publisher) {
		t.Fatalf("got %+v, %v; want a new store that reads the chain again", q, err)
	}
	w.open(w.fs)
	c.sync()
	w.requireFound(a, true)
}
