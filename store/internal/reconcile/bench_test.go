//go:build unix

package reconcile_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// These benchmarks measure one whole store each, so run them with -benchtime 1x.

var benchAds = flag.Uint64("ads", 50_000, "the length of the chain in the benchmarks")

// benchPeer is the publisher and the provider. It is as long as the ID of an Ed25519 key.
var benchPeer = peer.ID(append([]byte{0, 36, 8, 1, 18, 32}, randomBytes(0, 32)...))

// walkBatch is the number of advertisements that a walk records in one transaction.
const walkBatch = 256

// workload describes a chain. Each addition has one multihash and its own context ID of 32 bytes.
type workload struct {
	name           string
	randomMetadata int  // the size of each addition's metadata; 0 selects Bitswap's
	isRemoved      bool // the second half of the chain removes the first
}

var workloads = []workload{{name: "bitswap"}, {name: "metadata=100", randomMetadata: 100}, {name: "removed", isRemoved: true}}

func randomBytes(seed uint64, n int) []byte {
	out := make([]byte, n)
	_, _ = rand.NewChaCha8(sha256.Sum256(binary.BigEndian.AppendUint64(nil, seed))).Read(out)
	return out
}

// ad returns the advertisement at a height, starting at 1.
func (w workload) ad(height, length uint64) reconcile.Advertisement {
	ad := reconcile.Advertisement{CID: storetest.CID(height), Kind: facts.Addition, Addrs: []string{"/dns4/provider.example/tcp/4001"}}
	if height > 1 {
		ad.Previous = storetest.CID(height - 1)
	}
	if w.isRemoved && height > length/2 {
		ad.Kind, ad.Body = facts.Removal, facts.Body{Provider: benchPeer, ContextID: storetest.MH(height - length/2 | 1<<50)[2:]}
		return ad
	}
	ad.Body = facts.Body{
		Provider: benchPeer, ContextID: storetest.MH(height | 1<<50)[2:], Metadata: []byte{0x80, 0x12},
		Entries: storetest.CID(height | 1<<40),
	}
	if w.randomMetadata > 0 {
		ad.Metadata = randomBytes(height, w.randomMetadata)
	}
	return ad
}

func benchRecord(r *reconcile.Reader, ads []reconcile.Advertisement, isFirst bool) error {
	_, err := r.Record(reconcile.Walk{Publisher: benchPeer, Ads: ads, FromHead: isFirst})
	return err
}

func benchUpload(r *reconcile.Reader, ad reconcile.Advertisement, height uint64) error {
	u, err := r.Begin(benchPeer, ad.CID)
	if err != nil {
		return err
	}
	defer u.Close()
	if err := u.Put(storetest.MHs(height, 1)); err != nil {
		return err
	}
	return u.Commit()
}

// readBacklog walks the whole chain, and then applies its additions from oldest to newest.
func (w workload) readBacklog(b *testing.B, r *reconcile.Reader, length uint64) {
	for height := length; height > 0; {
		top := height
		var ads []reconcile.Advertisement
		for ; height > 0 && len(ads) < walkBatch; height-- {
			ads = append(ads, w.ad(height, length))
		}
		storetest.Must(b, benchRecord(r, ads, top == length))
	}
	for height := uint64(1); height <= length; height++ {
		if ad := w.ad(height, length); !w.isRemoved {
			storetest.Must(b, benchUpload(r, ad, height))
		}
	}
}

// readLive applies each advertisement in a walk of its own.
func (w workload) readLive(b *testing.B, r *reconcile.Reader, length uint64, wait func(time.Duration)) {
	for height := uint64(1); height <= length; height++ {
		ad := w.ad(height, length)
		wait(10 * time.Second)
		storetest.Must(b, benchRecord(r, []reconcile.Advertisement{ad}, true))
		wait(100 * time.Millisecond)
		if ad.Kind == facts.Addition {
			storetest.Must(b, benchUpload(r, ad, height))
		}
	}
}

// BenchmarkRows reports the compacted size of the rows, and the CPU time, for each advertisement. It compares a reader
// with an owner that has followed that reader and so does not have the items. With -v, it also logs the bytes of each kind of row.
func BenchmarkRows(b *testing.B) {
	for _, w := range workloads {
		for _, mode := range []string{"backlog", "live"} {
			b.Run(w.name+"/"+mode, func(b *testing.B) { benchRows(b, w, mode == "live") })
		}
	}
}

func benchRows(b *testing.B, w workload, isLive bool) {
	length := *benchAds
	s, reader := storetest.OpenReader(b, engine.Config{Dir: b.TempDir()})
	ownerState, owner := storetest.OpenReader(b, engine.Config{Dir: b.TempDir()})

	// Only the log's clock skips the waits.
	rng, skipped := rand.New(rand.NewPCG(1, 1)), time.Duration(0)
	reader.Logs.Now = func() time.Time { return time.Now().Add(skipped) }
	wait := func(limit time.Duration) {
		s.BetweenTransactions(func() { skipped += time.Duration(rng.Int64N(int64(limit))) })
	}
	runtime.GC()
	start := cpuTime(b)
	if isLive {
		w.readLive(b, reader, length, wait)
	} else {
		w.readBacklog(b, reader, length)
	}
	storetest.Must(b, s.Sync(), s.EmptyLog(b.Context()))
	cpu := float64((cpuTime(b) - start).Microseconds()) / float64(length)
	for more := true; more; {
		entries, err := reader.Logs.EntriesBeyond(benchPeer, owner.Logs.Lengths(benchPeer), walkBatch)
		storetest.Must(b, err)
		_, err = owner.Follow(benchPeer, nil, entries, nil)
		storetest.Must(b, err)
		more = len(entries) > 0
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(compactedRows(b, "reader", s), "B-reader")
	b.ReportMetric(compactedRows(b, "owner", ownerState), "B-owner")
	b.ReportMetric(cpu, "CPU-us-reader")
}

// compactedRows compacts a store, and returns the bytes of its rows for each advertisement.
func compactedRows(b *testing.B, name string, s *state.State) float64 {
	storetest.Must(b, records.On(s).Compact(b.Context()))
	perAd := func(bytes uint64) float64 { return float64(bytes) / float64(*benchAds) }
	var kinds bytes.Buffer
	for prefix := byte('A'); prefix <= 'z'; prefix++ {
		size, err := s.Rows.EstimateDiskUsage([]byte{prefix}, []byte{prefix, 0xff, 0xff, 0xff})
		storetest.Must(b, err)
		if perAd(size) >= 1 {
			fmt.Fprintf(&kinds, " %c=%.1f", prefix, perAd(size))
		}
	}
	if testing.Verbose() {
		b.Logf("%s:%s", name, &kinds)
	}
	return perAd(uint64(s.Rows.Metrics().Total().TablesSize))
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	storetest.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkOpen reports the time to open a store, and the heap that it then uses, for a short and a long chain.
func BenchmarkOpen(b *testing.B) {
	for _, length := range []uint64{1000, *benchAds} {
		b.Run(fmt.Sprint("ads=", length), func(b *testing.B) {
			cfg := engine.Config{Dir: b.TempDir()}
			s, reader := storetest.OpenReader(b, cfg)
			workloads[0].readBacklog(b, reader, length)
			heapWhenDone := heapBytes()
			storetest.Must(b, s.Close())

			before, start, startCPU := heapBytes(), time.Now(), cpuTime(b)
			_, reader = storetest.OpenReader(b, cfg)
			b.ReportMetric(time.Since(start).Seconds()*1000, "ms-to-open")
			b.ReportMetric((cpuTime(b)-startCPU).Seconds()*1000, "CPU-ms-to-open")
			b.ReportMetric((heapBytes()-before)/(1<<20), "MiB-heap-opened")
			b.ReportMetric(heapWhenDone/(1<<20), "MiB-heap-ingested")
			b.ReportMetric(0, "ns/op")
			if height := reader.Logs.Head(benchPeer).Reading.Height; height != length {
				b.Fatalf("the checkpoint is at height %d, want %d", height, length)
			}
		})
	}
}

func heapBytes() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // the first only moves pooled buffers to the victim cache
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}
