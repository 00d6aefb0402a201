package reconcile_test

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// machine is a store and its reader, with helpers that do what package ingest does.
type machine struct {
	*reconcile.Reader
	t      *testing.T
	s      *state.State
	fs     *vfs.MemFS
	broken *errorfs.Toggle
}

// openMachine opens a store without background tasks, so that a test decides when each step of their work happens.
func openMachine(t *testing.T, fs *vfs.MemFS, tuning engine.Tuning) *machine {
	// The clock of testing/synctest starts before rows.LastInheritedTime, where the wall clock would not order the entries.
	time.Sleep(time.Until(rows.LastInheritedTime.Wall().Add(time.Hour)))
	breakable, broken := storetest.Breakable(fs)
	cfg := storetest.Config(breakable)
	cfg.StepAds, cfg.SegmentBytes = tuning.StepAds, tuning.SegmentBytes
	cfg.HealMin, cfg.HealMax = time.Millisecond, time.Millisecond
	s := state.New(engine.New(cfg))
	s.Reclaims = engine.NewTask("", nil)
	m := &machine{Reader: reconcile.New(factlog.New(s)), t: t, s: s, fs: fs, broken: broken}
	m.must(s.Open(func() error {
		err := errors.Join(s.Load(), m.Logs.Load())
		m.Load()
		return err
	}))
	t.Cleanup(func() { m.must(s.Close()) })
	return m
}

func (m *machine) must(errs ...error) {
	m.t.Helper()
	storetest.Must(m.t, errs...)
}

func (m *machine) head(c *chain) rows.LogHead { return m.Logs.Head(c.publisher) }

func (m *machine) checkpoint(c *chain) *ad { return c.byCID[m.head(c).Reading.Checkpoint] }

func (m *machine) hasLocalWork(c *chain) bool {
	return m.head(c).Dirty > 0 || m.head(c).Queued[rows.Misplaced] > 0
}

func (m *machine) endsWalk(c *chain, a *ad) bool {
	ends, err := m.EndsWalk(c.publisher, a.CID)
	m.must(err)
	return ends
}

func (m *machine) outcome(c *chain, a *ad) facts.Outcome {
	status, err := m.StatusIn(c.publisher, a.CID)
	m.must(err)
	return status.Outcome
}

// found returns the metadata with which lookups find an addition. It fails the test if they find only a part of it.
func (m *machine) found(a *ad) (metadata string, ok bool) {
	for i, mh := range a.mhs {
		contexts := storetest.Found(m.t, m.s, mh)
		got, isFound := contexts[a.context()]
		if len(contexts) > 1 || len(contexts) == 1 && !isFound || i > 0 && (got != metadata || isFound != ok) {
			m.t.Fatalf("multihash %d of %s is found in %v, and the preceding one with the metadata %q", i, a, contexts, metadata)
		}
		metadata, ok = got, isFound
	}
	return metadata, ok
}

func (m *machine) has(a *ad) bool {
	_, ok := m.found(a)
	return ok
}

// fetch returns up to limit advertisements, from the given one down to the end of the walk.
func (m *machine) fetch(c *chain, from *ad, limit int) []*ad {
	ads := []*ad{from}
	for a := from.previous; a != nil && len(ads) < limit && !m.endsWalk(c, a); a = a.previous {
		ads = append(ads, a)
	}
	return ads
}

// poll handles a head that the publisher serves, and returns the advertisements that it has recorded.
func (m *machine) poll(c *chain, head *ad, limit int) []*ad {
	if m.endsWalk(c, head) {
		m.must(m.SawHead(c.publisher, head.CID))
		return nil
	}
	return m.record(c, m.fetch(c, head, limit), true)
}

func (m *machine) record(c *chain, ads []*ad, fromHead bool) []*ad {
	m.t.Helper()
	_, err := m.Record(reconcile.Walk{Publisher: c.publisher, Ads: advertisements(ads), FromHead: fromHead})
	m.must(err)
	return ads
}

// unread returns the advertisements that a reader is to fetch. Like the ingester, it starts over if one has no CID.
func (m *machine) unread(c *chain) []reconcile.Waiting {
	unread, err := m.Unread(c.publisher, math.MaxInt32)
	m.must(err)
	if slices.ContainsFunc(unread, reconcile.Waiting.IsUnfetchable) {
		m.must(m.RecoverCIDs(c.publisher, math.MaxInt32))
		return m.unread(c)
	}
	return unread
}

func (m *machine) backlog(c *chain) []reconcile.Waiting {
	backlog, err := m.Backlog(c.publisher, facts.Position{}, math.MaxInt32)
	m.must(err)
	return backlog
}

func (m *machine) store(c *chain, a *ad) {
	m.t.Helper()
	u, err := m.Begin(c.publisher, a.CID)
	m.must(err)
	defer u.Close()
	m.must(u.Put(a.mhs[len(u.Cursor):]), u.Commit())
}

// catchUp does the work of the logs' upkeep.
func (m *machine) catchUp(c *chain) {
	for isBehind := true; isBehind; {
		_, err := m.Logs.Update("catch up", c.publisher, func(tx *factlog.Tx) error {
			isBehind = tx.NeedsUpkeep()
			tx.CatchUp()
			return nil
		})
		m.must(err)
	}
}

// settle does all work for a chain, and reports whether there was any.
func (m *machine) settle(c *chain) (worked bool) {
	m.t.Helper()
	for range 2000 {
		before := m.head(c)
		switch {
		case m.hasLocalWork(c):
			_, err := m.Reconcile(c.publisher)
			m.must(err)
		case len(m.poll(c, c.head, 100)) > 0:
		case len(m.unread(c)) > 0:
			m.record(c, m.fetch(c, c.byCID[m.unread(c)[0].CID], 100), false)
		case len(m.backlog(c)) > 0:
			m.store(c, c.byCID[m.backlog(c)[0].CID])
		case m.head(c) == before:
			return worked
		}
		worked = true
	}
	m.t.Fatalf("the work does not end: %+v", m.head(c))
	return false
}

// skim applies a chain like a reader without room, in batches. It returns the advertisements that it has passed.
func (m *machine) skim(c *chain, from *ad, at facts.Position, limit, batch int) []*ad {
	var passed []*ad
	for part := range slices.Chunk(m.fetch(c, from, limit), batch) {
		next, err := m.Skim(c.publisher, at, advertisements(part))
		if errors.Is(err, engine.ErrConflict) && len(passed) > 0 {
			break // the preceding batch has made the reader start over
		}
		m.must(err)
		passed, at = append(passed, part...), next
	}
	return passed
}

// follow copies up to limit entries from another machine, and returns their number.
func (m *machine) follow(c *chain, source *machine, limit int) int {
	have := m.Logs.Lengths(c.publisher)
	entries, err := source.Logs.EntriesBeyond(c.publisher, have, limit)
	m.must(err)
	_, err = m.Follow(c.publisher, have, entries, nil)
	m.must(err)
	m.catchUp(c)
	if len(entries) > 0 {
		_, err = m.Reconcile(c.publisher)
		m.must(err)
	}
	return len(entries)
}

func (m *machine) setFrozen(frozen bool) {
	m.must(m.s.UpdateWithoutPuts(func(t *state.Tx) error {
		if frozen {
			return t.Freeze(time.Now(), "test")
		}
		return t.Unfreeze()
	}))
}

// checkPostings checks that the index has the postings of the content that lookups find, once each, and no others.
func (m *machine) checkPostings(chains ...*chain) {
	var want uint64
	contexts := make(map[string]bool)
	for _, c := range chains {
		for _, a := range c.matching(m.has) {
			want += uint64(len(a.mhs))
			contexts[a.context()] = true
		}
	}
	m.must(records.On(m.s).Compact(m.t.Context()))
	stats, err := m.s.Index.Stats(0)
	m.must(err)
	counts := m.s.CurrentCounts()
	postings := stats.Entries + stats.InMemory
	if postings != want || counts.Postings != want || counts.Records != uint64(len(contexts)) || counts.Garbage != 0 {
		m.t.Fatalf("the index has %d postings and counts %+v, want %d in %d records", postings, counts, want, len(contexts))
	}
}

// diskAfterPowerLoss returns a copy of the disk, with a random share of the writes that are not durable.
func (m *machine) diskAfterPowerLoss(rng *rand.Rand) *vfs.MemFS {
	return m.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: pick(rng, []int{0, 50, 100}), RNG: rand.New(rand.NewPCG(1, 1))})
}

// failAndRecover makes the disk fail, so that the store loses what is not durable.
func (m *machine) failAndRecover() {
	recovered := m.s.Recovered()
	m.broken.On()
	if m.s.Probe() == nil {
		m.t.Fatal("a write to a broken disk has succeeded")
	}
	m.broken.Off()
	<-recovered
}
