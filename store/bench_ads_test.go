package store

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// benchAds writes small ads, each with its own context ID. It reports the time, CPU time and disk space per ad.
func (r *benchRun) benchAds(ctx context.Context, s benchStore) error {
	g := newIngest(s, r.AdMHs, r.Writers)
	if _, err := r.benchPuts(ctx, g, r.Ads); err != nil {
		return err
	}
	f := &r.out
	perMH, _ := f.find("CPU us/mh, until settled")
	putsPerSecond, _ := f.find("puts/s, time in the store's calls")
	settled, _ := f.find("puts/s, until settled")
	bytes, _ := f.find("bytes/mh on disk, settled, without log")
	n := float64(r.AdMHs)
	f.add(more, putsPerSecond.Value/n, "ads/s, time in the store's calls")
	f.add(more, settled.Value/n, "ads/s, until settled")
	f.add(less, perMH.Value*n, "CPU us/ad, until settled")
	f.add(less, bytes.Value*n, "bytes/ad on disk, settled, without log")

	r.phase("compact rows", nil)
	if err := compactRows(ctx, s.Store); err != nil {
		return fmt.Errorf("compact rows: %w", err)
	}
	return r.addRowBytes(s)
}

// addRowBytes reports how many bytes a record and a ledger entry (the stored outcome of an ad) take in the compacted row database. It
// assumes one record per ad.
func (r *benchRun) addRowBytes(s benchStore) error {
	sum, byPrefix, err := rowBytes(s.Store)
	if err != nil {
		return err
	}
	ads, f := float64(r.Ads), &r.out
	ledger := uint64(0)
	for _, p := range ledgerPrefixes {
		ledger += byPrefix[p]
	}
	own := float64(benchContextBytes + len(benchMetadata))
	f.add(noMatter, own, "bytes of a record's own context ID and metadata")
	f.add(less, float64(sum-ledger)/ads-own, "bytes/record of rows beyond these, compacted")
	f.add(less, float64(ledger)/ads, "bytes/ad remembered in the ledger, compacted")
	f.add(less, float64(sum)/ads, "bytes/ad of all rows, compacted")
	for _, p := range slices.Sorted(maps.Keys(byPrefix)) {
		if per := float64(byPrefix[p]) / ads; per >= 0.1 {
			f.add(noMatter, per, "  of it rows %q", p)
		}
	}
	return nil
}

// BenchmarkCommit reports how many metadata-only ads are committed per second.
func BenchmarkCommit(b *testing.B) {
	db, err := openBenchStore(b.TempDir(), newCountingFS(), DefaultMemoryBytes)
	if err != nil {
		b.Fatal(err)
	}
	defer db.Close()
	b.ReportAllocs()
	w := db.writer(0).(*storeWriter)
	for ad := uint64(0); b.Loop(); ad++ {
		update := w.advertisement(ad)
		update.Kind, update.Entries = facts.Update, cid.Undef
		if err := w.record(update); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ads/s")
}

// BenchmarkTinyAd measures the cost of applying an ad with ten multihashes. With spread=0, each ad is recorded in a walk of its
// own. With spread=N, they are first recorded as a backlog and then committed slightly out of order, as N concurrent ingest workers
// would commit them.
func BenchmarkTinyAd(b *testing.B) {
	for _, spread := range []uint64{0, 2, 16} {
		b.Run(fmt.Sprintf("spread=%d", spread), func(b *testing.B) { benchTinyAds(b, spread) })
	}
}

func benchTinyAds(b *testing.B, spread uint64) {
	const chunk = 1600
	s, err := openBenchStore(b.TempDir(), newCountingFS(), DefaultMemoryBytes)
	if err != nil {
		b.Fatal(err)
	}
	defer func() {
		if err := s.Close(); err != nil {
			b.Error(err)
		}
	}()
	w := s.writer(0).(*storeWriter)
	var mhs benchMHs
	b.ReportAllocs()
	start := cpuSeconds()
	for n := uint64(0); b.Loop(); n++ {
		ad, batch := n, uint64(1)
		if spread > 0 {
			ad, batch = n/spread*spread+(spread-1-n%spread), chunk
		}
		if n%batch == 0 {
			ads := make([]Advertisement, batch)
			for i := range batch {
				ads[batch-1-i] = w.advertisement(n + i)
			}
			storetest.Must(b, w.record(ads...))
		}
		storetest.Must(b, w.beginRecorded(ad))
		storetest.Must(b, w.put(mhs.from(ad*10, 10)), w.commit())
	}
	if err := s.flush(context.Background()); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric((cpuSeconds()-start)*1e6/float64(b.N), "CPU-us/ad")
}
