package store

import (
	"flag"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"go.uber.org/goleak"

	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

var (
	soak    = flag.Bool("soak", false, "run the model check for a long time")
	verbose = flag.Bool("storelog", false, "log what stores do")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if os.Getenv(benchCaseEnv) != "" {
		runBenchCase()
	}
	// In Pebble v2.1.7, an Open that fails after creating its compaction scheduler leaks the scheduler's goroutine. Tests with failing
	// disks trigger this.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/cockroachdb/pebble/v2.(*ConcurrencyLimitScheduler).periodicGranter"))
}

// testConfig is the equivalent of storetest.Config for this package's Config type.
func testConfig(fs vfs.FS) Config {
	cfg := Config{Dir: "data", FS: fs, MemoryBytes: 1, SyncEvery: time.Hour, SyncBytes: 1 << 40,
		Tuning: storetest.Tuning}
	if *verbose {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return cfg
}

func openTest(t testing.TB, fs vfs.FS) *Store {
	t.Helper()
	return openWith(t, testConfig(fs))
}

// openWith opens a store, and closes it when the test ends.
func openWith(t testing.TB, cfg Config) *Store {
	t.Helper()
	s, err := Open(cfg)
	storetest.Must(t, err)
	t.Cleanup(func() { storetest.Must(t, s.Close()) })
	return s
}

// layersOf, write, tryWrite, begin, found and checkInvariants adapt the helpers of storetest to a Store.
func layersOf(s *Store) *open.Layers {
	return &open.Layers{State: s.state, Reader: s.Reader, Chains: s.chainsLayer, Roles: s.rolesLayer}
}

func write(t testing.TB, s *Store, ad storetest.Ad, e storetest.Effect, mhs ...multihash.Multihash) {
	t.Helper()
	storetest.Write(t, layersOf(s), ad, e, mhs...)
}

func tryWrite(s *Store, ad storetest.Ad, e storetest.Effect, mhs ...multihash.Multihash) error {
	return storetest.TryWrite(layersOf(s), ad, e, mhs...)
}

func begin(t testing.TB, s *Store, ad storetest.Ad) *Upload {
	t.Helper()
	u, err := storetest.Begin(layersOf(s), ad)
	storetest.Must(t, err)
	return u
}

func found(t testing.TB, s *Store, mh multihash.Multihash) map[string]string {
	t.Helper()
	return storetest.Found(t, s.state, mh)
}

func checkInvariants(s *Store) error { return storetest.Sound(s.state) }

// writeSeq writes an addition, and returns the number of a commit that follows it.
func writeSeq(t testing.TB, s *Store, ad storetest.Ad, mh multihash.Multihash) Seq {
	t.Helper()
	write(t, s, ad, storetest.Content, mh)
	seq, err := s.SetAnnounced(Announced{Publisher: ad.Publisher, Head: ad.CID})
	storetest.Must(t, err)
	return seq
}

// markHeight returns the height of a publisher's checkpoint.
func markHeight(s *Store, publisher peer.ID) uint64 {
	return storetest.Height(s.ProgressSummary(publisher).Mark.Ad)
}

func publisherID(i int) peer.ID { return peer.ID(fmt.Sprintf("publisher-%d", i)) }
