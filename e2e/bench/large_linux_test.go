package bench

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
)

// TestBenchLarge measures HTTP lookups at a large and a small indexer in turns. SIGNPOST_BENCH_LARGE is the number of multihashes in the
// large indexer, and the small one has 3.3 million. If SIGNPOST_BENCH_CGROUP names the directory of a cgroup with a memory limit, the large
// indexer is then run in that cgroup, and measured with and without concurrent ingest.
func TestBenchLarge(t *testing.T) {
	mhs, err := strconv.Atoi(os.Getenv("SIGNPOST_BENCH_LARGE"))
	if err != nil {
		t.Skip("SIGNPOST_BENCH_LARGE is no number")
	}
	dir := harness.WorkDir(t)
	secret, c := filepath.Join(dir, "secret"), benchCase{"large", 1, 1, 1, 1, 0, schema.DagCBOR}.chain(t, 0)
	var table sideTable
	var targets []sideTarget
	var ix *harness.Indexer
	for _, n := range []int{sideAds * harness.BenchChunkSize, mhs} {
		name := fmt.Sprint(n)
		held := stock{c.ID, fillStore(t, filepath.Join(dir, name), secret, c.ID, 0, n, max(1, n/1_000_000))}
		ix = harness.StartIndexer(t, dir, name, "--index-secret", secret, "--store-memory", "256MiB", "--freeze-at", "-1")
		c.Announce(ix.Ingest) // lookups return only providers that the indexer knows
		harness.UntilDurable(t, ix, c.Chain, c.oldest)
		if out, err := exec.Command(harness.Binary, "store", "compact", "--admin", ix.Admin).CombinedOutput(); err != nil { // takes minutes
			t.Fatalf("%v\n%s", err, out)
		}
		untilIdle(t, ix.Process)
		targets = append(targets, sideTarget{name, load{addr: harness.HostPort(ix.Find), stocks: []stock{held}}, ix.Daemon.PID()})
	}
	runtime.GC()
	release := holdInCache(t, filepath.Join(dir, targets[0].program), ix.Dir)
	read := harness.DiskReads(t, ix.Process)
	sideAsk(t, append(targets, startSideStatic(t, targets[0].load)), &table)
	table.add("bytes read from disk in all", targets[1].program, float64(harness.DiskReads(t, ix.Process)-read))
	defer func() { t.Logf("\n%s", &table) }()

	release()
	group := os.Getenv("SIGNPOST_BENCH_CGROUP")
	if group == "" {
		return
	}
	ix.Stop()
	eachFile(t, ix.Dir, func(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) })
	ix.Restart()
	if err := os.WriteFile(filepath.Join(group, "cgroup.procs"), fmt.Append(nil, ix.Daemon.PID()), 0); err != nil {
		t.Fatal(err)
	}
	large := targets[1]
	l := apartLoad{
		Addr: large.load.addr, Conns: poolConns, Every: poolConns * time.Millisecond, Hits: 0.5, Provider: c.ID, Mhs: large.load.stocks[0].mhs[:100_000],
	}
	beside := benchCase{"beside", 1, 3 * harness.BenchAds, harness.BenchChunks, harness.BenchChunkSize, 0, schema.DagCBOR}
	for round := range sideRounds {
		t.Run("limited", func(t *testing.T) {
			meanwhile := beside.chain(t, round+1)
			runtime.GC()
			untilIdle(t, ix.Process)
			askBeside(t, ix, l, meanwhile, beside.mhs(), func(what string, v float64) { table.add("little memory"+what, large.program, v) })
		})
	}
}

// holdInCache reads files into the page cache and locks them there, because some machines evict idle pages even if memory is free.
// Locking requires root or a high `ulimit -l`.
func holdInCache(t *testing.T, dirs ...string) (release func()) {
	var held [][]byte
	for _, dir := range dirs {
		eachFile(t, dir, func(f *os.File) error {
			size, err := io.Copy(io.Discard, f)
			if err != nil || size == 0 {
				return err
			}
			b, err := unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
			if err != nil {
				return err
			}
			if held = append(held, b); unix.Mlock(b) != nil {
				t.Logf("%s is not locked in memory", f.Name())
			}
			return nil
		})
	}
	t.Log("the files are in the page cache")
	return func() {
		for _, b := range held {
			_ = unix.Munmap(b)
		}
	}
}

func eachFile(t *testing.T, dir string, do func(*os.File) error) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		return do(f)
	})
	if err != nil {
		t.Fatal(err)
	}
}
