package transfer_test

// TestPoolHistories in package reconcile also runs the stream, under random faults.

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/spool"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

// owner is a member that owns the logs of the test's chains.
type owner struct {
	*member
	stream *transfer.Stream
}

func newOwner(m *member, chains ...*chain) *owner {
	for _, c := range chains {
		storetest.Must(m.t, m.reader.Logs.Own(c.publisher))
	}
	return &owner{member: m, stream: transfer.NewStream(m.reader)}
}

// newPair returns a chain, its reader, and another owner that the reader expects.
func newPair(t *testing.T) (c *chain, reader, follower *owner) {
	c = &chain{publisher: peerID(1)}
	reader, follower = newOwner(open(t, vfs.NewCrashableMem()), c), newOwner(open(t, vfs.NewCrashableMem()), c)
	reader.stream.SetFollowed(c.publisher, true)
	return c, reader, follower
}

// afterPowerLoss returns the owner that starts on the durable part of the disk.
func (o *owner) afterPowerLoss() *owner {
	return newOwner(open(o.t, o.fs.CrashClone(vfs.CrashCloneCfg{})))
}

// chain is a publisher's advertisements. Each addition has its own context and multihashes.
type chain struct {
	publisher peer.ID
	ads, next uint64 // next is the number of the next multihash
	addrs     []string
}

// peerID returns an ID that is a multihash, as gob requires.
func peerID(n uint64) peer.ID { return peer.ID(storetest.MH(n)) }

type addition struct {
	reconcile.Advertisement
	first, size uint64
}

func (c *chain) publish(kind facts.Kind, contextID []byte) reconcile.Advertisement {
	ad := reconcile.Advertisement{CID: storetest.CID(c.ads), Kind: kind, Addrs: c.addrs}
	ad.Body = facts.Body{Provider: c.publisher, ContextID: contextID, Metadata: []byte("metadata")}
	if kind == facts.Addition {
		ad.Entries = storetest.CID(1 << 40)
	}
	if c.ads > 0 {
		ad.Previous = storetest.CID(c.ads - 1)
	}
	c.ads++
	return ad
}

func (c *chain) add(size uint64) addition {
	c.next += size
	contextID := fmt.Append(nil, "context", c.ads, "-", c.next)
	return addition{Advertisement: c.publish(facts.Addition, contextID), first: c.next - size, size: size}
}

// record reads some advertisements, of which the first is the head.
func (o *owner) record(c *chain, ads ...reconcile.Advertisement) {
	_, err := o.reader.Record(reconcile.Walk{Publisher: c.publisher, Ads: ads, FromHead: true})
	storetest.Must(o.t, err)
}

// upload stores an addition that has been read, in chunks. It waits for followers like package ingest.
func (o *owner) upload(c *chain, a addition) {
	const chunk = 16384
	upload, err := o.reader.Begin(c.publisher, a.CID)
	storetest.Must(o.t, err)
	defer upload.Close()
	for done := uint64(0); done < a.size; done += chunk {
		storetest.Must(o.t, upload.AwaitFollowers(o.t.Context()), upload.Put(storetest.MHs(a.first+done, min(chunk, a.size-done))))
	}
	storetest.Must(o.t, upload.Commit())
}

// ingest publishes and stores an addition, and makes it durable.
func (o *owner) ingest(c *chain, size uint64) addition {
	a := c.add(size)
	o.record(c, a.Advertisement)
	o.upload(c, a)
	storetest.Must(o.t, o.s.Sync())
	return a
}

// request returns the owner's cursor and the next update of a source, as they arrive over a network.
func (o *owner) request(c *chain, source *owner) (transfer.Cursor, transfer.Update) {
	o.t.Helper()
	cursor := o.stream.Cursor(c.publisher, true)
	update, err := source.stream.Beyond(c.publisher, overNetwork(o.t, cursor))
	storetest.Must(o.t, err)
	return cursor, overNetwork(o.t, update)
}

func overNetwork[T any](t testing.TB, message T) (received T) {
	var wire bytes.Buffer
	storetest.Must(t, gob.NewEncoder(&wire).Encode(message))
	if limit := 3 << 20; wire.Len() > limit {
		t.Fatalf("a message has %d bytes, want at most %d", wire.Len(), limit)
	}
	storetest.Must(t, gob.NewDecoder(&wire).Decode(&received))
	return received
}

// step applies the next update of a source, and reports whether there was one.
func (o *owner) step(c *chain, source *owner) bool {
	o.t.Helper()
	cursor, update := o.request(c, source)
	if !update.Advances(cursor) {
		return false
	}
	storetest.Must(o.t, o.stream.Apply(o.t.Context(), c.publisher, cursor, &update))
	return true
}

// follow applies updates until there are none, and returns their number.
func (o *owner) follow(c *chain, source *owner) (updates int) {
	o.t.Helper()
	for ; o.step(c, source); updates++ {
		if updates == 100 {
			o.t.Fatal("the updates do not end")
		}
	}
	return updates
}

// expect checks that lookups find either all multihashes of each addition or none, and that the rows are sound.
func (o *owner) expect(isFound bool, additions ...addition) {
	o.t.Helper()
	for _, a := range additions {
		for n := a.first; n < a.first+a.size; n += 1 + a.size/1000 {
			if got := storetest.Found(o.t, o.s, storetest.MH(n)); (got[string(a.ContextID)] == "metadata") != isFound {
				o.t.Fatalf("multihash %d of %s is found in %v, want found = %t", n, a.ContextID, got, isFound)
			}
		}
	}
	storetest.Must(o.t, storetest.Sound(o.s))
}

// expectComplete checks that the owner promises the items of all entries of a source.
func (o *owner) expectComplete(c *chain, source *owner) {
	o.t.Helper()
	for _, want := range source.reader.Logs.Segments(c.publisher) {
		if got := o.reader.Logs.Segment(c.publisher, want.ID); got.Length != want.Length || got.Have != want.Length {
			o.t.Fatalf("segment %s has %d entries and the items up to %d, want %d", want.ID, got.Length, got.Have, want.Length)
		}
	}
}

func (o *owner) expectPostings(want uint64) {
	o.t.Helper()
	storetest.Must(o.t, o.reader.Logs.DiscardInterrupted(), o.s.Sync(), records.On(o.s).Compact(o.t.Context()))
	if got := o.s.Index.Entries(); uint64(got) != want || storetest.CountRows(o.t, o.s, rows.PrefixArrival) != 0 {
		o.t.Errorf("the index has %d postings, want %d and no reserved IDs", got, want)
	}
}

func (o *owner) segments(c *chain) (segments []transfer.Segment) {
	for _, s := range o.reader.Logs.Segments(c.publisher) {
		segments = append(segments, transfer.Segment{Publisher: c.publisher, ID: s.ID})
	}
	return segments
}

func (o *owner) expectSegments(c *chain, want int) {
	o.t.Helper()
	if got := len(o.segments(c)); got != want {
		o.t.Fatalf("the log has %d segments, want %d", got, want)
	}
}

func TestOneUpdateHasALiveAdvertisement(t *testing.T) {
	c, reader, follower := newPair(t)
	var added uint64
	follower.reader.Changed = func(_ *state.Tx, _ peer.ID, _ *rows.LogHead, n uint64) { added += n }
	for _, size := range []uint64{1, 0, 500} {
		a := reader.ingest(c, size)
		if updates := follower.follow(c, reader); updates != 1 {
			t.Errorf("an advertisement takes %d updates, want 1", updates)
		}
		follower.expect(true, a)
		follower.expectComplete(c, reader)
	}
	if added != c.next {
		t.Errorf("the follower has counted %d multihashes, want %d", added, c.next)
	}
}

func TestOnlyDurableItemsAreSent(t *testing.T) {
	c, reader, follower := newPair(t)
	a := c.add(10)
	reader.record(c, a.Advertisement)
	storetest.Must(t, reader.s.Sync())
	reader.upload(c, a)
	follower.follow(c, reader)
	follower.expect(false, a)
	storetest.Must(t, reader.s.Sync())
	follower.follow(c, reader)
	follower.expect(true, a)
}

func TestReportsShowOnlyDurableChanges(t *testing.T) {
	c, reader, _ := newPair(t)
	logs := reader.reader.Logs
	report := func(o *owner) string {
		report, err := o.reader.Logs.Report(c.publisher)
		storetest.Must(t, err)
		report.Open = segment.ID{} // it is not stored
		return fmt.Sprintf("%+v", report)
	}
	store := func() {
		a := c.add(10)
		reader.record(c, a.Advertisement)
		reader.upload(c, a)
	}
	expire := func() {
		for range 5 { // the later steps delete the segments
			_, err := logs.Update("expire", c.publisher, func(tx *factlog.Tx) error {
				if tx.Head.Forgotten == 0 {
					tx.Forget(tx.Tick())
				} else {
					tx.CatchUp()
				}
				return nil
			})
			storetest.Must(t, err)
		}
	}
	reader.stream.SetSegmentBytes(400)
	for i, change := range []func(){store, store, store, expire, store} {
		before := report(reader)
		change()
		if got := report(reader); got != before {
			t.Errorf("before the sync of change %d, the report is %s, want %s", i, got, before)
		}
		storetest.Must(t, reader.s.Sync())
		if got, want := report(reader), report(reader.afterPowerLoss()); got != want || got == before {
			t.Errorf("after the sync of change %d, the report is %s, want %s", i, got, want)
		}
	}
}

func TestKilledItemsAreSkipped(t *testing.T) {
	c, reader, follower := newPair(t)
	killed, kept := reader.ingest(c, 10), reader.ingest(c, 20)
	reader.record(c, c.publish(facts.Removal, killed.ContextID))
	storetest.Must(t, reader.s.Sync())
	follower.follow(c, reader)
	follower.expect(true, kept)
	follower.expectComplete(c, reader)
	follower.expectPostings(kept.size)
}

func TestItemsFollowEntriesFromAnotherOwner(t *testing.T) {
	c, reader, second := newPair(t)
	third := newOwner(open(t, vfs.NewCrashableMem()), c)
	a := reader.ingest(c, 10)
	second.follow(c, reader)
	storetest.Must(t, second.s.Sync())
	third.follow(c, second)
	third.expect(false, a)
	third.follow(c, reader)
	third.expect(true, a)
}

func TestSegmentWithoutItemsNeedsNoSpool(t *testing.T) {
	c, reader, follower := newPair(t)
	reader.record(c, c.publish(facts.Removal, []byte("context")))
	storetest.Must(t, reader.s.Sync())
	reader = reader.afterPowerLoss()
	follower.follow(c, reader)
	follower.expectComplete(c, reader)
}

func TestLargeItemTravelsInPieces(t *testing.T) {
	c, reader, follower := newPair(t)
	reader.reader.Spool.SetCapacity(64 << 20)
	before, large, after := reader.ingest(c, 5), reader.ingest(c, 350_000), reader.ingest(c, 5)
	for range 3 {
		follower.step(c, reader)
		follower.expect(false, large, after)
	}
	storetest.Must(t, follower.s.Sync())
	crashed := follower.afterPowerLoss()
	crashed.expect(true, before)
	crashed.expectPostings(before.size)
	for _, o := range []*owner{follower, crashed} {
		o.follow(c, reader)
		o.expect(true, before, large, after)
		o.expectComplete(c, reader)
		o.expectPostings(c.next)
	}
}

func TestPiecesOfAKilledItemAreFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reader, follower := newPair(t)
		reader.stream.SetItemBytes(100)
		a := reader.ingest(c, 50)
		follower.step(c, reader)
		reader.record(c, c.publish(facts.Removal, a.ContextID))
		storetest.Must(t, reader.s.Sync())
		time.Sleep(time.Minute)
		follower.follow(c, reader)
		follower.expectComplete(c, reader)
		follower.expectPostings(0)
	})
}

func TestRepeatedUpdatesStoreNothingTwice(t *testing.T) {
	c, reader, follower := newPair(t)
	reader.stream.SetItemBytes(100)
	small, large := reader.ingest(c, 5), reader.ingest(c, 25)
	for range 4 {
		cursor, update := follower.request(c, reader)
		storetest.Must(t, follower.stream.Apply(t.Context(), c.publisher, cursor, &update))
		if err := follower.stream.Apply(t.Context(), c.publisher, cursor, &update); !errors.Is(err, engine.ErrConflict) {
			storetest.Must(t, err)
		}
	}
	follower.expect(true, small, large)
	follower.expectPostings(c.next)
}

func TestLargeEntriesAreSpreadOverUpdates(t *testing.T) {
	c, reader, follower := newPair(t)
	for i := range 20 {
		ad := c.publish(facts.Update, fmt.Append(nil, i))
		ad.Extension = &facts.Extension{}
		for range 200 {
			provider := facts.ExtendedProvider{ID: peerID(3), Addrs: []string{"/dns/a"}, Metadata: []byte(strings.Repeat("m", 1000))}
			ad.Extension.Providers = append(ad.Extension.Providers, provider)
		}
		reader.record(c, ad)
	}
	storetest.Must(t, reader.s.Sync())
	follower.follow(c, reader) // overNetwork checks the sizes
	follower.expectComplete(c, reader)
}

// TestItemsComeWithTheirProvider has a follower that is so far behind that the provider's only entry is in a later update.
func TestItemsComeWithTheirProvider(t *testing.T) {
	c, reader, follower := newPair(t)
	var additions []addition
	for i := range 600 {
		c.addrs = []string{fmt.Sprint("/dns/host", i)}
		a := c.add(1)
		reader.record(c, a.Advertisement)
		reader.upload(c, a)
		additions = append(additions, a)
	}
	storetest.Must(t, reader.s.Sync())
	follower.step(c, reader)
	follower.expect(true, additions[0])
	follower.expect(false, additions[599])
	if provider, _, err := records.On(follower.s).Provider(c.publisher); err != nil || len(provider.Addrs) == 0 {
		t.Errorf("the follower has the provider %+v, %v; want its addresses", provider, err)
	}
	follower.follow(c, reader)
	follower.expect(true, additions...)
}

func (o *owner) setFrozen(isFrozen bool) {
	storetest.Must(o.t, o.s.UpdateWithoutPuts(func(t *state.Tx) error {
		if isFrozen {
			return t.Freeze(time.Now(), "test")
		}
		return t.Unfreeze()
	}))
}

func TestFrozenFollowerGetsOnlyEntries(t *testing.T) {
	c, reader, follower := newPair(t)
	first := reader.ingest(c, 10)
	cursor, update := follower.request(c, reader)
	follower.setFrozen(true)
	storetest.Must(t, follower.stream.Apply(t.Context(), c.publisher, cursor, &update))
	second := reader.ingest(c, 10)
	if updates := follower.follow(c, reader); updates != 1 {
		t.Errorf("the frozen follower gets %d updates, want 1", updates)
	}
	follower.expect(false, first, second)
	follower.expectPostings(0)

	follower.setFrozen(false)
	follower.follow(c, reader)
	follower.expect(true, first, second)
	reader.expectSegments(c, 1)
}

func TestFollowerWithoutQuotaGetsOnlyEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reader, follower := newPair(t)
		follower.s.Quota.SetLimits(engine.QuotaLimits{Content: 0, Chains: 1 << 30, Total: 1 << 30})
		a := reader.ingest(c, 10)
		follower.follow(c, reader)
		follower.expect(false, a)
		if got := follower.reader.Logs.Head(c.publisher).Ads; got != 1 {
			t.Errorf("the follower's log has %d advertisements, want 1", got)
		}
	})
}

func TestCopyHasPrecedence(t *testing.T) {
	c, reader, follower := newPair(t)
	first := reader.ingest(c, 10)
	cursor, delayed := follower.request(c, reader)
	var second addition
	source := &watchedSource{Source: reader, beforePage: func(uint64) error {
		if second.size == 0 {
			storetest.Must(t, follower.stream.Apply(t.Context(), c.publisher, cursor, &delayed))
			second = reader.ingest(c, 10)
			follower.follow(c, reader)
			follower.expect(false, first, second)
		}
		return nil
	}}
	storetest.Must(t, follower.Copy(t.Context(), source, reader.segments(c)))
	follower.follow(c, reader)
	follower.expect(true, first, second)
	follower.expectComplete(c, reader)
	follower.expectPostings(c.next)
}

func TestDroppedSegmentDoesNotReturn(t *testing.T) {
	c, reader, follower := newPair(t)
	first := reader.ingest(c, 10)
	follower.follow(c, reader)
	second := reader.ingest(c, 10)
	cursor, delayed := follower.request(c, reader)
	follower.drop(reader.segments(c)[0])
	storetest.Must(t, follower.stream.Apply(t.Context(), c.publisher, cursor, &delayed))
	follower.follow(c, reader)
	third := reader.ingest(c, 10)
	follower.follow(c, reader)
	follower.expect(false, first, second)
	follower.expect(true, third)
}

func TestMalformedUpdatesAreRefused(t *testing.T) {
	item := func(u *transfer.Update) *factlog.RunItem { return &u.Runs[0].Items[0] }
	changes := map[string]func(*transfer.Update){
		"missing hashes":     func(u *transfer.Update) { u.Hashes = u.Hashes[10:] },
		"a part of a hash":   func(u *transfer.Update) { u.Hashes = append(u.Hashes, 0) },
		"a shortened item":   func(u *transfer.Update) { u.Hashes, item(u).Multihashes = u.Hashes[10:], 9 },
		"a huge item":        func(u *transfer.Update) { u.IsPiece, item(u).Multihashes = true, 1<<63 },
		"an offset":          func(u *transfer.Update) { u.Offset = 1 },
		"an overlong piece":  func(u *transfer.Update) { u.IsPiece, u.Offset = true, 1 },
		"another context":    func(u *transfer.Update) { item(u).ContextID = []byte("other") },
		"overlong metadata":  func(u *transfer.Update) { item(u).Metadata = make([]byte, rows.MaxMetadataBytes+1) },
		"no item":            func(u *transfer.Update) { item(u).N = 1 },
		"outside of its run": func(u *transfer.Update) { item(u).N++ },
		"ahead of the log":   func(u *transfer.Update) { u.Runs[0].Through++ },
		"a repeated run":     func(u *transfer.Update) { u.Runs = append(u.Runs, factlog.Run{Segment: u.Runs[0].Segment, Through: 1}) },
		"no subject":         func(u *transfer.Update) { u.Subjects = u.Entries[:1] },
		"an overlong entry":  func(u *transfer.Update) { u.Entries[0].Body = &facts.Body{ContextID: make([]byte, 1000)} },
	}
	c, reader, follower := newPair(t)
	a := reader.ingest(c, 10)
	for name, change := range changes {
		cursor, update := follower.request(c, reader)
		change(&update)
		if err := follower.stream.Apply(t.Context(), c.publisher, cursor, &update); !errors.Is(err, rows.ErrInvalid) {
			t.Fatalf("%s: got %v, want ErrInvalid", name, err)
		}
	}
	follower.expectPostings(0)
	follower.follow(c, reader)
	follower.expect(true, a)
}

// TestFollowerRejoinsInANewSegment tries each reason for which the spool can be without an item.
func TestFollowerRejoinsInANewSegment(t *testing.T) {
	causes := map[string]func(*chain, *owner) addition{
		"nobody has followed": func(c *chain, reader *owner) addition {
			reader.stream.SetFollowed(c.publisher, false)
			return reader.ingest(c, 10)
		},
		"too large": func(c *chain, reader *owner) addition {
			reader.reader.Spool.SetCapacity(10_000)
			return reader.ingest(c, 1000)
		},
		"resumed": func(c *chain, reader *owner) addition {
			a := c.add(10)
			reader.record(c, a.Advertisement)
			upload, err := reader.reader.Begin(c.publisher, a.CID)
			storetest.Must(reader.t, err)
			storetest.Must(reader.t, upload.PutTo(storetest.MHs(a.first, 5), []byte("cursor")))
			upload.Close()
			reader.upload(c, addition{Advertisement: a.Advertisement, first: a.first + 5, size: 5})
			return a
		},
	}
	for name, cause := range causes {
		t.Run(name, func(t *testing.T) {
			c, reader, follower := newPair(t)
			missed := cause(c, reader)
			storetest.Must(t, reader.s.Sync())
			follower.follow(c, reader)
			next := reader.ingest(c, 10)
			follower.follow(c, reader)
			follower.expect(false, missed)
			follower.expect(true, next)

			storetest.Must(t, follower.Copy(t.Context(), reader, reader.segments(c)[:1]))
			follower.expect(true, missed)
			follower.expectComplete(c, reader)
		})
	}
}

func TestSealsAreRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reader, follower := newPair(t)
		reader.reader.Spool.SetCapacity(0)
		for range 100 {
			reader.ingest(c, 1)
			follower.follow(c, reader)
			time.Sleep(time.Second)
		}
		reader.expectSegments(c, 5) // sealed after 0, 10, 30 and 70 s
	})
}

func TestSegmentIsSealedAtItsSize(t *testing.T) {
	c, reader, follower := newPair(t)
	reader.stream.SetSegmentBytes(9000)
	additions := []addition{reader.ingest(c, 1000), reader.ingest(c, 1000), reader.ingest(c, 1000)}
	reader.expectSegments(c, 3)
	follower.follow(c, reader)
	follower.expect(true, additions...)
}

// ingestPaced stores a backlog, and returns it with the time for which it has waited.
func (o *owner) ingestPaced(c *chain, ads int) (additions []addition, waited time.Duration) {
	start := time.Now()
	for range ads {
		a := c.add(100)
		o.record(c, a.Advertisement)
		o.upload(c, a)
		additions = append(additions, a)
	}
	storetest.Must(o.t, o.s.Sync())
	return additions, time.Since(start)
}

// smallSpool has room for about 40 of the items of ingestPaced.
const smallSpool = 50_000

func TestBacklogWaitsForTheSlowestFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reader, fast := newPair(t)
		slow := newOwner(open(t, vfs.NewCrashableMem()), c)
		reader.reader.Spool.SetCapacity(smallSpool)
		slow.follow(c, reader)
		done := make(chan []addition, 1)
		go func() {
			additions, _ := reader.ingestPaced(c, 100)
			done <- additions
		}()
		for len(done) == 0 {
			time.Sleep(spool.Patience / 2)
			fast.follow(c, reader)
			synctest.Wait()
			slow.step(c, reader)
		}
		additions := <-done
		for _, follower := range []*owner{fast, slow} {
			follower.follow(c, reader)
			follower.expect(true, additions...)
		}
		reader.expectSegments(c, 1)
	})
}

// TestConcurrentUploadsDoNotOverflowTheSpool runs uploads that together have twice the size of the spool, and advance at the same rate.
func TestConcurrentUploadsDoNotOverflowTheSpool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const uploads, size, chunk = 10, 1000, 50
		c, reader, follower := newPair(t)
		reader.reader.Spool.SetCapacity(smallSpool)
		var additions []addition
		done := make(chan error, uploads)
		for range uploads {
			a := c.add(size)
			additions = append(additions, a)
			reader.record(c, a.Advertisement)
			upload, err := reader.reader.Begin(c.publisher, a.CID)
			storetest.Must(t, err)
			go func() {
				defer upload.Close()
				var err error
				for n := a.first; n < a.first+size; n += chunk {
					err = errors.Join(err, upload.AwaitFollowers(t.Context()))
					time.Sleep(10 * time.Millisecond)
					err = errors.Join(err, upload.Put(storetest.MHs(n, chunk)))
				}
				done <- errors.Join(err, upload.Commit())
			}()
		}
		for isDone := false; !isDone; {
			time.Sleep(time.Second)
			synctest.Wait()
			isDone = len(done) == uploads
			storetest.Must(t, reader.s.Sync())
			follower.follow(c, reader)
		}
		for range uploads {
			storetest.Must(t, <-done)
		}
		follower.expect(true, additions...)
	})
}

func TestBacklogGivesUpOnAStalledFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reader, follower := newPair(t)
		live := &chain{publisher: peerID(2), next: 1 << 30}
		reader.stream.SetFollowed(live.publisher, true)
		reader.reader.Spool.SetCapacity(smallSpool)
		done := make(chan time.Duration, 1)
		go func() {
			_, waited := reader.ingestPaced(c, 100)
			done <- waited
		}()
		synctest.Wait()
		if _, waited := reader.ingestPaced(live, 2); waited > 0 {
			t.Errorf("another publisher has waited for %v", waited)
		}
		for len(done) == 0 {
			follower.request(c, reader) // a cursor is no progress
			time.Sleep(time.Second)
		}
		if waited := <-done; waited < spool.Patience || waited > spool.Patience+time.Second {
			t.Errorf("the backlog has waited for %v, want about %v", waited, spool.Patience)
		}
	})
}

func TestBacklogDoesNotWaitForAFrozenFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reader, follower := newPair(t)
		reader.reader.Spool.SetCapacity(smallSpool)
		follower.follow(c, reader)
		follower.setFrozen(true)
		follower.follow(c, reader)
		if _, waited := reader.ingestPaced(c, 100); waited > 0 {
			t.Errorf("the backlog has waited for %v", waited)
		}
		follower.follow(c, reader)
		reader.ingest(c, 1)
		reader.expectSegments(c, 1)
	})
}

func TestSpoolForgetsAVanishedFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reader, follower := newPair(t)
		reader.stream.SetFollowed(c.publisher, false)
		follower.follow(c, reader)
		isSpooled := func() bool {
			reader.ingest(c, 1)
			s := reader.reader.Logs.Segments(c.publisher)[0]
			return reader.reader.Spool.Item(c.publisher, segment.Name{Segment: s.ID, N: s.Live.Last}) != nil
		}
		time.Sleep(2 * time.Minute)
		if !isSpooled() {
			t.Error("the spool has forgotten an idle follower")
		}
		time.Sleep(2 * time.Minute)
		reader.ingest(c, 1)
		if isSpooled() {
			t.Error("the spool keeps items for a follower that has not asked for the earlier ones")
		}
	})
}
