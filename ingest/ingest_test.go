package ingest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

const (
	vectorHead     = "baguqeera2ocl5mgh7zoitqrmfykahhhsgsgl7o53oluagt7ffqvaxxrazjiq"
	vectorCBORHead = "bafyreicfkkluoysgt3y7ngjo4uaiyuc6neuq7pk2gg2gk6kxkm2l6zwvlq"
)

// TestVectorChainEndsAsTheSpecSays applies the chain of the test vectors. The result must be the state that the README of the vectors
// describes for the ad chain-11.
func TestVectorChainEndsAsTheSpecSays(t *testing.T) {
	c := vectorChain(t, vectorHead)
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)

	hamt := testMultihashes(t, "hamt1000", 1000)
	n.wantFound(hamt, "context-hamt")
	p, ok, err := n.store.Provider(c.id())
	if err != nil || !ok {
		t.Fatalf("provider: %v, %v", ok, err)
	}
	if len(p.Addrs) == 0 {
		t.Error("provider has no address")
	}
	if p.Extended == nil || len(p.Extended.Providers) == 0 {
		t.Error("the chain-level extended providers of chain-07 were wiped by chain-08")
	}
	contexts := make(map[string]int)
	for _, name := range vectorMultihashes(t, c) {
		for _, v := range n.found(name) {
			contexts[string(v.ContextID)]++
		}
	}
	if contexts["context-one"] != 15 {
		t.Errorf("context-one has %d multihashes, want 15", contexts["context-one"])
	}
	if contexts["context-two"] != 0 {
		t.Errorf("context-two was removed, found %d", contexts["context-two"])
	}
	binary := 0
	for ctx, k := range contexts {
		if ctx != "context-one" && ctx != "context-hamt" {
			binary += k
		}
	}
	if binary != 5 {
		t.Errorf("the binary context has %d multihashes, want 5", binary)
	}
}

// vectorMultihashes decodes every entry chunk of the chain's ads.
func vectorMultihashes(t *testing.T, c *testChain) []multihash.Multihash {
	t.Helper()
	seen := make(map[string]bool)
	var out []multihash.Multihash
	for ad := c.head; ad.Defined(); {
		b, err := c.mem.Block(context.Background(), ad)
		if err != nil {
			t.Fatal(err)
		}
		a, err := schema.DecodeAdvertisement(ad, b)
		if err != nil {
			t.Fatal(err)
		}
		for e := a.Entries; e != schema.NoEntries && e.Defined(); {
			b, err := c.mem.Block(context.Background(), e)
			if err != nil {
				t.Fatal(err)
			}
			chunk, err := schema.DecodeEntryChunk(e, b)
			if err != nil {
				break // these entries are a HAMT
			}
			for _, mh := range chunk.Entries {
				if !seen[string(mh)] {
					seen[string(mh)] = true
					out = append(out, mh)
				}
			}
			e = chunk.Next
		}
		ad = a.PreviousID
	}
	return out
}

func TestCBORVectorChainIsApplied(t *testing.T) {
	c := vectorChain(t, vectorCBORHead)
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	for _, mh := range vectorMultihashes(t, c) {
		if v := n.found(mh); len(v) != 0 {
			t.Errorf("cbor-04 removes what cbor-01 put, found %v", v)
		}
	}
}

// TestChainsOfBeforeMay2022AreRead checks that a chain is indexed if its links have truncated digests, which publishers used until May
// 2022. If a publisher has added nothing since then, the CID of its head still has a truncated digest.
func TestChainsOfBeforeMay2022AreRead(t *testing.T) {
	c := newTestChain(t)
	old, recent := testMultihashes(t, "april 2022", 25), testMultihashes(t, "june 2022", 5)
	c.half = true
	c.put("old", old)
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	n.wantFound(old, "old")
	c.half = false
	c.put("recent", recent)
	n.sync(c)
	n.wantFound(recent, "recent")
}

func TestPutRemovePutKeepsOnlyLast(t *testing.T) {
	c := newTestChain(t)
	old, fresh, kept := testMultihashes(t, "old", 25), testMultihashes(t, "new", 25), testMultihashes(t, "kept", 5)
	c.put("ctx", old)
	c.put("other", kept)
	c.remove("ctx")
	c.put("ctx", fresh)
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	n.wantGone(old)
	n.wantFound(fresh, "ctx")
	n.wantFound(kept, "other")
}

func TestMetadataUpdateReachesAllMultihashes(t *testing.T) {
	c := newTestChain(t)
	mhs := testMultihashes(t, "a", 30)
	c.put("ctx", mhs)
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	md := []byte{0xa0, 0x12, 0x00}
	c.ad(schema.Advertisement{ContextID: []byte("ctx"), Metadata: md})
	n.sync(c)
	for _, mh := range mhs {
		if v := n.found(mh); len(v) != 1 || string(v[0].Metadata) != string(md) {
			t.Fatalf("found %v, want metadata %x", v, md)
		}
	}
}

// TestAnnounceOfForeignCIDChangesNothing checks that only the signed head and its ancestors are applied, regardless of the CID in an
// announce.
func TestAnnounceOfForeignCIDChangesNothing(t *testing.T) {
	c := newTestChain(t)
	mhs := testMultihashes(t, "a", 10)
	head := c.put("ctx", mhs)
	// Create a removal that the provider has signed, but that never was the publisher's head.
	evil := c.remove("ctx")
	c.setHead(head)
	n := openNode(t, vfs.NewMem(), c)
	n.notify(c, evil)
	n.until("the foreign head failed", func() bool { return len(n.failed) > 0 })
	n.idle()
	n.wantFound(mhs, "ctx")
	if _, known, _ := n.store.AdState(evil); known {
		t.Error("the foreign ad was taken on")
	}
}

// TestUnsignedAndTamperedAdsDoNotBlockChain checks that the invalid ads of the test vectors are not indexed, and that none of them blocks
// a newer, valid ad.
func TestUnsignedAndTamperedAdsDoNotBlockChain(t *testing.T) {
	// These vectors are irregular, but Signpost accepts them.
	accepted := map[string]bool{
		"ad-tampered-context-id":      true, // the signature does not cover the context ID
		"ad-padded-base64":            true,
		"xp-on-remove":                true, // the extended providers are ignored; see doc/reference/wire.md
		"xp-override-without-context": true, // likewise
		"xp-without-address":          true, // the specification skips only that extended provider
	}
	var file struct {
		Vectors []struct {
			Name, Kind, File, Expect string
			CID                      string `json:"cid"`
		}
	}
	readJSON(t, "negative.json", &file)
	for _, v := range file.Vectors {
		if v.Kind != "ad" || v.CID == "" {
			continue
		}
		t.Run(v.Name, func(t *testing.T) {
			raw, err := os.ReadFile(filepath.Join("testdata", v.File))
			if err != nil {
				t.Fatal(err)
			}
			want := store.Rejected
			if accepted[v.Name] {
				want = store.Applied
			}
			testBadAd(t, mustCID(t, v.CID), raw, want)
		})
	}
}

// testBadAd syncs a chain that consists of a suspect ad followed by a valid one, which must be indexed. If the suspect ad can be decoded,
// its outcome must be want. Otherwise it must be reported as a gap.
func testBadAd(t *testing.T, bad cid.Cid, raw []byte, want store.Verdict) {
	c := vectorChain(t, vectorHead) // serves the ad's entries, so that missing entries cannot be the reason for a rejection
	c.mem.PutCID(bad, raw)
	c.head = bad
	mhs := testMultihashes(t, "good", 10)
	c.put("good", mhs)
	n := openNode(t, vfs.NewMem(), c)
	if _, err := schema.DecodeAdvertisement(bad, raw); err != nil { // the walk cannot pass an undecodable ad, and reports a gap
		n.i.cfg.GiveUpAfter = time.Nanosecond // a gap must remain even after this time
		n.notify(c, c.head)
		n.until("the gap is shown", func() bool {
			scans, err := n.store.Scans(c.id())
			return err == nil && len(scans) == 1 && scans[0].Next == bad && scans[0].Trouble.Attempts > 0
		})
		n.until("the newer ad is applied", func() bool { return len(n.found(mhs[0])) == 1 })
		n.i.Forget(c.id())
		n.idle()
		n.wantFound(mhs, "good")
		if p := n.store.ProgressSummary(c.id()); p.Mark.Ad.Defined() {
			t.Errorf("mark %s stands above a gap", p.Mark.Ad)
		}
		return
	}
	n.sync(c)
	n.wantFound(mhs, "good")
	st := n.verdict(bad)
	if st.Verdict != want {
		t.Fatalf("got the outcome %s (%s), want %s", st.Verdict, st.Reason, want)
	}
	if want != store.Rejected {
		return
	}
	if counts, err := n.store.Counts(); err != nil || int(counts.Postings) != len(mhs) {
		t.Errorf("got %d postings and %v, want only the %d of the valid ad", counts.Postings, err, len(mhs))
	}
	if st.Reason == "" {
		t.Error("rejected without a reason")
	}
}

func TestWrongSignerIsRejectedUnlessPolicyAllows(t *testing.T) {
	stranger := newTestChain(t)
	victim := newTestChain(t)
	mhs := testMultihashes(t, "v", 10)
	victim.put("ctx", mhs)
	ad := stranger.ad(schema.Advertisement{Provider: victim.id().String(), ContextID: []byte("ctx"), IsRm: true})

	n := openNode(t, vfs.NewMem(), victim, stranger)
	n.sync(victim)
	n.sync(stranger)
	n.wantFound(mhs, "ctx")
	if st := n.verdict(ad); st.Verdict != store.Rejected || st.Reason == "" {
		t.Errorf("verdict %v (%s), want rejected with a reason", st.Verdict, st.Reason)
	}

	n2 := openNode(t, vfs.NewMem(), victim, stranger)
	n2.i.cfg.MayPublish = func(peer.ID, peer.ID) bool { return true }
	n2.i.cfg.MaySign = n2.i.cfg.MayPublish
	n2.sync(victim)
	n2.sync(stranger)
	n2.wantGone(mhs)
}

// TestGenuineAdInAnotherChainChangesNothing copies a victim's signed ads into an attacker's chain. The victim's content must not change.
// The attacker tries to replay an ad whose content has since been removed, and to redirect a removal to another context by changing the
// context ID, which the signature does not cover. The attacker also serves all earlier ads, so its chain must sync to the head.
func TestGenuineAdInAnotherChainChangesNothing(t *testing.T) {
	victim, thief := newTestChain(t), newTestChain(t)
	kept, gone := testMultihashes(t, "kept", 10), testMultihashes(t, "gone", 10)
	first := victim.put("kept", kept)
	oldPut := victim.put("gone", gone)
	removal := victim.remove("gone")

	load := func(c cid.Cid) *schema.Advertisement {
		b, err := victim.mem.Block(context.Background(), c)
		if err != nil {
			t.Fatal(err)
		}
		ad, err := schema.DecodeAdvertisement(c, b)
		if err != nil {
			t.Fatal(err)
		}
		thief.mem.PutCID(c, b)
		if b, err = victim.mem.Block(context.Background(), ad.Entries); err == nil {
			thief.mem.PutCID(ad.Entries, b)
		}
		return ad
	}
	load(first)
	altered := load(removal)
	altered.ContextID = []byte("kept")
	for _, ad := range []*schema.Advertisement{load(oldPut), altered} {
		n := openNode(t, vfs.NewMem(), victim, thief)
		n.sync(victim)
		attack := thief.raw(ad)
		n.sync(thief)
		// The replayed ad has the CID of the original, so only the altered ad has an outcome of its own.
		if st := n.verdict(attack); ad == altered && st.Verdict != store.Rejected {
			t.Errorf("altered removal: got the outcome %s, want %s", st.Verdict, store.Rejected)
		}
		n.wantFound(kept, "kept")
		n.wantGone(gone)
	}
}

// TestMissingEntriesAreRetriedThenRejected checks that an ad with missing entries does not block newer or older ads,
// and that none of its partial content is found.
func TestMissingEntriesAreRetriedThenRejected(t *testing.T) {
	c := newTestChain(t)
	old, gone, kept := testMultihashes(t, "old", 30), testMultihashes(t, "gone", 30), testMultihashes(t, "kept", 30)
	c.put("old", old)
	entries := c.entries(gone, 10)
	bad := c.ad(schema.Advertisement{ContextID: []byte("gone"), Metadata: bitswap, Entries: entries})
	c.put("kept", kept)
	chunk, err := c.mem.Block(context.Background(), entries)
	if err != nil {
		t.Fatal(err)
	}
	first, err := schema.DecodeEntryChunk(entries, chunk)
	if err != nil {
		t.Fatal(err)
	}
	c.mem.Delete(first.Next) // the second chunk answers 404
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.GiveUpAfter = time.Hour
	n.notify(c, c.head)
	n.until("the ad was tried twice", func() bool { st, ok, _ := n.store.AdState(bad); return ok && st.Trouble.Attempts >= 2 })
	if st := n.verdict(bad); st.Verdict != store.Pending || !strings.Contains(st.Trouble.Reason, "not found") {
		t.Errorf("verdict %v, trouble %+v, want pending and what is missing", st.Verdict, st.Trouble)
	}
	n.until("the others are applied", func() bool { return len(n.found(kept[29])) == 1 && len(n.found(old[29])) == 1 })
	n.wantFound(kept, "kept")
	n.wantFound(old, "old")
	n.wantGone(gone)
	n.close()

	n = openNodeOn(t, n.cfg, nil, c)
	n.i.cfg.GiveUpAfter = time.Nanosecond
	n.sync(c)
	if st := n.verdict(bad); st.Verdict != store.Rejected || !strings.Contains(st.Reason, "given up") {
		t.Errorf("verdict %v (%s), want rejected with a reason", st.Verdict, st.Reason)
	}
	n.wantFound(kept, "kept")
	n.wantGone(gone)
}

func TestTransientErrorDelaysTheAdAlone(t *testing.T) {
	c := newTestChain(t)
	a, b := testMultihashes(t, "a", 10), testMultihashes(t, "b", 10)
	intact := c.put("a", a)
	entries := c.entries(b, 10)
	c.ad(schema.Advertisement{ContextID: []byte("b"), Metadata: bitswap, Entries: entries})
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == entries {
			return errors.New("503")
		}
		return nil
	})
	n := openNode(t, vfs.NewMem(), c)
	n.notify(c, c.head)
	n.until("the ad has failed", func() bool { p, ok, _ := n.store.Provider(c.id()); return ok && p.LastError != "" })
	n.untilApplied(c, intact) // the two ads have concurrent lanes
	n.wantFound(a, "a")
	n.wantGone(b)
	p, ok, err := n.store.Provider(c.id())
	if err != nil || !ok || p.LastError == "" {
		t.Errorf("provider %v %v: LastError %q, want the trouble named", ok, err, p.LastError)
	}
	c.setFault(nil)
	n.idle()
	n.wantFound(b, "b")
}

// TestWalkResumesAfterError checks that a walk resumes after an error without fetching ads again, and that the ads still take
// effect in chain order.
func TestWalkResumesAfterError(t *testing.T) {
	c := newTestChain(t)
	old, fresh := testMultihashes(t, "old", 10), testMultihashes(t, "new", 10)
	c.put("ctx", old)
	bottom := c.remove("ctx")
	for range 2 * scanBatch {
		c.ad(schema.Advertisement{}) // an ad with addresses but no content
	}
	c.put("ctx", fresh)
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == bottom {
			return errors.New("connection reset")
		}
		return nil
	})
	n := openNode(t, vfs.NewMem(), c)
	n.notify(c, c.head)
	n.until("the walk failed", func() bool { return len(n.failed) > 0 })
	n.until("what is above the gap is applied", func() bool { return n.store.ProgressSummary(c.id()).AppliedCount > 2*scanBatch })
	n.wantFound(fresh, "ctx")
	c.setFault(nil)
	n.idle()
	if got := n.store.ProgressSummary(c.id()).Mark.Ad; got != c.head {
		t.Errorf("mark %s, want %s", got, c.head)
	}
	n.wantGone(old)
	n.wantFound(fresh, "ctx")
}

func TestNewerHeadsAreFollowed(t *testing.T) {
	c := newTestChain(t)
	n := openNode(t, vfs.NewMem(), c)
	var all []multihash.Multihash
	for k := range 5 {
		mhs := testMultihashes(t, string(rune('a'+k)), 15)
		all = append(all, mhs...)
		c.put("ctx", mhs)
		n.sync(c)
	}
	n.wantFound(all, "ctx")
	first := n.store.ProgressSummary(c.id()).Mark
	c.remove("ctx")
	n.sync(c)
	n.wantGone(all)
	if last := n.store.ProgressSummary(c.id()).Mark; last.Pos <= first.Pos {
		t.Errorf("positions do not grow: %d after %d", last.Pos, first.Pos)
	}
}

func TestFrozenNodeAppliesOnlyRemovalsAndMetadata(t *testing.T) {
	c := newTestChain(t)
	a, b, fresh := testMultihashes(t, "a", 10), testMultihashes(t, "b", 10), testMultihashes(t, "new", 10)
	c.put("a", a)
	c.put("b", b)
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	entries := c.entries(fresh, 10)
	skipped := c.ad(schema.Advertisement{ContextID: []byte("new"), Metadata: bitswap, Entries: entries})
	c.remove("a")
	md := []byte{0xa0, 0x12, 0x00}
	c.ad(schema.Advertisement{ContextID: []byte("b"), Metadata: md})
	n.sync(c)
	n.wantGone(fresh)
	n.wantGone(a)
	for _, mh := range b {
		if v := n.found(mh); len(v) != 1 || string(v[0].Metadata) != string(md) {
			t.Fatalf("found %v, want metadata %x", v, md)
		}
	}
	if c.timesAsked(entries) != 0 {
		t.Error("a frozen node fetched entries")
	}
	if st := n.verdict(skipped); st.Verdict != store.SkippedFrozen {
		t.Errorf("verdict %v, want skipped while frozen", st.Verdict)
	}
}

func TestRestartResumesWithoutAnnounce(t *testing.T) {
	c := newTestChain(t)
	mhs := testMultihashes(t, "a", 40)
	entries := c.entries(mhs, 10)
	ad := c.ad(schema.Advertisement{ContextID: []byte("a"), Metadata: bitswap, Entries: entries})
	broken := true
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if broken && k == entries {
			return errors.New("reset")
		}
		return nil
	})
	fs := vfs.NewMem()
	n := openNode(t, fs, c)
	if err := n.store.SetPublisherAddrs(c.id(), []string{"/ip4/127.0.0.1/tcp/1/http"}); err != nil {
		t.Fatal(err)
	}
	n.notify(c, c.head)
	n.until("the ad has failed", func() bool { st, ok, _ := n.store.AdState(ad); return ok && st.Trouble.Attempts > 0 })
	n.close()
	c.setFault(nil)

	again := openNode(t, fs, c)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- again.i.Run(ctx) }()
	again.until("everything is applied", func() bool { return again.store.ProgressSummary(c.id()).Mark.Ad == c.head })
	again.wantFound(mhs, "a")
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestResyncReappliesWithoutMovingCheckpoint(t *testing.T) {
	c := newTestChain(t)
	a, b := testMultihashes(t, "a", 10), testMultihashes(t, "b", 10)
	c.put("a", a)
	c.remove("a")
	c.put("b", b)
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	mark := n.store.ProgressSummary(c.id()).Mark
	addrs := httpath.Parse([]string{"/ip4/127.0.0.1/tcp/1/http"})
	if err := n.i.Sync(c.id(), SyncOptions{Addrs: addrs, Resync: true}); err != nil {
		t.Fatal(err)
	}
	n.idle()
	n.wantGone(a)
	n.wantFound(b, "b")
	if got := n.store.ProgressSummary(c.id()).Mark; got != mark {
		t.Errorf("mark moved from %v to %v", mark, got)
	}
}

func TestDepthLimitCountsOlderAdsAsDone(t *testing.T) {
	c := newTestChain(t)
	old, fresh := testMultihashes(t, "old", 10), testMultihashes(t, "new", 10)
	lost := c.put("old", old)
	c.put("new", fresh)
	c.mem.Delete(lost) // the publisher has truncated its history
	n := openNode(t, vfs.NewMem(), c)
	addrs := httpath.Parse([]string{"/ip4/127.0.0.1/tcp/1/http"})
	if err := n.i.Sync(c.id(), SyncOptions{Addrs: addrs, Depth: 1}); err != nil {
		t.Fatal(err)
	}
	n.idle()
	n.wantFound(fresh, "new")
	if got := n.store.ProgressSummary(c.id()).Mark.Ad; got != c.head {
		t.Errorf("mark %s, want %s", got, c.head)
	}
}

// TestFalseAnnounceDoesNotSuppressTheTrueOne announces a head with an unresponsive address. The genuine announce arrives while that
// address is being tried, and must still be processed.
func TestFalseAnnounceDoesNotSuppressTheTrueOne(t *testing.T) {
	c := newTestChain(t)
	mhs := testMultihashes(t, "a", 10)
	c.put("a", mhs)
	n := openNode(t, vfs.NewMem(), c)
	evil, good := "/ip4/127.0.0.1/tcp/666/http", "/ip4/127.0.0.1/tcp/1/http"
	dialled := make(chan struct{})
	said := sync.OnceFunc(func() { close(dialled) })
	n.i.cfg.Dial = func(ai peer.AddrInfo) (Publisher, error) {
		for _, a := range ai.Addrs {
			if a.String() == good {
				return FromSource(ai.ID, c), nil
			}
		}
		said()
		return silent{FromSource(ai.ID, c)}, nil
	}
	if err := n.i.Notify(peer.AddrInfo{ID: c.id(), Addrs: httpath.Parse([]string{evil})}, c.head); err != nil {
		t.Fatal(err)
	}
	<-dialled
	if err := n.i.Notify(peer.AddrInfo{ID: c.id(), Addrs: httpath.Parse([]string{good})}, c.head); err != nil {
		t.Fatal(err)
	}
	n.idle()
	n.wantFound(mhs, "a")
}

// silent is a Publisher whose head requests always time out.
type silent struct{ Publisher }

func (s silent) Head(context.Context) (*schema.SignedHead, error) {
	return nil, errors.New("timed out")
}

func TestWaitingAnnouncesAreMergedWithinBounds(t *testing.T) {
	var waiting syncRequest
	for k := range 3 * maxNotices {
		addr := httpath.Parse([]string{fmt.Sprintf("/ip4/127.0.0.1/tcp/%d/http", k+1)})
		over := waiting.merge(syncRequest{addrs: addr, notices: []notice{{addrs: addr, head: testCID(t, fmt.Sprint(k)), at: time.Now()}}})
		if want := k >= maxNotices; (len(over) == 1) != want {
			t.Fatalf("announce %d: %d reported as failed", k, len(over))
		}
	}
	if len(waiting.addrs) != maxAnnouncedAddrs || waiting.addrs[0].String() != fmt.Sprintf("/ip4/127.0.0.1/tcp/%d/http", 3*maxNotices) {
		t.Errorf("%d addresses wait, the first %s", len(waiting.addrs), waiting.addrs[0])
	}
	waiting.merge(syncRequest{explicit: true, depth: 3})
	waiting.merge(syncRequest{})
	if !waiting.explicit || waiting.depth != 3 {
		t.Errorf("the explicit sync was lost: %+v", waiting)
	}
}

func testCID(t *testing.T, name string) cid.Cid {
	return cid.NewCidV1(cid.DagJSON, testMultihashes(t, name, 1)[0])
}

func TestDisallowedPublisherIsRejected(t *testing.T) {
	c := newTestChain(t)
	c.put("a", testMultihashes(t, "a", 1))
	n := openNode(t, vfs.NewMem(), c)
	no := errors.New("not ours")
	n.i.cfg.Allow = func(peer.ID) error { return no }
	if err := n.i.Notify(peer.AddrInfo{ID: c.id()}, c.head); !errors.Is(err, no) {
		t.Errorf("Notify: %v, want %v", err, no)
	}
}

func TestClosedIngesterRefusesWork(t *testing.T) {
	c := newTestChain(t)
	n := openNode(t, vfs.NewMem(), c)
	if err := n.i.Close(); err != nil {
		t.Fatal(err)
	}
	if err := n.i.Notify(peer.AddrInfo{ID: c.id()}, cid.Undef); !errors.Is(err, ErrClosed) {
		t.Errorf("Notify after Close: %v", err)
	}
}

// TestOtherKeyTypesAreFollowed syncs chains that are signed with RSA and secp256k1 keys.
func TestOtherKeyTypesAreFollowed(t *testing.T) {
	for _, name := range []string{"rsa-provider", "secp256k1-provider"} {
		t.Run(name, func(t *testing.T) {
			var key crypto.PrivKey = vectorKey(t, name)
			c := chainOf(t, key)
			mhs := testMultihashes(t, name, 12)
			c.put("ctx", mhs)
			n := openNode(t, vfs.NewMem(), c)
			n.sync(c)
			n.wantFound(mhs, "ctx")
		})
	}
}

// TestEntriesInTheLinkItself covers entries that are inlined in an identity CID, for which the publisher serves no block.
func TestEntriesInTheLinkItself(t *testing.T) {
	c := newTestChain(t)
	mhs := testMultihashes(t, "inline", 2)
	block, err := (&schema.EntryChunk{Entries: mhs}).Encode(schema.DagCBOR)
	if err != nil {
		t.Fatal(err)
	}
	mh, err := multihash.Encode(block, multihash.IDENTITY)
	if err != nil {
		t.Fatal(err)
	}
	c.ad(schema.Advertisement{ContextID: []byte("a"), Metadata: []byte("m"), Entries: cid.NewCidV1(cid.DagCBOR, mh)})
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.sync(c)
	n.wantFound(mhs, "a")
}
