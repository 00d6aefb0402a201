// Package storetest provides helpers for testing the store's layers: in-memory stores, chains of advertisements (ads),
// and functions that apply ads through the reader. It also checks that all rows are consistent.
package storetest

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Time is the fixed timestamp that tests use.
var Time = time.Unix(1_700_000_000, 0)

// Tuning shortens the wait for the directory lock, and effectively disables recovery after a disk failure.
var Tuning = engine.Tuning{LockPatience: time.Millisecond, HealMin: time.Hour, HealMax: time.Hour}

// Config returns the configuration of a small store that syncs only on request.
func Config(fs vfs.FS) engine.Config {
	return engine.Config{Dir: "data", FS: fs, MemoryBytes: 1, SyncEvery: time.Hour, SyncBytes: 1 << 40, Tuning: Tuning}
}

// Open opens a store, and closes it when the test ends.
func Open(t testing.TB, fs vfs.FS) *open.Layers {
	t.Helper()
	return OpenWith(t, Config(fs))
}

// OpenWith is like Open, but uses the given configuration.
func OpenWith(t testing.TB, cfg engine.Config) *open.Layers {
	t.Helper()
	s, err := open.Store(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// OpenReader is like OpenWith, but returns only the state and the reader.
func OpenReader(t testing.TB, cfg engine.Config) (*state.State, *reconcile.Reader) {
	t.Helper()
	s := OpenWith(t, cfg)
	return s.State, s.Reader
}

// AfterPowerLoss opens a copy of the store that contains only what would survive a power loss now.
func AfterPowerLoss(t testing.TB, fs *vfs.MemFS) *open.Layers {
	t.Helper()
	return Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
}

// SetFormat overwrites the format number of a closed store.
func SetFormat(t testing.TB, fs vfs.FS, number int) {
	t.Helper()
	Must(t, database.WriteFile(fs, "data/"+engine.FormatFile, fmt.Appendf(nil, "signpost-store %d\n", number)))
}

// Breakable wraps fs so that its writes fail while the returned toggle is on.
func Breakable(fs vfs.FS) (vfs.FS, *errorfs.Toggle) {
	broken := &errorfs.Toggle{Injector: errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return errorfs.ErrInjected
		}
		return nil
	})}
	return errorfs.Wrap(fs, broken), broken
}

// MH returns the n-th multihash of a deterministic sequence.
func MH(n uint64) multihash.Multihash {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(nil, n))
	return append(multihash.Multihash{multihash.SHA2_256, 32}, sum[:]...)
}

// MHs returns n consecutive multihashes of the sequence that MH defines, starting at MH(from).
func MHs(from, n uint64) []multihash.Multihash {
	mhs := make([]multihash.Multihash, n)
	for i := range mhs {
		mhs[i] = MH(from + uint64(i))
	}
	return mhs
}

// CID returns the n-th CID of a deterministic sequence.
func CID(n uint64) cid.Cid { return cid.NewCidV1(cid.DagJSON, MH(n|1<<63)) }

// Found returns the metadata of the records that contain mh, keyed by context ID.
func Found(t testing.TB, s *state.State, mh multihash.Multihash) map[string]string {
	t.Helper()
	values, err := records.On(s).Find(mh)
	if err != nil {
		t.Fatal(err)
	}
	m := make(map[string]string)
	for _, v := range values {
		m[string(v.ContextID)] = string(v.Metadata)
	}
	if len(m) != len(values) {
		t.Fatalf("context twice in %v", values)
	}
	return m
}

// CountRows returns the number of rows whose keys start with a prefix.
func CountRows(t testing.TB, s *state.State, prefix byte) (n int) {
	t.Helper()
	Must(t, engine.ScanPrefix(s.Rows, []byte{prefix}, func(_, _ []byte) error {
		n++
		return nil
	}))
	return n
}

// Must fails the test if any of the errors is not nil.
func Must(t testing.TB, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Rand returns a random source and logs its seed.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	seed := seedtest.Seed(t)
	return rand.New(rand.NewPCG(seed, 1))
}

// Metric returns the value of the gauge or counter signpost_store_<name>, as a scrape would report it.
func Metric(t testing.TB, from prometheus.Gatherer, name string) float64 {
	t.Helper()
	all, err := from.Gather()
	Must(t, err)
	for _, f := range all {
		if f.GetName() == "signpost_store_"+name {
			return f.Metric[0].GetGauge().GetValue() + f.Metric[0].GetCounter().GetValue()
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}
