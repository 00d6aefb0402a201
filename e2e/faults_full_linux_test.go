package e2e

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// fullStory holds the state of TestFullDiskCausesHandoff: a publisher, and a pool in which each indexer has its own small disk.
type fullStory struct {
	t     *testing.T
	p     *harness.Pool
	b     *harness.Ledger
	disks map[*harness.Indexer]string
	batch int // ads per batch
	mhs   int // multihashes per ad
	heads []cid.Cid
}

// The disk settings of a fullStory's indexers. After an indexer freezes, it still needs space to flush the data in memory and to write
// the output of compactions. The default reserve provides that space, but is too large for these small disks.
const (
	fullFreezeAt = 75
	fullReserve  = 16 << 20
)

// TestFullDiskCausesHandoff publishes until an indexer's real disk reaches the usage limit. The indexer must freeze before it runs out of
// space, and another indexer must take over the publisher without losing content. Removals of content on the frozen indexer must take
// effect within a minute.
func TestFullDiskCausesHandoff(t *testing.T) {
	t.Parallel()
	size, room := 128<<20, 1<<20
	s := &fullStory{t: t, b: harness.NewLedger(t, "fills disks"), disks: make(map[*harness.Indexer]string), batch: 250, mhs: 1}
	if harness.Soak() {
		size, room, s.mhs = 256<<20, 24<<20, 20
	}
	s.start(size)
	s.publish()
	full := s.p.Owner(t, s.b.ID)
	harness.UntilDone(t, full.Ingest, s.b.Chain) // ensure that the indexer has a checkpoint before its disk fills up
	s.fillBut(full, room)
	s.untilHandedOff(full)
	to := s.p.Owner(t, s.b.ID)
	for range 3 {
		s.publish()
	}
	harness.UntilIndexed(t, to.Ingest, s.b.Head)

	s.withdrawn(full, to)
	s.mustBeSound(full)
	full.Kill()
	harness.Client.CloseIdleConnections()
	full.Restart()
	s.withdrawn(full, to)
	s.publish()
	harness.UntilIndexed(t, to.Ingest, s.b.Head)
	s.p.MustEnd(t, s.b)
	s.mustBeSound(full)
	t.Logf("%d ads, %d multihashes", len(s.b.Ads), len(s.b.Want))
}

func (s *fullStory) start(size int) {
	s.t.Helper()
	dir := harness.WorkDir(s.t)
	s.p = &harness.Pool{Dir: dir}
	for n := range 3 {
		name := fmt.Sprintf("indexer-%d", n+1)
		disk := smallDisk(s.t, filepath.Join(dir, "disk of "+name), size)
		ix := harness.StartIndexer(s.t, dir, name, "--assigned-only", "--data", filepath.Join(disk, "data"),
			"--freeze-at", fmt.Sprint(fullFreezeAt), "--disk-reserve", fmt.Sprint(fullReserve),
			"--store-memory", "64MiB", "--ingest-memory", "32MiB")
		s.disks[ix] = disk
		s.p.Indexers = append(s.p.Indexers, ix)
	}
	s.p.File = harness.WritePool(s.t, dir, s.p.Indexers...)
	s.p.StartAssigner(s.t, harness.AnyPort, "--journal", filepath.Join(dir, "journal"))
	s.p.Frontend = harness.StartFrontend(s.t, dir, s.p.File)
}

// fillBut writes an unrelated file to an indexer's disk. The argument room is the number of bytes to leave below the usage limit.
func (s *fullStory) fillBut(ix *harness.Indexer, room int) {
	s.t.Helper()
	size, free := fileSystem(s.t, s.disks[ix])
	n := int(size*fullFreezeAt/100-(size-free)) - room
	if err := os.WriteFile(filepath.Join(s.disks[ix], "somebody else's"), bytes.Repeat([]byte{1}, n), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// publish publishes and announces a batch of ads, whose metadata accounts for most of their size on disk. It then waits until the pool has
// at most two batches left to index.
func (s *fullStory) publish() {
	s.t.Helper()
	for range s.batch {
		metadata := make([]byte, 1000)
		_, _ = rand.Read(metadata) // never fails
		s.b.PublishWith(fmt.Sprintf("context %d", len(s.b.Ads)), s.mhs, append(harness.Bitswap[:2:2], metadata...))
	}
	s.heads = append(s.heads, s.b.Head)
	s.b.Announce(s.p.Announce)
	if len(s.heads) < 3 {
		return
	}
	s.p.UntilSomewhere(s.t, s.heads[len(s.heads)-3])
}

// untilHandedOff keeps publishing until the given indexer has frozen and another indexer has taken over the publisher.
func (s *fullStory) untilHandedOff(full *harness.Indexer) {
	s.t.Helper()
	var frozen time.Time
	for began := time.Now(); ; {
		s.publish()
		n, err := full.API().Node(s.t.Context())
		if err != nil {
			s.t.Fatal(err)
		}
		if n.Frozen && frozen.IsZero() {
			frozen = time.Now()
			s.t.Logf("frozen after %v and %d ads: %s", time.Since(began).Round(time.Millisecond), len(s.b.Ads), n.FrozenWhy)
			if n.FrozenBy != admin.FrozenByPercent {
				s.t.Errorf("frozen by %s, want by %s", n.FrozenBy, admin.FrozenByPercent)
			}
		}
		owners, err := harness.OwnersOf(s.p.Others(full), s.b.ID)
		if err != nil {
			s.t.Fatal(err)
		}
		if len(owners) == 1 {
			s.t.Logf("handed off %v later, at %d ads", time.Since(frozen).Round(time.Millisecond), len(s.b.Ads))
			return
		}
		if time.Since(began) > 5*harness.Patience {
			s.t.Fatalf("not handed off after %d ads: node %+v", len(s.b.Ads), n)
		}
	}
}

// withdrawn publishes removals of content on both the frozen indexer and its successor, and checks that they take effect within a minute.
func (s *fullStory) withdrawn(full, to *harness.Indexer) {
	s.t.Helper()
	gone := make(harness.Index)
	for _, ix := range []*harness.Indexer{full, to} {
		done := 0
		for n := 0; n < len(s.b.Ads) && done < 3; n++ {
			a := s.b.Ads[n]
			if len(a.Multihashes) == 0 || a.Gone {
				continue
			}
			found, err := s.b.FoundOn(ix, a.Multihashes[:1])
			if err != nil {
				s.t.Fatal(err)
			}
			if found {
				s.b.Withdraw(n)
				gone.With("", a.Multihashes)
				done++
			}
		}
		if done == 0 {
			s.t.Fatalf("nothing to remove on %s", ix.Name)
		}
	}
	began := time.Now()
	s.b.Announce(s.p.Announce)
	harness.Eventually(s.t, "what is removed is not found", func() error { return gone.Check(s.p.Frontend) })
	if took := time.Since(began); took > time.Minute {
		s.t.Errorf("removals took %v, want a minute at most", took)
	} else {
		s.t.Logf("removals at the frozen node took %v", took.Round(time.Millisecond))
	}
}

// mustBeSound checks that the indexer is frozen and healthy, and has never run out of disk space.
func (s *fullStory) mustBeSound(full *harness.Indexer) {
	s.t.Helper()
	if _, free := fileSystem(s.t, s.disks[full]); free < fullReserve {
		s.t.Errorf("only %d bytes are free on the disk of the frozen node, want the reserve of %d", free, fullReserve)
	}
	for _, ix := range s.p.Indexers {
		if a := harness.MustGet(s.t, ix.Admin+"/healthcheck", ""); a.Status != http.StatusOK {
			s.t.Errorf("%s: healthcheck %d %s", ix.Name, a.Status, a.Body)
		}
		for _, bad := range []string{"no space", "write to disk failed", "disk watch"} {
			if strings.Contains(ix.Log(), bad) {
				s.t.Errorf("%s has logged %q; see %s", ix.Name, bad, ix.Stderr)
			}
		}
	}
	if n, err := full.API().Node(s.t.Context()); err != nil || !n.Frozen {
		s.t.Errorf("node %+v, %v; want it frozen", n, err)
	}
}

// TestFullDiskCanGrowWithoutRestart enlarges the file system of a frozen indexer while it runs, as when a Kubernetes volume is expanded.
// Unfreezing the indexer must fail before the change, and succeed after it.
func TestFullDiskCanGrowWithoutRestart(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	disk := smallDisk(t, filepath.Join(dir, "grows"), 64<<20)
	if err := os.WriteFile(filepath.Join(disk, "somebody else's"), bytes.Repeat([]byte{1}, 50<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	ix := harness.StartIndexer(t, dir, "indexer", "--data", filepath.Join(disk, "data"), "--freeze-at", fmt.Sprint(fullFreezeAt),
		"--disk-reserve", "1048576",
		"--store-memory", "64MiB", "--ingest-memory", "32MiB")
	harness.Eventually(t, "it is full", func() error {
		if n, err := ix.API().Node(t.Context()); err != nil || !n.Frozen {
			return fmt.Errorf("%+v, %w", n, err)
		}
		return nil
	})
	if err := ix.API().Unfreeze(t.Context()); !errors.Is(err, admin.ErrDiskFull) {
		t.Errorf("a full indexer is unfrozen: %v", err)
	}
	mounted, err := os.Readlink(disk)
	if err != nil {
		t.Fatal(err)
	}
	keeper, at, _ := strings.Cut(strings.TrimPrefix(mounted, "/proc/"), "/root")
	run(t, "nsenter", "-t", keeper, "-U", "--preserve-credentials", "-m", "mount", "-o", "remount,size=256M", at)
	if err := ix.API().Unfreeze(t.Context()); err != nil {
		t.Errorf("with a larger disk: %v", err)
	}
	b := harness.NewLedger(t, "for the larger disk")
	b.Publish(20)
	b.Announce(ix.Ingest)
	harness.Eventually(t, "it takes content", func() error { return b.Want.Check(ix.Find) })
}
