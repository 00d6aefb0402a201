package store

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// healConfig is like testConfig, but the store retries recovery within milliseconds.
func healConfig(fs vfs.FS) Config {
	cfg := testConfig(fs)
	cfg.Tuning.HealMin, cfg.Tuning.HealMax = time.Millisecond, 4*time.Millisecond
	return cfg
}

// awaitRecovery waits for the store to recover. The caller must have obtained the channel from Store.Recovered before the failure.
func awaitRecovery(t testing.TB, recovered <-chan struct{}) {
	t.Helper()
	select {
	case <-recovered:
	case <-time.After(time.Minute):
		t.Fatal("no recovery within a minute")
	}
}

// TestDiskFullAtAnyWrite fills the disk at a different write operation in each run, and then frees the space. The store must recover to the
// state after some prefix of its operations, and that prefix must include all durable operations. The same must hold after a power loss,
// whether it occurs at the time of the failure, right after the recovery, or later.
func TestDiskFullAtAnyWrite(t *testing.T) {
	slowtest.Mark(t)
	seed := storetest.Rand(t).Uint64()
	if env, err := strconv.ParseUint(os.Getenv("RUN"), 10, 64); err == nil {
		seed = env
	}
	stride := int64(1)
	if !*soak {
		writes, _, _ := fullAt(t, seed, math.MaxInt32, 200)
		stride = max(9, writes/failures())
	}
	n, runs, stopped := 1+int64(seed%uint64(stride)), 0, 0
	for ; ; n += stride {
		_, hit, failed := fullAt(t, seed, n, 200)
		if !hit {
			break
		}
		runs++
		if failed {
			stopped++
		}
	}
	t.Logf("%d write operations, full at %d of them, which failed %d stores", n, runs, stopped)
}

func fullAt(t *testing.T, seed uint64, n int64, steps int) (writes int64, hit, failed bool) {
	t.Helper()
	mem := vfs.NewCrashableMem()
	disk := newQuotaFS(mem, 1<<30)
	rng := rand.New(rand.NewPCG(seed, 2))
	r := &runner{world: newWorld(rng), cfg: healConfig(disk)}
	r.cfg.ReserveBytes = 1 << 20
	fatal := func(what string, err error) {
		t.Helper()
		t.Fatalf("SIGNPOST_SEED=%d, full at write %d, %s after %d operations, %d durable: %v", seed, n, what, len(r.ops), r.durable, err)
	}
	s, err := Open(r.cfg)
	if err != nil {
		fatal("open", err)
	}
	defer func() {
		err := s.Close()
		// The disk may fill up during background work after the last check, or while the store closes.
		late := disk.hit() && !failed && errors.Is(err, syscall.ENOSPC)
		if err != nil && !late {
			t.Error(err)
		}
		if late {
			r.afterPowerLoss(t, mem, rng, seed, n, "at the end")
		}
	}()
	if err := r.recovered(s); err != nil {
		fatal("begin", err)
	}
	disk.mu.Lock()
	disk.fillAt = disk.ops + n
	disk.mu.Unlock()
	recovered, life := s.Recovered(), s.state.Disk
	err = r.steps(steps)
	if err != nil && !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, ErrNoSpace) {
		fatal("unexpected error", err)
	}
	if err == nil {
		_ = r.sync() // may report the disk failure
	}
	if !disk.hit() {
		return disk.writes(), false, false
	}
	if _, err := s.Find(storetest.MH(1)); err != nil { // lookups must still work
		fatal("find", err)
	}
	power := func(what string) { t.Helper(); r.afterPowerLoss(t, mem, rng, seed, n, what) }
	power("at the failure")
	failed = life.Err() != nil // false if the store had nothing left to write
	disk.fill(1 << 29)
	if !failed {
		return disk.writes(), true, false
	}
	awaitRecovery(t, recovered)
	power("at the recovery")
	if err := r.recovered(s); err != nil {
		fatal("recovery", err)
	}
	if err := r.steps(30); err != nil {
		fatal("going on", err)
	}
	if err := r.current().verify(s); err != nil {
		fatal("going on", err)
	}
	power("after the recovery")
	return disk.writes(), true, true
}

// TestStoreOpensOnAFullDisk fills the disk at each write operation of Open in turn. The store must serve lookups and reject changes.
// Once space is free, it must continue with all its data.
func TestStoreOpensOnAFullDisk(t *testing.T) {
	slowtest.Mark(t)
	disk := newQuotaFS(vfs.NewMem(), 1<<30)
	cfg := healConfig(disk)
	cfg.ReserveBytes = 1 << 20
	disk.fill(0)
	if _, err := Open(cfg); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a new store on a full disk: %v, want ENOSPC", err)
	}
	disk.fill(1 << 29)
	s, err := Open(cfg)
	storetest.Must(t, err)
	c := storetest.NewChain("pub", "prov")
	write(t, s, c.Next("in tables", "m"), storetest.Content, storetest.MH(0))
	storetest.Must(t, s.state.TruncateLog(t.Context(), true))
	write(t, s, c.Next("in the log", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, s.Close())
	n, failures := int64(1), 0
	for ; ; n++ {
		disk.mu.Lock()
		disk.filled, disk.fillAt = false, disk.ops+n
		disk.mu.Unlock()
		s, err := Open(cfg)
		if err != nil {
			t.Fatalf("full at write %d: %v", n, err)
		}
		disk.mu.Lock()
		hit, recovered := disk.filled, s.Recovered()
		disk.fillAt = 0
		disk.mu.Unlock()
		for mh, ctx := range []string{"in tables", "in the log"} {
			if got := found(t, s, storetest.MH(uint64(mh))); got[ctx] != "m" {
				t.Errorf("full at write %d: found %v, want what is %s", n, got, ctx)
			}
		}
		if failed := s.Condition().Failed; failed != nil {
			failures++
			err := tryWrite(s, c.Next("refused", "m"), storetest.Metadata)
			if !errors.Is(err, ErrFailed) || !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("full at write %d: a change ends with %v", n, err)
			}
			disk.fill(1 << 29)
			awaitRecovery(t, recovered)
		}
		disk.fill(1 << 29)
		c.Head = s.ProgressSummary("pub").Mark.Ad
		write(t, s, c.Next(fmt.Sprint(n), "m"), storetest.Content, storetest.MH(uint64(n)+1))
		storetest.Must(t, s.Sync(), checkInvariants(s), s.Close())
		if !hit {
			break
		}
	}
	t.Logf("%d write operations, %d of them failed the store", n-1, failures)
	if failures == 0 {
		t.Error("the disk was never full")
	}
}

// TestStoreOpensOnAReadOnlyDisk checks that the store serves lookups from a read-only disk. When the disk becomes writable, the store
// recovers and locks the directory. Only then may it upgrade the format number.
func TestStoreOpensOnAReadOnlyDisk(t *testing.T) {
	readOnly := &errorfs.Toggle{Injector: errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return syscall.EROFS
		}
		return nil
	})}
	cfg := healConfig(errorfs.Wrap(vfs.NewMem(), readOnly))
	s, err := Open(cfg)
	storetest.Must(t, err)
	c := storetest.NewChain("pub", "prov")
	write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, s.Close())
	storetest.SetFormat(t, cfg.FS, engine.OldestFormat)
	mustHaveFormat := func(number int) {
		t.Helper()
		f, err := cfg.FS.Open("data/FORMAT")
		storetest.Must(t, err)
		b, err := io.ReadAll(f)
		if storetest.Must(t, err, f.Close()); string(b) != fmt.Sprintf("signpost-store %d\n", number) {
			t.Errorf("the format is %q, want %d", b, number)
		}
	}
	readOnly.On()
	s, err = Open(cfg)
	storetest.Must(t, err)
	recovered := s.Recovered()
	if got := found(t, s, storetest.MH(1)); got["a"] != "m" {
		t.Errorf("found %v", got)
	}
	if err := s.Sync(); !errors.Is(err, ErrFailed) || !errors.Is(err, syscall.EROFS) {
		t.Errorf("sync: %v", err)
	}
	mustHaveFormat(engine.OldestFormat)
	readOnly.Off()
	awaitRecovery(t, recovered)
	mustHaveFormat(FormatNumber)
	if _, err := Open(cfg); !errors.Is(err, ErrInUse) {
		t.Errorf("a second store in the directory: %v, want ErrInUse", err)
	}
	write(t, s, c.Next("b", "m"), storetest.Content, storetest.MH(2))
	storetest.Must(t, checkInvariants(s), s.Close())
}

// TestFullDiskIsAnticipated writes until the store returns ErrNoSpace. The disk space that the store has kept in reserve must then be
// enough for the work in progress, a flush and a full compaction.
func TestFullDiskIsAnticipated(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	disk := newQuotaFS(vfs.NewMem(), 1<<30)
	s := openTest(t, disk)
	reserve := s.state.Config.ReserveBytes
	disk.fill(reserve + 8<<20)
	var err error
	c := storetest.NewChain("pub", "prov")
	puts := uint64(0)
	for err == nil {
		err = tryWrite(s, c.Next("a", "m"), storetest.Content, storetest.MHs(puts<<20, 20000)...)
		puts++
	}
	if !errors.Is(err, ErrNoSpace) {
		t.Fatalf("put: %v, want ErrNoSpace", err)
	}
	left, _ := disk.GetDiskUsage("")
	write(t, s, c.Next("a", "m2"), storetest.Metadata)
	storetest.Must(t, s.state.TruncateLog(t.Context(), true), s.state.Index.Compact(t.Context()), s.Sync())
	storetest.Must(t, s.state.Disk.Err())
	if got := found(t, s, storetest.MHs((puts-2)<<20, 20000)[19999]); got["a"] != "m2" {
		t.Errorf("found %v", got)
	}
	t.Logf("%d puts; %d MiB free at ErrNoSpace, reserve %d MiB", puts-1, left.AvailBytes>>20, reserve>>20)
	if spent := reserve - int64(left.AvailBytes); spent > reserve/10 {
		t.Errorf("%d bytes of the reserve were gone before it was noticed", spent)
	}
	storetest.Must(t, s.Close())
}

// afterPowerLoss opens the state that a power loss would leave now, and checks it against the model. It does not change the runner.
func (r *runner) afterPowerLoss(t *testing.T, mem *vfs.MemFS, rng *rand.Rand, seed uint64, n int64, what string) {
	t.Helper()
	clone := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(2) * 50, RNG: rng})
	after := &runner{world: r.world, cfg: testConfig(clone), durable: r.durable}
	ops := slices.Clone(r.ops)
	defer func() { r.ops = ops }()
	s, err := Open(after.cfg)
	if err == nil {
		err = errors.Join(after.recovered(s), s.Close())
	}
	if err != nil {
		t.Fatalf("SIGNPOST_SEED=%d, full at write %d, power loss %s after %d operations, %d durable: %v", seed, n, what, len(ops), r.durable, err)
	}
}

// TestStoreRecoversAfterFailure follows one disk failure from start to end. It checks what each method returns during the failure, and
// which data survives the recovery.
func TestStoreRecoversAfterFailure(t *testing.T) {
	mem := vfs.NewCrashableMem()
	disk, broken := storetest.Breakable(mem)
	var log lockedBuilder
	cfg := healConfig(disk)
	metrics := prometheus.NewRegistry()
	cfg.Registerer = metrics
	cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	s, err := Open(cfg)
	storetest.Must(t, err)
	c := storetest.NewChain("pub", "prov")
	kept := writeSeq(t, s, c.Next("a", "m"), storetest.MH(1))
	storetest.Must(t, s.Open([]peer.ID{"pub"}, storetest.Time)[0], s.Sync())
	mark := c.Head
	lost := writeSeq(t, s, c.Next("b", "m"), storetest.MH(2))
	other := storetest.NewChain("other", "prov2")
	write(t, s, other.Next("x", "m"), storetest.Content, storetest.MH(3)) // the recovery will forget this publisher
	begun := begin(t, s, c.Next("c", "m"))
	storetest.Must(t, begun.Put([]multihash.Multihash{storetest.MH(4)}))
	recovered := s.Recovered()
	broken.On()
	if err := s.Sync(); !errors.Is(err, ErrFailed) {
		t.Fatalf("sync: %v", err)
	}
	if got := found(t, s, storetest.MH(2)); got["b"] != "m" {
		t.Errorf("found %v on the failed store", got)
	}
	if err := s.WaitDurable(t.Context(), lost); !errors.Is(err, ErrFailed) {
		t.Errorf("wait for a commit above the watermark: %v", err)
	}
	broken.Off()
	awaitRecovery(t, recovered)

	if got := found(t, s, storetest.MH(1)); got["a"] != "m" {
		t.Errorf("found %v, was durable", got)
	}
	for _, mh := range []uint64{2, 3, 4} {
		if got := found(t, s, storetest.MH(mh)); len(got) != 0 {
			t.Errorf("found %v, was not durable", got)
		}
	}
	if p := s.ProgressSummary("pub"); p.Mark.Ad != mark {
		t.Errorf("mark %v, want %v", p.Mark, mark)
	}
	if pubs := s.Publishers(); len(pubs) != 1 || pubs[0] != "pub" {
		t.Errorf("publishers %v", pubs)
	}
	if _, ok := s.Assignment("pub"); !ok {
		t.Error("the assignment is gone")
	}
	for what, err := range map[string]error{
		"put":             begun.Put([]multihash.Multihash{storetest.MH(5)}),
		"wait for a lost": s.WaitDurable(t.Context(), lost),
	} {
		if !errors.Is(err, ErrFailed) {
			t.Errorf("%s in the next life: %v, want ErrFailed", what, err)
		}
	}
	if err := begun.Commit(); !errors.Is(err, ErrFailed) {
		t.Errorf("commit in the next life: %v, want ErrFailed", err)
	}
	if err := s.WaitDurable(t.Context(), kept); err != nil {
		t.Errorf("wait for a commit that was durable: %v", err)
	}
	c.Head = mark
	next := writeSeq(t, s, c.Next("b", "m2"), storetest.MH(2))
	if next <= lost || s.Durable() >= next {
		t.Errorf("commit %d after %d, durable %d", next, lost, s.Durable())
	}
	storetest.Must(t, s.Sync())
	storetest.Must(t, s.WaitDurable(t.Context(), next))
	if err := s.WaitDurable(t.Context(), lost); !errors.Is(err, ErrFailed) {
		t.Errorf("wait for a lost commit: %v", err)
	}
	if f, r := storetest.Metric(t, metrics, "failed"), storetest.Metric(t, metrics, "recoveries_total"); f != 0 || r != 1 {
		t.Errorf("failed metric is %v, recoveries %v", f, r)
	}
	storetest.Must(t, checkInvariants(s))
	storetest.Must(t, s.Close())
	for _, line := range []string{"write to disk failed", "reopened store", "recovered"} {
		if strings.Count(log.String(), line) == 0 {
			t.Errorf("log does not say %q:\n%s", line, log.String())
		}
	}
	after := openTest(t, mem.CrashClone(vfs.CrashCloneCfg{}))
	if got := found(t, after, storetest.MH(2)); got["b"] != "m2" {
		t.Errorf("found %v after power loss", got)
	}
}

type lockedBuilder struct {
	mu sync.Mutex
	b  strings.Builder
}

func (b *lockedBuilder) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuilder) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// TestStoreThatCannotBeReopenedStaysFailed first fails every read while a failed store tries to reopen itself. The store must keep
// reporting the failure and rejecting writes, although the disk accepts writes again. The test then fails a single, different read in each
// of the next attempts. The store must keep retrying until it recovers with its synced content.
func TestStoreThatCannotBeReopenedStaysFailed(t *testing.T) {
	mem := vfs.NewMem()
	var mu sync.Mutex
	writes, reads, probed, failures := false, 0, false, 0
	unreadable, probes := true, 0
	failedTwice := make(chan struct{})
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if writes && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return errorfs.ErrInjected
		}
		if strings.HasSuffix(op.Path, engine.ProbeFile) {
			probed, reads = true, 0
			if op.Kind == errorfs.OpRemove { // the probe has succeeded, and an attempt to reopen follows
				probes++
				if probes == 3 {
					close(failedTwice)
				}
			}
		}
		if probed && unreadable && op.Kind.ReadOrWrite() == errorfs.OpIsRead {
			return errorfs.ErrInjected
		}
		if probed && op.Kind.ReadOrWrite() == errorfs.OpIsRead && failures < 10 {
			if reads++; reads == 5*failures {
				failures++
				return errorfs.ErrInjected
			}
			if failures == 0 {
				failures = 1
			}
		}
		return nil
	}))
	s, err := Open(healConfig(fs))
	storetest.Must(t, err)
	c := storetest.NewChain("pub", "prov")
	write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, s.Sync())
	write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(2))
	recovered := s.Recovered()
	set := func(on bool) { mu.Lock(); writes = on; mu.Unlock() }
	set(true)
	if err := s.Sync(); !errors.Is(err, ErrFailed) {
		t.Fatal(err)
	}
	set(false)
	select {
	case <-failedTwice:
	case <-recovered:
		t.Fatal("the store recovered although it cannot read its files")
	case <-time.After(time.Minute):
		t.Fatal("the store made fewer than three attempts to reopen itself")
	}
	if err := s.Condition().Failed; !errors.Is(err, ErrFailed) {
		t.Errorf("condition after two failed attempts: got %v, want ErrFailed", err)
	}
	if err := tryWrite(s, c.Next("refused", "m"), storetest.Metadata); !errors.Is(err, ErrFailed) {
		t.Errorf("write after two failed attempts: got %v, want ErrFailed", err)
	}
	if err := s.Sync(); !errors.Is(err, ErrFailed) {
		t.Errorf("sync after two failed attempts: got %v, want ErrFailed", err)
	}
	mu.Lock()
	unreadable = false
	mu.Unlock()
	for done := false; !done; { // until the store has recovered, a lookup may fail, but must not miss
		select {
		case <-recovered:
			done = true
		default:
		}
		if values, err := s.Find(storetest.MH(1)); err != nil && !errors.Is(err, ErrFailed) && !errors.Is(err, errorfs.ErrInjected) || err == nil && len(values) != 1 {
			t.Fatalf("find: %v %v", values, err)
		}
	}
	mu.Lock()
	t.Logf("%d attempts failed", failures-1)
	if failures < 3 {
		t.Errorf("only %d attempts failed", failures-1)
	}
	mu.Unlock()
	if got := found(t, s, storetest.MH(1)); got["a"] != "m" {
		t.Errorf("found %v", got)
	}
	storetest.Must(t, checkInvariants(s), s.Close())
}

// TestLookupsWhileTheDiskComesAndGoes runs lookups and a writer through many disk failures and recoveries. Lookups must succeed throughout,
// and no durable ad may be lost.
func TestLookupsWhileTheDiskComesAndGoes(t *testing.T) {
	mem := vfs.NewCrashableMem()
	disk := newQuotaFS(mem, 1<<30)
	cfg := healConfig(disk)
	cfg.ReserveBytes = 1 << 20
	cfg.SyncEvery = time.Millisecond
	s, err := Open(cfg)
	storetest.Must(t, err)
	c := storetest.NewChain("pub", "prov")
	write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(0))
	storetest.Must(t, s.Sync())
	stop := make(chan struct{})
	var finds sync.WaitGroup
	for range 2 {
		finds.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if got, err := s.Find(storetest.MH(0)); err != nil || len(got) != 1 {
					t.Errorf("find: %v %v", got, err)
					return
				}
			}
		})
	}
	durable := uint64(0)
	for round := range 6 {
		recovered := s.Recovered()
		for i := range 10 {
			if i == 5 {
				disk.fill(0)
			}
			ad := c.Next("a", "m")
			err := tryWrite(s, ad, storetest.Content, storetest.MH(storetest.Height(ad.CID)))
			if err == nil {
				err = s.Sync()
			}
			if err != nil {
				break
			}
			durable = storetest.Height(ad.CID)
		}
		if err := s.Sync(); err != nil && !errors.Is(err, ErrFailed) {
			t.Fatal(err)
		}
		if err := tryWrite(s, storetest.NewChain("other", "prov").Next(fmt.Sprint(round), "m"), storetest.Metadata); err == nil {
			_ = s.Sync()
		}
		disk.fill(1 << 29)
		awaitRecovery(t, recovered)
		if mark := markHeight(s, "pub"); mark < durable {
			t.Fatalf("round %d: mark %d, was durable at %d", round, mark, durable)
		}
		c.Head = s.ProgressSummary("pub").Mark.Ad
	}
	close(stop)
	finds.Wait()
	for pos := uint64(2); pos <= durable; pos++ {
		if got := found(t, s, storetest.MH(pos)); len(got) != 1 {
			t.Errorf("found %v of the ad at %d, durable at %d", got, pos, durable)
		}
	}
	storetest.Must(t, checkInvariants(s), s.Close())
}
