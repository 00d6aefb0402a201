package bench

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	writesAdSize = 2000
	// writesSettle is the time that the daemons get to finish their writes in the background.
	writesSettle = 15 * time.Second
)

// TestBenchWrites compares the bytes that "signpost serve" writes per multihash and replica with those of a standalone indexer. All
// daemons ingest the same chains in dag-json. It runs only with SIGNPOST_BENCH=1. SIGNPOST_BENCH_WRITES_MHS is the size of a backlog.
func TestBenchWrites(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	mhs, err := strconv.Atoi(envOr("SIGNPOST_BENCH_WRITES_MHS", "12000000"))
	if err != nil || mhs < 1 {
		t.Fatal("SIGNPOST_BENCH_WRITES_MHS: want a positive number")
	}
	t.Run("long chains", func(t *testing.T) {
		b := startWritesBench(t, 24)
		b.measureBacklog(mhs)
		b.measureJoin()
	})
	t.Run("live", func(t *testing.T) {
		startWritesBench(t, 24).measureLive()
	})
	t.Run("short chains", func(t *testing.T) {
		b := startWritesBench(t, 500)
		b.measureBacklog(mhs)
	})
}

// writesBench consists of a standalone indexer, a pool of one machine, and a pool of two.
type writesBench struct {
	t                     *testing.T
	dir                   string
	flags                 []string // of signpost serve
	standalone            *harness.Indexer
	single, first, second *harness.Served
	chains                []*harness.Chain
	ads                   int // published so far
}

func startWritesBench(t *testing.T, publishers int) *writesBench {
	b := &writesBench{
		t: t, dir: harness.WorkDir(t), flags: []string{"--allow-private", "--store-memory", "1GiB", "--ingest-memory", "128MiB"},
	}
	b.standalone = harness.StartIndexer(t, b.dir, "indexer", b.flags...)
	b.single = harness.StartServed(t, b.dir, "single", b.flags...)
	b.first = harness.StartServed(t, b.dir, "first", b.flags...)
	b.second = b.join("second", b.first)
	for n := range publishers {
		b.chains = append(b.chains, harness.NewChain(t, fmt.Sprint("publisher ", n)))
	}
	return b
}

// join adds a second machine to a pool.
func (b *writesBench) join(name string, member *harness.Served) *harness.Served {
	s := harness.StartServed(b.t, b.dir, name, slices.Concat(b.flags, member.JoinFlags())...)
	member.AwaitActive(b.t, 2)
	return s
}

// publish adds an advertisement to the next chain in turn, and returns that chain.
func (b *writesBench) publish() *harness.Chain {
	c, name := b.chains[b.ads%len(b.chains)], strconv.Itoa(b.ads)
	c.Add(name, harness.Multihashes(name, writesAdSize))
	b.ads++
	return c
}

func (b *writesBench) urls() []string {
	return []string{b.standalone.Ingest, b.single.HTTP, b.first.HTTP}
}

// measureBacklog lets the three systems ingest a backlog one after another. It reads each system's counters as soon as that has
// finished, because an idle store soon starts a compaction.
func (b *writesBench) measureBacklog(mhs int) {
	for range max(mhs/writesAdSize, len(b.chains)) {
		b.publish()
	}
	var written [3]float64
	for n, url := range b.urls() {
		for _, c := range b.chains {
			c.Announce(url)
		}
		for _, c := range b.chains {
			harness.UntilDone(b.t, url, c)
		}
		written[n] = b.writtenPerReplica()[n]
	}
	b.report(written)
}

// measureLive announces 20 advertisements per second for 30 seconds.
func (b *writesBench) measureLive() {
	tick := time.Tick(time.Second / 20)
	for range 600 {
		<-tick
		c := b.publish()
		for _, url := range b.urls() {
			c.Announce(url)
		}
	}
	b.report(b.writtenPerReplica())
}

// awaitReplicas waits until the machine's pool has two complete replicas, and then for writesSettle.
func (b *writesBench) awaitReplicas(s *harness.Served) {
	s.AwaitOutput(b.t, "health", "would survive the loss of any one")
	<-time.After(writesSettle)
}

func (b *writesBench) written(p *harness.Process) float64 {
	return float64(harness.ProcNumber(b.t, p, "io", "write_bytes:"))
}

// writtenPerReplica returns the bytes that each system has written, in the order of urls.
func (b *writesBench) writtenPerReplica() [3]float64 {
	pair := b.written(b.first.Process) + b.written(b.second.Process)
	return [3]float64{b.written(b.standalone.Process), b.written(b.single.Process), pair / 2}
}

// report logs the bytes that each system has written, and checks their targets.
func (b *writesBench) report(bytes [3]float64) {
	b.awaitReplicas(b.first)
	for n := range bytes {
		bytes[n] /= float64(b.ads * writesAdSize)
	}
	if bytes[0] == 0 {
		b.t.Skip("the file system does not count writes; set TMPDIR to a directory on a disk")
	}
	one, two := bytes[1]/bytes[0], bytes[2]/bytes[0]
	b.t.Logf("bytes per multihash: standalone %.1f, one machine %.1f (%.2f times), each of two %.1f (%.2f times)",
		bytes[0], bytes[1], one, bytes[2], two)
	if one > 1.2 || two > 2 {
		b.t.Errorf("got the ratios %.2f and %.2f, want at most 1.2 and 2", one, two)
	}
}

// measureJoin reports the writes of a machine that joins the pool of one.
func (b *writesBench) measureJoin() {
	late := b.join("late", b.single)
	b.awaitReplicas(b.single)
	b.t.Logf("a machine that joins later: %.1f bytes per multihash", b.written(late.Process)/float64(b.ads*writesAdSize))
}
