package ingest

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/features/mirror"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

func openMirror(t *testing.T, dir, spool string) *mirror.Mirror {
	t.Helper()
	m, err := mirror.Open(t.Context(), mirror.Config{URL: dir, SpoolDir: spool, Logger: testLogger(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// mirrorOfChain syncs the chain on a node that writes a new mirror. It waits until the mirror has the head and the given ads, and
// returns the mirror's directory.
func mirrorOfChain(t *testing.T, c *testChain, ads ...cid.Cid) (dir string) {
	t.Helper()
	dir = t.TempDir()
	m := openMirror(t, dir, filepath.Join(t.TempDir(), "spool"))
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.Mirror = m
	n.sync(c)
	for _, ad := range ads {
		n.until("the ad is mirrored", func() bool { ok, err := m.Has(t.Context(), ad); return err == nil && ok })
	}
	n.until("the head is mirrored", func() bool { head, err := m.Head(t.Context(), c.id()); return err == nil && head == c.head })
	n.close()
	return dir
}

// TestMirrorIsReadInsteadOfPublisher checks that a new node needs little more than the head from the publisher. The
// mirrored chain includes HAMTs, removals and updates.
func TestMirrorIsReadInsteadOfPublisher(t *testing.T) {
	c := vectorChain(t, vectorHead)
	var ads []cid.Cid
	for link := c.head; link.Defined(); {
		b, err := c.mem.Block(t.Context(), link)
		if err != nil {
			t.Fatal(err)
		}
		ad, err := schema.DecodeAdvertisement(link, b)
		if err != nil {
			t.Fatal(err)
		}
		if ad.IsRm || ad.Entries == schema.NoEntries || string(ad.ContextID) != "context-two" {
			ads = append(ads, link) // omits context-two, whose content is superseded and never fetched
		}
		link = ad.PreviousID
	}
	dir := mirrorOfChain(t, c, ads...)
	before := c.timesAskedAll()
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.MirrorFrom = openMirror(t, dir, "")
	n.sync(c)
	n.wantFound(testMultihashes(t, "hamt1000", 1000), "context-hamt")
	if asked := c.timesAskedAll() - before; asked > 2 { // the publisher is still asked for superseded ads, which the mirror lacks
		t.Errorf("the publisher was asked for %d blocks", asked)
	}
}

// TestMirrorFailureDoesNotAffectIngest checks that the node falls back to the publisher for truncated or missing mirror files.
func TestMirrorFailureDoesNotAffectIngest(t *testing.T) {
	c := newTestChain(t)
	var ads []cid.Cid
	for k := range 6 {
		ad, _ := c.content(fmt.Sprint(k), 30)
		ads = append(ads, ad)
	}
	dir := mirrorOfChain(t, c, ads...)
	files := 0
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() || filepath.Ext(path) != ".gz" {
			return err
		}
		switch files++; files % 3 {
		case 0:
			return os.Remove(path)
		case 1:
			info, err := d.Info()
			if err != nil {
				return err
			}
			return os.Truncate(path, info.Size()*3/4)
		}
		return nil
	})
	if err != nil || files != len(ads) {
		t.Fatalf("%d files, %v; want %d", files, err, len(ads))
	}
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.MirrorFrom = openMirror(t, dir, "")
	n.sync(c)
	for k := range ads {
		n.wantFound(testMultihashes(t, fmt.Sprint(k), 30), fmt.Sprint(k))
	}
}

func TestMirrorIsFilledInByAResync(t *testing.T) {
	c := newTestChain(t)
	ad, _ := c.content("a", 30)
	m := openMirror(t, t.TempDir(), t.TempDir())
	m.Limit(0, nil)
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.Mirror = m
	n.sync(c)
	if got := m.Status(); got.Missed != 1 {
		t.Fatalf("got %+v with a full spool, want one missed ad", got)
	}
	m.Limit(1<<20, nil)
	if err := n.i.Sync(c.id(), SyncOptions{Addrs: httpath.Parse([]string{"/ip4/127.0.0.1/tcp/1/http"}), Resync: true}); err != nil {
		t.Fatal(err)
	}
	n.until("the ad is mirrored", func() bool { ok, err := m.Has(t.Context(), ad); return err == nil && ok })
}

func TestMirrorThatIsBypassedStillServesWhatThePublisherLost(t *testing.T) {
	c := newTestChain(t)
	ad, entries := c.content("a", 30)
	from := openMirror(t, mirrorOfChain(t, c, ad), "")
	for _, lost := range []cid.Cid{ad, entries} {
		c.withhold(lost)
		n := openNode(t, vfs.NewMem(), c)
		n.i.cfg.MirrorFrom = from
		n.i.mirrorGate.shared.opensAt = time.Now().Add(time.Hour)
		n.sync(c)
		n.wantFound(testMultihashes(t, "a", 30), "a")
	}
}

func TestMirrorDirectoryThatHangsStopsNeitherIngestNorClose(t *testing.T) {
	c, dir := newTestChain(t), t.TempDir()
	ad, _ := c.content("a", 30)
	pipe := filepath.Join(dir, ad.String()+".car.gz") // opening this FIFO blocks, like a file on an unresponsive network file system
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.MirrorFrom = openMirror(t, dir, "")
	n.sync(c)
	n.wantFound(testMultihashes(t, "a", 30), "a")
	n.close()
	if err := os.WriteFile(pipe, nil, 0o600); err != nil { // unblocks the goroutine that is still opening the FIFO
		t.Fatal(err)
	}
}
