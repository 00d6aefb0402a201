package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestAlertsWhenADiskFills gradually fills an indexer's file system with an unrelated file. The indexer first warns, then freezes, then
// stops accepting anything, and finally fails to write. Each stage must fire its own alert.
func TestAlertsWhenADiskFills(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	disk := smallDisk(t, filepath.Join(dir, "small"), 128<<20)
	ix := harness.StartIndexer(t, dir, "indexer", "--data", filepath.Join(disk, "data"), "--freeze-at", "80", "--disk-reserve", "8MiB",
		"--store-memory", "64MiB", "--ingest-memory", "32MiB")
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	o.untilHealthy()
	fillTo := func(percent int64) func() {
		return func() {
			t.Helper()
			size, free := fileSystem(t, disk)
			f, err := os.OpenFile(filepath.Join(disk, "somebody else's"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if _, err := f.Write(bytes.Repeat([]byte{1}, int(size*percent/100-(size-free)))); err != nil {
				t.Fatal(err)
			}
		}
	}
	f := o.after(fillTo(75), map[string]string{"indexer": "disk-filling"})
	f.fires(t, dir, map[string][]string{"SignpostDiskFilling": {"indexer"}, "SignpostFrozen": nil})
	f = o.after(fillTo(85), map[string]string{"indexer": "frozen"})
	f.fires(t, dir, map[string][]string{"SignpostFrozen": {"indexer"}, "SignpostNoSpace": nil})
	f = o.after(fillTo(97), map[string]string{"indexer": "no-space"})
	f.fires(t, dir, map[string][]string{"SignpostNoSpace": {"indexer"}, "SignpostStoreFailed": nil})

	c := harness.NewChain(t, "has something to write down")
	f = o.after(func() {
		fillDisk(t, disk)
		harness.Eventually(t, "a write fails", func() error { return o.saysOnce(c, ix.Ingest, "indexer", "store-failed") })
	}, map[string]string{"indexer": "store-failed"})
	f.fires(t, dir, map[string][]string{"SignpostStoreFailed": {"indexer"}, "SignpostStoreDamaged": nil})
	ix.Kill() // a clean stop would exit with an error because of the failed write
}

// TestAlertsWhenAMirrorIsGone removes the disk that holds an indexer's mirror (its archive of the ads that it has applied). One alert must
// fire because the disk's usage cannot be measured, and another once the indexer fails to mirror a new ad.
func TestAlertsWhenAMirrorIsGone(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	disk := smallDisk(t, filepath.Join(dir, "small"), 16<<20)
	ix := harness.StartIndexer(t, dir, "indexer", "--mirror", filepath.Join(disk, "mirror"))
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	c := harness.NewChain(t, "mirrored for a while")
	c.Add("before", harness.Multihashes("before", 10))
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	o.untilHealthy()

	f := o.after(func() {
		if err := errors.Join(os.Remove(disk), os.Symlink("nothing", disk)); err != nil {
			t.Fatal(err)
		}
	}, map[string]string{"indexer": "disk-unmeasured"})
	f.fires(t, dir, map[string][]string{"SignpostDiskUnmeasured": {"indexer"}, "SignpostMirrorFailing": nil})
	f = o.after(func() {
		c.Add("after", harness.Multihashes("after", 10))
		c.Announce(ix.Ingest)
		harness.UntilDone(t, ix.Ingest, c)
	}, map[string]string{"indexer": "mirror-failing"})
	f.fires(t, dir, map[string][]string{"SignpostDiskUnmeasured": {"indexer"}, "SignpostMirrorFailing": {"indexer"}})
}

// TestAlertsWhenAJournalHasNoRoom fills the disk that holds an assigner's journal of announces with an unrelated file. An alert must fire
// once a write to the journal fails.
func TestAlertsWhenAJournalHasNoRoom(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	disk := smallDisk(t, filepath.Join(dir, "small"), 1<<20)
	p := harness.StartPool(t, dir, 1, "--listen-metrics", harness.AnyPort, "--journal", filepath.Join(disk, "journal"))
	o := &observed{t: t, dir: dir, daemons: map[string]string{"assigner": p.Assigner.AwaitReady().Metrics}}
	c := harness.NewChain(t, "announces")
	c.Add("all", harness.Multihashes("announces", 10))
	c.Announce(p.Announce)
	harness.UntilDone(t, p.Holder(t, c.ID).Ingest, c)
	o.untilHealthy()

	f := o.after(func() {
		fillDisk(t, disk)
		harness.Eventually(t, "a write fails", func() error { return o.saysOnce(c, p.Announce, "assigner", "journal-failed") })
	}, map[string]string{"assigner": "journal-failed"})
	f.fires(t, dir, map[string][]string{"SignpostJournalFailed": {"assigner"}})
}

// saysOnce publishes and announces a new ad, and returns nil if the daemon then reports the health code. It ignores the result of
// the announce, which may be rejected when the disk is full.
func (o *observed) saysOnce(c *harness.Chain, url, daemon, code string) error {
	c.Add("more", harness.Multihashes("more", 1))
	_ = message.NewSender(harness.Client).Send(o.t.Context(), url, c.Announced())
	codes, err := o.conditions(daemon)
	if err == nil && codes[code] == "" {
		err = fmt.Errorf("it says %v", codes)
	}
	return err
}

// fillDisk writes to a disk until it fails with ENOSPC.
func fillDisk(t *testing.T, disk string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(disk, "somebody else's"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for page := make([]byte, 4<<10); err == nil; {
		_, err = f.Write(page)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}
