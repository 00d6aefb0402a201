package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestCommitIsDurableAfterSyncNotBefore(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTest(t, fs)
	c := storetest.NewChain("pub", "prov")
	first := c.Next("a", "m1")
	seq1 := writeSeq(t, s, first, storetest.MH(1))
	storetest.Must(t, s.Sync())
	second := c.Next("b", "m2")
	seq2 := writeSeq(t, s, second, storetest.MH(2))
	if d := s.Durable(); d < seq1 || d >= seq2 {
		t.Errorf("durable %d, want at least %d and below %d", d, seq1, seq2)
	}
	if p, d := s.ProgressSummary("pub"), s.DurableProgressSummary("pub"); p.Mark.Ad != second.CID || d.Mark.Ad != first.CID {
		t.Errorf("mark %v, durable %v; want %v, %v", p.Mark.Ad, d.Mark.Ad, second.CID, first.CID)
	}
	for ad, want := range map[*storetest.Ad]bool{&first: true, &second: false} {
		if st, ok, err := s.AdState(ad.CID); err != nil || !ok || st.Durable != want || st.Verdict != Applied {
			t.Errorf("state of ad %s: %+v %v %v, want durable %v", ad.CID, st, ok, err, want)
		}
	}
	after := openTest(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	if p := after.ProgressSummary("pub"); p.Mark.Ad != first.CID {
		t.Errorf("mark after power loss %v, want %v", p.Mark.Ad, first.CID)
	}
	if got := found(t, after, storetest.MH(1)); got["a"] != "m1" {
		t.Errorf("found %v after power loss", got)
	}
	if got := found(t, after, storetest.MH(2)); len(got) != 0 {
		t.Errorf("found %v after power loss, was never synced", got)
	}
}

func TestWaitDurable(t *testing.T) {
	cfg := testConfig(vfs.NewMem())
	cfg.SyncBytes = 1 // every commit triggers a background sync
	s, err := Open(cfg)
	storetest.Must(t, err)
	seq := writeSeq(t, s, storetest.NewChain("pub", "prov").Next("a", "m"), storetest.MH(1))
	storetest.Must(t, s.WaitDurable(t.Context(), seq))
	if s.Durable() < seq {
		t.Errorf("durable %d after waiting for %d", s.Durable(), seq)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.WaitDurable(ctx, seq+1); !errors.Is(err, context.Canceled) {
		t.Errorf("wait with ended context: %v", err)
	}
	waited := make(chan error)
	go func() { waited <- s.WaitDurable(context.Background(), seq+100) }()
	storetest.Must(t, s.Close())
	if err := <-waited; !errors.Is(err, ErrClosed) {
		t.Errorf("wait over Close: %v", err)
	}
}

func TestCloseSyncs(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTest(t, fs)
	ad := storetest.NewChain("pub", "prov").Next("a", "m")
	seq := writeSeq(t, s, ad, storetest.MH(1))
	storetest.Must(t, s.Close())
	if s.Durable() < seq {
		t.Errorf("durable %d after Close, want %d", s.Durable(), seq)
	}
	after := openTest(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	if p := after.DurableProgressSummary("pub"); p.Mark.Ad != ad.CID {
		t.Errorf("mark %v, want %v", p.Mark.Ad, ad.CID)
	}
}

func TestClosedStoreRejectsCalls(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	w := begin(t, s, storetest.NewChain("pub", "prov").Next("a", "m"))
	for range 2 {
		storetest.Must(t, s.Close())
	}
	for name, f := range map[string]func() error{
		"begin":    func() error { _, err := s.Reader.Begin("pub", storetest.CID(1)); return err },
		"put":      func() error { return w.Put(storetest.MHs(0, 1)) },
		"commit":   w.Commit,
		"find":     func() error { _, err := s.Find(storetest.MH(1)); return err },
		"freeze":   func() error { return s.Freeze(storetest.Time) },
		"sync":     s.Sync,
		"set mark": func() error { return s.SetMark("pub", storetest.CID(1)) },
		"state":    func() error { _, _, err := s.AdState(storetest.CID(1)); return err },
		"stats":    func() error { _, err := s.Stats(); return err },
		"assign":   func() error { return s.Open([]peer.ID{"pub"}, storetest.Time)[0] },
	} {
		if err := f(); !errors.Is(err, ErrClosed) {
			t.Errorf("%s: %v, want ErrClosed", name, err)
		}
	}
	if p := s.ProgressSummary("pub"); p.Mark.Ad.Defined() || s.DiskUsage() != 0 {
		t.Error("a closed store answers")
	}
}

// TestPowerLossKeepsWhatWasDurable writes from several goroutines while the syncer runs, and simulates power losses at random times.
// Everything that was reported as durable before a power loss must survive it.
func TestPowerLossKeepsWhatWasDurable(t *testing.T) {
	slowtest.Mark(t)
	rng := storetest.Rand(t)
	rounds := 3
	if *soak {
		rounds = 500
	}
	for range rounds {
		powerLoss(t, rng)
	}
}

func powerLoss(t *testing.T, rng *rand.Rand) {
	fs := vfs.NewCrashableMem()
	cfg := testConfig(fs)
	cfg.SyncEvery, cfg.SyncBytes = time.Millisecond, 4<<10
	s, err := Open(cfg)
	storetest.Must(t, err)
	const writers, ads, chunk = 3, 30, 20
	type claim struct {
		clone *vfs.MemFS
		marks [writers]uint64
	}
	mhs := func(pub int, height uint64) []multihash.Multihash {
		return storetest.MHs(uint64(pub)<<40|height<<20, chunk)
	}
	var (
		claims []claim
		wg     sync.WaitGroup
		ticks  = make(chan struct{}) // receives one value per commit
	)
	for pub := range writers {
		wg.Go(func() {
			id := peer.ID(fmt.Sprintf("pub-%d", pub))
			c := storetest.NewChain(id, "shared")
			for i := range uint64(ads) {
				ad := c.Next(fmt.Sprintf("%s-%d", id, i/3), "m")
				if err := tryWrite(s, ad, storetest.Content, mhs(pub, i+1)...); err != nil {
					t.Error(err)
				}
				ticks <- struct{}{}
			}
		})
	}
	go func() { wg.Wait(); close(ticks) }()
	for range ticks {
		if rng.IntN(writers*ads/6) > 0 {
			continue
		}
		var c claim
		for pub := range writers {
			c.marks[pub] = storetest.Height(s.DurableProgressSummary(peer.ID(fmt.Sprintf("pub-%d", pub))).Mark.Ad)
		}
		c.clone = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(3) * 50, RNG: rng})
		claims = append(claims, c)
	}
	storetest.Must(t, s.Close())
	for _, c := range claims {
		s, err := Open(testConfig(c.clone))
		storetest.Must(t, err)
		storetest.Must(t, checkInvariants(s))
		for pub := range writers {
			mark := markHeight(s, peer.ID(fmt.Sprintf("pub-%d", pub)))
			if mark < c.marks[pub] {
				t.Errorf("mark %d after power loss, %d was durable", mark, c.marks[pub])
			}
			for pos := uint64(1); pos <= mark; pos++ {
				for _, mh := range mhs(pub, pos) {
					if len(found(t, s, mh)) != 1 {
						t.Fatalf("mark at %d, but a multihash of the ad at %d is missing", mark, pos)
					}
				}
			}
		}
		storetest.Must(t, s.Close())
	}
}

func TestRecordIDsAreNeverReused(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTest(t, fs)
	c := storetest.NewChain("pub", "prov")
	highest := uint64(0)
	check := func() {
		t.Helper()
		for i := range 3 {
			ids, err := s.state.Index.Find(s.state.Index.HashOf(storetest.MH(uint64(i))))
			storetest.Must(t, err)
			if n := len(ids); n > 0 {
				highest = max(highest, ids[n-1])
			}
		}
	}
	for round := range 6 {
		before := highest
		write(t, s, c.Next("ctx", "m"), storetest.Removal)
		write(t, s, c.Next("ctx", "m"), storetest.Content, storetest.MH(uint64(round%3)))
		check()
		if highest <= before {
			t.Fatalf("round %d: record ID %d after %d", round, highest, before)
		}
		storetest.Must(t, s.Sync())
		switch round % 3 {
		case 0:
			storetest.Must(t, s.Close())
			s = openTest(t, fs)
		case 1:
			fs = fs.CrashClone(vfs.CrashCloneCfg{})
			s = openTest(t, fs)
		}
	}
}
