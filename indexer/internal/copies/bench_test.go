package copies

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime/pprof"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store"
)

const benchPublisher = peer.ID("\x00\x09publisher")

var benchTop = store.AdRef{Ad: cid.NewCidV1(cid.Raw, multihashOf(0)), Pos: 1 << 40}

func multihashOf(n uint64) multihash.Multihash {
	v := (n + 1) * 0x9e3779b97f4a7c15
	digest := make([]byte, 32)
	binary.BigEndian.PutUint64(digest, v^v>>30)
	mh, _ := multihash.Encode(digest, multihash.SHA2_256)
	return mh
}

// node is one end of the copy. It looks up multihashes continuously.
type node struct {
	store *store.Store
	mu    sync.Mutex // guards took
	took  []time.Duration
}

// usage is a node's total CPU time, and its lookup latencies since the previous measurement.
type usage struct{ Processor, Median, Slowest time.Duration }

func openNode(dir string, multihashes int) (*node, error) {
	s, err := store.Open(store.Config{Dir: dir, MemoryBytes: 1 << 30, Secret: []byte("of this benchmark")})
	n := &node{store: s}
	if err == nil {
		go func() {
			for at := time.Now(); ; at = time.Now() {
				if _, err := s.Find(multihashOf(rand.Uint64N(uint64(multihashes)))); err != nil {
					return
				}
				n.mu.Lock()
				n.took = append(n.took, time.Since(at))
				n.mu.Unlock()
				time.Sleep(time.Millisecond)
			}
		}()
	}
	return n, err
}

func (n *node) usage() (u usage) {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	u.Processor = time.Duration(r.Utime.Nano() + r.Stime.Nano())
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.Sort(n.took); len(n.took) > 0 {
		u.Median, u.Slowest = n.took[len(n.took)/2], n.took[len(n.took)*99/100]
	}
	n.took = nil
	return u
}

// TestMain runs the tests. If COPY_SOURCE is set, it instead acts as the process from which BenchmarkCopy copies.
func TestMain(m *testing.M) {
	if dir := os.Getenv("COPY_SOURCE"); dir != "" {
		if err := serveCopies(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

func benchMultihashes() int {
	if n, err := strconv.Atoi(os.Getenv("COPY_N")); err == nil {
		return n
	}
	return 1_000_000
}

// fill loads count multihashes of benchPublisher into a store.
func fill(s *store.Store, count int) error {
	err := errors.Join(s.Open([]peer.ID{benchPublisher}, time.Now())[0], s.SetMark(benchPublisher, benchTop))
	l, loadErr := s.Bulk.Loader("bench")
	if err = errors.Join(err, loadErr); err != nil {
		return err
	}
	records := make([]store.LoadRecord, max(count/1000, 1))
	for i := range records {
		records[i] = store.LoadRecord{Publisher: benchPublisher, Provider: benchPublisher, ContextID: strconv.AppendInt(nil, int64(i), 10), Metadata: []byte{0x80, 0x12}, Multihashes: 1000}
	}
	ids, err := l.Add(records)
	var ps []store.Posting
	for i := 0; i < count && err == nil; i++ {
		if ps = append(ps, store.Posting{Hash: l.Hash(multihashOf(uint64(i))), ID: ids[i/1000%len(ids)]}); len(ps) == 1<<16 || i == count-1 {
			err = l.Put(ps, nil)
			ps = ps[:0]
		}
	}
	return errors.Join(err, l.End())
}

// serveCopies fills a store, and serves it until standard input ends.
func serveCopies(dir string) error {
	count := benchMultihashes()
	n, err := openNode(dir, count)
	if err != nil {
		return err
	}
	if err := fill(n.store, count); err != nil {
		return err
	}
	served := &Handler{Store: n.store, Token: "t", Log: slog.New(slog.DiscardHandler)}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == Path {
			served.ServeHTTP(w, r)
			return
		}
		_ = json.NewEncoder(w).Encode(n.usage())
	}))
	defer srv.Close()
	if name := os.Getenv("COPY_PROFILE"); name != "" {
		if f, err := os.Create(name); err == nil {
			_ = pprof.StartCPUProfile(f)
			defer pprof.StopCPUProfile()
		}
	}
	fmt.Println(srv.URL)
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// BenchmarkCopy copies COPY_N multihashes (1 million by default) from another process. For each end, it reports the CPU time per
// multihash, and the 99th percentile of the lookup latency with and without a concurrent copy.
func BenchmarkCopy(b *testing.B) {
	count := benchMultihashes()
	source := exec.Command(os.Args[0])
	source.Env = append(os.Environ(), "COPY_SOURCE="+b.TempDir())
	source.Stderr = os.Stderr
	in, err := source.StdinPipe()
	out, outErr := source.StdoutPipe()
	if err = errors.Join(err, outErr); err == nil {
		err = source.Start()
	}
	if err != nil {
		b.Fatal(err)
	}
	defer func() {
		if err := errors.Join(in.Close(), source.Wait()); err != nil {
			b.Error(err)
		}
	}()
	var url string
	if _, err := fmt.Fscanln(out, &url); err != nil {
		b.Fatal(err)
	}
	n, err := openNode(b.TempDir(), count)
	if err != nil {
		b.Fatal(err)
	}
	defer n.store.Close()
	usages := func() (both [2]usage) {
		resp, err := http.Get(url)
		if err == nil {
			err = json.NewDecoder(resp.Body).Decode(&both[0])
			resp.Body.Close()
		}
		if err != nil {
			b.Fatal(err)
		}
		both[1] = n.usage()
		return both
	}
	c := &Client{Self: benchPublisher, Store: n.store, HTTP: &http.Client{}, Token: "t", MayPublish: func(_, _ peer.ID) bool { return true }, Save: func(*Copy) error { return nil }}
	for b.Loop() {
		taken := store.Takeover{Publisher: benchPublisher, From: "source", Time: time.Now(), Mark: benchTop, Height: 1}
		if err := errors.Join(n.store.TakeOver([]store.Takeover{taken})[0], n.store.Backfill(benchPublisher), n.store.Bulk.FillByCopy(benchPublisher, benchTop.Ad, true)); err != nil {
			b.Fatal(err)
		}
		usages()
		time.Sleep(5 * time.Second)
		before, start := usages(), time.Now()
		cp := &Copy{Number: 1, Find: url, Parts: []Part{{Publisher: benchPublisher, Top: benchTop.Ad, Since: benchTop}}}
		if err := c.Run(b.Context(), cp, NewProgress("", "", 1)); err != nil {
			b.Fatal(err)
		}
		elapsed, beside := time.Since(start), usages()
		counts, err := n.store.Counts()
		if err != nil || counts.Postings != uint64(count) {
			b.Fatalf("%d of %d multihashes, %v", counts.Postings, count, err)
		}
		b.ReportMetric(float64(count)/elapsed.Seconds(), "mh/s")
		for i, end := range []string{"source", "target"} {
			b.ReportMetric(float64((beside[i].Processor-before[i].Processor).Nanoseconds())/float64(count), end+"-cpu-ns/mh")
			b.ReportMetric(float64(before[i].Slowest.Microseconds()), end+"-p99-alone-µs")
			b.ReportMetric(float64(beside[i].Slowest.Microseconds()), end+"-p99-beside-µs")
			b.ReportMetric(float64(before[i].Median.Microseconds()), end+"-p50-alone-µs")
			b.ReportMetric(float64(beside[i].Median.Microseconds()), end+"-p50-beside-µs")
		}
	}
}
