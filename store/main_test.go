package store

import (
	"flag"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/multiformats/go-multihash"
	"go.uber.org/goleak"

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

// write, tryWrite, found and checkInvariants adapt the helpers of storetest to a Store.
func write(t testing.TB, s *Store, ad Ad, e Effect, mhs ...multihash.Multihash) Seq {
	t.Helper()
	return storetest.Write(t, s.state, ad, e, mhs...)
}

func tryWrite(s *Store, ad Ad, e Effect, mhs ...multihash.Multihash) (Seq, error) {
	return storetest.TryWrite(s.state, ad, e, mhs...)
}

func found(t testing.TB, s *Store, mh multihash.Multihash) map[string]string {
	t.Helper()
	return storetest.Found(t, s.state, mh)
}

func checkInvariants(s *Store) error { return storetest.Sound(s.state) }
