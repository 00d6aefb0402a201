package delivery

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/assigner/internal/announcetest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// journalCase is a journal in its own directory, which a test can reopen.
type journalCase struct {
	t       *testing.T
	cfg     JournalConfig
	metrics *Metrics
	log     bytes.Buffer
	*Table
}

func newJournalCase(t *testing.T) *journalCase {
	return &journalCase{t: t, cfg: JournalConfig{Dir: t.TempDir()}, metrics: NewMetrics(nil)}
}

func (c *journalCase) tryOpen() (*Table, error) {
	return Open(Config{
		Pool: new(fakePool), Having: new(fakePool).Having, Allowed: func(peer.ID) bool { return true }, Journal: c.cfg,
		Logger: slog.New(slog.NewTextHandler(&c.log, nil)), Metrics: c.metrics,
	})
}

// open opens the journal and returns its undelivered announces, oldest first. Each has the form "n@head", where n is the argument of
// announcetest.Publisher.
func (c *journalCase) open() (words []string) {
	c.t.Helper()
	var err error
	if c.Table, err = c.tryOpen(); err != nil {
		c.t.Fatal(err)
	}
	for _, r := range c.undelivered() {
		e, _, err := decode(r)
		if err != nil {
			c.t.Fatal(err)
		}
		n := 0
		for announcetest.Publisher(n) != e.Publisher.ID {
			n++
		}
		words = append(words, fmt.Sprintf("%d@%s", n, announcetest.Word(e.Head)))
	}
	return words
}

// mustKeep adds an announce whose head is derived from word, and waits until the announce is on disk.
func (c *journalCase) mustKeep(publisher int, word string) {
	c.t.Helper()
	if err := c.Accept(c.t.Context(), announcetest.Of(announcetest.Publisher(publisher), word)); err != nil {
		c.t.Fatal(err)
	}
}

// take marks the announce with the given sequence number as delivered to an owner.
func (c *journalCase) take(publisher int, seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setDelivered(announcetest.Publisher(publisher), seq)
}

// file returns the contents that the journal would have after kill -9.
func (c *journalCase) file() []byte {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(c.cfg.Dir, journalFile))
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

func openedWith(t *testing.T, file []byte) (*journalCase, []string) {
	t.Helper()
	c := newJournalCase(t)
	if err := os.WriteFile(filepath.Join(c.cfg.Dir, journalFile), file, 0o600); err != nil {
		t.Fatal(err)
	}
	c.cfg.Sync = func(*os.File) error { return nil } // skip fsync, because tests open hundreds of journals
	got := c.open()
	c.Close()
	return c, got
}

func TestJournalKeepsTheNewestOfEachPublisherUntilAnOwnerHasIt(t *testing.T) {
	c := newJournalCase(t)
	if got := c.open(); got != nil {
		t.Fatalf("a new journal has %v", got)
	}
	for i := range 3 {
		c.mustKeep(i, fmt.Sprint("old ", i))
	}
	c.mustKeep(0, "new 0")
	c.take(1, 2)
	c.take(0, 1)                                       // has no effect, because "new 0" has replaced the announce "old 0"
	c.Close()                                          // flushes the delivery records, which are written asynchronously
	for _, when := range []string{"first", "second"} { // opening the journal must not change its contents
		if got := c.open(); !slices.Equal(got, []string{"2@old 2", "0@new 0"}) {
			t.Errorf("%s time: found %v", when, got)
		}
		c.Close()
	}
}

// TestJournalOfFormat1IsReadCompletely reads a journal that an earlier release left when it was killed. Publisher 0 announced twice. The
// first announces of publishers 1 and 3 were delivered. Publisher 2 announced by gossip and was not assigned to any indexer.
func TestJournalOfFormat1IsReadCompletely(t *testing.T) {
	file, err := os.ReadFile("testdata/format-1.journal")
	if err != nil {
		t.Fatal(err)
	}
	c, got := openedWith(t, file)
	if want := []string{"2@head 2", "0@new 0", "3@new 3"}; !slices.Equal(got, want) {
		t.Errorf("found %v, want %v", got, want)
	}
	if testutil.ToFloat64(c.metrics.damaged) > 0 || c.seq != 6 {
		t.Errorf("newest number %d, log %s", c.seq, c.log.String())
	}
	e := c.by[announcetest.Publisher(2)]
	an := announcetest.Of(e.Publisher.ID, "head 2")
	if e.Key() != an.Key() || e.Direct || e.partition != &c.unassigned || !e.at.Equal(time.Unix(1_766_000_003, 0)) {
		t.Errorf("publisher 2 announced %+v", e)
	}
	if e := c.by[announcetest.Publisher(3)]; !e.Direct || e.partition != &c.waiting {
		t.Errorf("publisher 3 announced %+v", e)
	}
}

func TestJournalTornAtAnyByteKeepsCompleteRecords(t *testing.T) {
	slowtest.Mark(t)
	c := newJournalCase(t)
	c.open()
	var ends []int // end offset of each record
	var words []string
	for i := range 5 {
		word := fmt.Sprint("head ", i)
		c.mustKeep(i, word)
		ends, words = append(ends, len(c.file())), append(words, fmt.Sprintf("%d@%s", i, word))
	}
	file := c.file()
	c.Close()
	for cut := headerBytes; cut <= len(file); cut++ {
		whole := 0
		for _, end := range ends {
			if end <= cut {
				whole++
			}
		}
		_, got := openedWith(t, file[:cut])
		if !slices.Equal(got, words[:whole]) {
			t.Fatalf("cut at %d of %d: found %v, want %v", cut, len(file), got, words[:whole])
		}
	}
}

func TestJournalDamageLosesOnlyAffectedRecord(t *testing.T) {
	c := newJournalCase(t)
	c.open()
	var ends []int
	for i := range 4 {
		c.mustKeep(i, fmt.Sprint("head ", i))
		ends = append(ends, len(c.file()))
	}
	file := c.file()
	c.Close()
	for at := ends[0]; at < ends[2]; at++ { // damage each byte of the second and third records in turn
		hit := slices.Clone(file)
		hit[at] ^= 0x55
		lost := 1
		if at >= ends[1] {
			lost = 2
		}
		dc, got := openedWith(t, hit)
		if len(got) != 3 || slices.Contains(got, fmt.Sprintf("%d@head %d", lost, lost)) {
			t.Fatalf("damaged at %d: found %v, want all but %d", at, got, lost)
		}
		if n := testutil.ToFloat64(dc.metrics.damaged); n != 1 || !bytes.Contains(dc.log.Bytes(), []byte("damaged records")) {
			t.Fatalf("damaged at %d: counted %v, logged %s", at, n, dc.log.String())
		}
	}
}

func TestJournalSkipsHostileRecords(t *testing.T) {
	s := newSalt()
	good, err := encode(announcetest.Of(announcetest.Publisher(0), "good"), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	setSequence(good, 3, false)
	file := s.appendHeader(nil)
	for _, payload := range [][]byte{nil, good[:10], good[:30], append(slices.Clone(good[:17]), 0xff), bytes.Repeat([]byte{7}, 5000)} {
		file = s.appendRecord(file, recordPut, payload)
	}
	file = s.appendRecord(file, recordDone, nil)
	file = s.appendRecord(file, 77, good)
	file = s.appendRecord(file, recordPut, good)
	c, got := openedWith(t, file)
	if !slices.Equal(got, []string{"0@good"}) {
		t.Errorf("found %v", got)
	}
	if n := testutil.ToFloat64(c.metrics.damaged); n != 7 {
		t.Errorf("counted %v damaged records, want 7", n)
	}
}

func TestJournalRecordCannotBeForgedByAnnounce(t *testing.T) {
	// A publisher embeds a forged journal record in an announce, and the enclosing record is then damaged. When the journal skips the
	// damage, it must not accept the forged record.
	other := newSalt()
	inner, err := encode(announcetest.Of(announcetest.Publisher(1), "forged"), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	s := newSalt()
	file := s.appendRecord(s.appendHeader(nil), recordPut, other.appendRecord(nil, recordPut, inner))
	file[headerBytes+5] ^= 1
	if _, got := openedWith(t, file); got != nil {
		t.Errorf("found %v", got)
	}
}

func TestJournalIsSetAsideIfUnreadable(t *testing.T) {
	for name, file := range map[string][]byte{
		"empty": nil, "short": []byte("signp"), "other": bytes.Repeat([]byte("x"), 1000),
	} {
		c, got := openedWith(t, file)
		kept, err := os.ReadFile(c.journal.path() + ".damaged")
		if got != nil || err != nil || !bytes.Equal(kept, file) {
			t.Errorf("%s: found %v, set aside %q %v", name, got, kept, err)
		}
		if !bytes.Contains(c.log.Bytes(), []byte("set aside")) || testutil.ToFloat64(c.metrics.damaged) != 1 {
			t.Errorf("%s: logged %s", name, c.log.String())
		}
	}
}

func TestJournalOfALaterVersionIsLeftAlone(t *testing.T) {
	c := newJournalCase(t)
	s := newSalt()
	file := s.appendHeader(nil)
	file[11]++
	sum := binary.BigEndian.AppendUint32(file[:headerBytes-4], crc32.Checksum(file[:headerBytes-4], castagnoli))
	if err := os.WriteFile(filepath.Join(c.cfg.Dir, journalFile), sum, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := c.tryOpen(); !errors.Is(err, errNewer) {
		t.Errorf("opened: %v", err)
	}
	if !bytes.Equal(c.file(), sum) {
		t.Error("the file was changed")
	}
}

func TestJournalHasOneAssigner(t *testing.T) {
	c := newJournalCase(t)
	c.open()
	if _, err := c.tryOpen(); err == nil {
		t.Error("opened twice")
	}
	c.Close()
	c.open()
	c.Close()
}

func TestJournalStaysWithinItsBounds(t *testing.T) {
	c := newJournalCase(t)
	c.cfg.Bytes = 16 << 10
	c.open()
	defer c.Close()
	kept := make(map[int]bool)
	for i := range 600 {
		publisher := i % 60
		err := c.Accept(t.Context(), announcetest.Of(announcetest.Publisher(publisher), fmt.Sprint("head ", 100+i)))
		if err != nil && kept[publisher] {
			t.Fatalf("no room for a newer announce of a publisher that is in it, after %d", i)
		}
		kept[publisher] = err == nil
		size := int64(0)
		entries, err := os.ReadDir(c.cfg.Dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if info, err := e.Info(); err == nil { // the file may just have been renamed
				size += info.Size()
			}
		}
		if size > int64(c.cfg.Bytes) {
			t.Fatalf("%d bytes on disk, more than %d", size, c.cfg.Bytes)
		}
	}
	if n := len(c.Publishers()); n == 60 || n < 10 {
		t.Errorf("%d publishers kept: the bound was not tried", n)
	}
}

func TestJournalRecoversFromADiskThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newJournalCase(t)
		var failing atomic.Bool
		c.cfg.Sync = func(f *os.File) error {
			if failing.Load() {
				return errors.New("disk is on fire")
			}
			return f.Sync()
		}
		c.open()
		c.mustKeep(0, "before")
		failing.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if err := c.Accept(ctx, announcetest.Of(announcetest.Publisher(1), "during")); !errors.Is(err, ErrNotTaken) {
			t.Errorf("answered %v", err)
		}
		if n := testutil.ToFloat64(c.metrics.failures); n < 1 || n > 4 {
			t.Errorf("%v tries in two seconds", n)
		}
		failing.Store(false)
		c.mustKeep(2, "after")
		file := c.file()
		c.Close()
		if _, got := openedWith(t, file); !slices.Equal(got, []string{"0@before", "1@during", "2@after"}) {
			t.Errorf("found %v", got)
		}
		if !bytes.Contains(c.log.Bytes(), []byte("writable again")) {
			t.Errorf("log %s", c.log.String())
		}
	})
}

func TestJournalHangBlocksNoSenderAndUsesNoMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newJournalCase(t)
		c.cfg.Bytes = 16 << 10
		var hung atomic.Bool
		mended := make(chan struct{})
		c.cfg.Sync = func(*os.File) error {
			if hung.Load() {
				<-mended
			}
			return nil
		}
		c.open()
		hung.Store(true)
		start := time.Now()
		for i := range 3 {
			if err := c.Accept(t.Context(), announcetest.Of(announcetest.Publisher(i), "old")); !errors.Is(err, ErrNotTaken) {
				t.Errorf("no indexer has announce %d, and the sender hears %v", i, err)
			}
		}
		if took := time.Since(start); took != 3*acceptTimeout {
			t.Errorf("three senders waited %v", took)
		}
		time.AfterFunc(time.Second, func() { c.take(0, 4) })
		c.mustKeep(0, "an owner has it")
		for i := range 1000 {
			if err := c.Hear(t.Context(), announcetest.Of(announcetest.Publisher(1), fmt.Sprint("head ", i))); err != nil {
				t.Fatal(err)
			}
		}
		c.mu.Lock()
		if n := len(c.records); n > c.cfg.Bytes {
			t.Errorf("%d bytes wait for the disk", n)
		}
		c.mu.Unlock()
		close(mended)
		c.mustKeep(3, "after")
		file := c.file()
		c.Close()
		if _, got := openedWith(t, file); !slices.Equal(got, []string{"2@old", "1@head 999", "3@after"}) {
			t.Errorf("found %v", got)
		}
	})
}

// TestJournalSharesSyncsAmongAnnounces checks that concurrent announces share an fsync. Even on a fast disk, one fsync per announce would
// cost a third of the throughput.
func TestJournalSharesSyncsAmongAnnounces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const announces, apart = 1000, 100 * time.Microsecond
		c := newJournalCase(t)
		var syncs atomic.Int64
		c.cfg.Sync = func(*os.File) error { syncs.Add(1); return nil }
		c.open()
		defer c.Close()
		var senders sync.WaitGroup
		for i := range announces {
			senders.Go(func() {
				start := time.Now()
				err := c.Accept(t.Context(), announcetest.Of(announcetest.Publisher(i), "head"))
				if took := time.Since(start); err != nil || took > 5*time.Millisecond {
					t.Errorf("announce %d took %v: %v", i, took, err)
				}
			})
			time.Sleep(apart)
		}
		senders.Wait()
		if n := syncs.Load(); n > announces/10 {
			t.Errorf("%d syncs for %d announces, %v apart", n, announces, apart)
		}
	})
}

// TestJournalIsSyncedForAnAnnounceOnlyIfNoOwnerAcceptsIt checks that the journal does no fsync for an announce that an owner accepts,
// because the owner has already stored it on disk. If the owner fails, the journal must store the announce, and the sender must be
// delayed only briefly.
func TestJournalIsSyncedForAnAnnounceOnlyIfNoOwnerAcceptsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var syncs atomic.Int64
		c := newTableCase(t, JournalConfig{Dir: t.TempDir(), Sync: func(*os.File) error { syncs.Add(1); return nil }})
		defer c.run()()
		accept := func(word string) {
			t.Helper()
			if err := c.Accept(t.Context(), announcetest.Of(announcetest.Publisher(1), word)); err != nil {
				t.Fatal(err)
			}
		}
		syncs.Store(0)
		for i := range 20 {
			accept(fmt.Sprint("head ", i))
			time.Sleep(20 * time.Millisecond)
		}
		if n := syncs.Load(); n > 0 {
			t.Errorf("got %d syncs while the owner accepted every announce, want 0", n)
		}

		c.pool.set(errors.New("connection refused"))
		start := time.Now()
		accept("undelivered")
		if n, took := syncs.Load(), time.Since(start); n != 1 || took > 20*time.Millisecond {
			t.Errorf("without an owner, the announce was acknowledged after %d syncs and %v, want 1 and at most 20 ms", n, took)
		}
	})
}

func FuzzJournal(f *testing.F) {
	s := salt{1, 2, 3, 4, 5, 6, 7, 8}
	id := peer.ID("publisher")
	f.Add([]byte{})
	f.Add(s.appendRecord(nil, recordDone, encodeDone(id, 7)))
	f.Fuzz(func(t *testing.T, b []byte) {
		found := 0
		damaged, torn := s.scan(b, func(kind byte, payload []byte) {
			found++
			if kind == recordPut {
				if e, _, err := decode(payload); err == nil && e.Publisher.ID == "" {
					t.Error("an announce without a publisher")
				}
			}
		})
		if damaged > found || torn > len(b) {
			t.Errorf("%d damaged, %d torn, %d found", damaged, torn, found)
		}
		// A valid record must be found after arbitrary garbage.
		whole := s.appendRecord(slices.Clone(b), recordDone, encodeDone(id, 9))
		last := false
		s.scan(whole, func(kind byte, payload []byte) {
			p, seq, ok := decodeDone(payload)
			last = kind == recordDone && ok && p == id && seq == 9
		})
		if !last {
			t.Error("a whole record behind rubbish was not found")
		}
		_, _, _ = decode(b) // must not panic
	})
}

// TestJournalEvictsAnnouncesFromFuture fills the journal while the clock is a year ahead, and then restarts with the correct time. The
// announces must expire after the usual period, although their timestamps are in the future.
func TestJournalEvictsAnnouncesFromFuture(t *testing.T) {
	journal := JournalConfig{Bytes: 8 << 10, Dir: t.TempDir()}
	n := 10
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(365 * 24 * time.Hour)
		c := newTableCase(t, journal)
		defer c.Close()
		for c.hear(n, "h") == nil {
			n++
		}
	})
	synctest.Test(t, func(t *testing.T) { // a new bubble resets the fake clock, so the time is a year earlier again
		c := newTableCase(t, journal)
		defer c.Close()
		if err := c.hear(n, "h"); err == nil {
			t.Fatal("the journal is not full after the restart")
		}
		time.Sleep(keepJournalled + time.Second)
		if err := c.hear(n, "h"); err != nil {
			t.Errorf("a day after the restart: %v", err)
		}
	})
}

func TestJournalThatIsSetAsideKeepsAnEarlierOne(t *testing.T) {
	c, _ := openedWith(t, []byte("first"))
	if err := os.WriteFile(c.journal.path(), []byte("second"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.load(); err != nil {
		t.Fatal(err)
	}
	if kept, err := os.ReadFile(c.journal.path() + ".damaged"); string(kept) != "first" {
		t.Errorf("got %q and error %v, want the first journal", kept, err)
	}
}
