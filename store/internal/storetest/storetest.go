// Package storetest has what tests of the store's layers share: stores in memory, chains of
// advertisements, and their application.
package storetest

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Time is when all happens.
var Time = time.Unix(1_700_000_000, 0)

// Tuning has a store wait for a lock for a moment only, and stay failed after a failure.
var Tuning = engine.Tuning{LockPatience: time.Millisecond, HealMin: time.Hour, HealMax: time.Hour}

// Config is that of a small store, which syncs only when it is told to.
func Config(fs vfs.FS) engine.Config {
	return engine.Config{Dir: "data", FS: fs, MemoryBytes: 1, SyncEvery: time.Hour, SyncBytes: 1 << 40, Tuning: Tuning}
}

// Open opens a store until the test ends.
func Open(t testing.TB, fs vfs.FS) *state.State {
	t.Helper()
	return OpenWith(t, Config(fs))
}

// OpenWith is Open with a config of the test's own.
func OpenWith(t testing.TB, cfg engine.Config) *state.State {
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

// AfterPowerLoss opens what a power loss would leave now.
func AfterPowerLoss(t testing.TB, fs *vfs.MemFS) *state.State {
	t.Helper()
	return Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
}

// SetFormat has a closed store say that it has the format of this number.
func SetFormat(t testing.TB, fs vfs.FS, number int) {
	t.Helper()
	Must(t, database.WriteFile(fs, "data/"+engine.FormatFile, fmt.Appendf(nil, "signpost-store %d\n", number)))
}

// Breakable is a disk whose writes fail while the switch is on.
func Breakable(fs vfs.FS) (vfs.FS, *errorfs.Toggle) {
	broken := &errorfs.Toggle{Injector: errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return errorfs.ErrInjected
		}
		return nil
	})}
	return errorfs.Wrap(fs, broken), broken
}

// MH is the n-th multihash of a series.
func MH(n uint64) multihash.Multihash {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(nil, n))
	return append(multihash.Multihash{multihash.SHA2_256, 32}, sum[:]...)
}

// MHs are n multihashes of the series.
func MHs(from, n uint64) []multihash.Multihash {
	mhs := make([]multihash.Multihash, n)
	for i := range mhs {
		mhs[i] = MH(from + uint64(i))
	}
	return mhs
}

// CID is the n-th CID of a series.
func CID(n uint64) cid.Cid { return cid.NewCidV1(cid.DagJSON, MH(n|1<<63)) }

// Link is the ad at pos that follows the one at prev; prev 0: it is the first.
func Link(pos, prev rows.Position) rows.AdRef {
	ref := rows.AdRef{Ad: CID(uint64(pos)), Pos: pos}
	if prev != 0 {
		ref.Prev = CID(uint64(prev))
	}
	return ref
}

// Chain makes the ads of one publisher one after the other.
type Chain struct {
	Publisher, Provider peer.ID
	Last                rows.AdRef
	salt                uint64
}

// NewChain begins a chain whose ads differ from those of other publishers.
func NewChain(publisher, provider peer.ID) *Chain {
	c := &Chain{Publisher: publisher, Provider: provider}
	for _, b := range []byte(publisher) {
		c.salt = c.salt*31 + uint64(b)
	}
	c.salt &= 0xffffff
	return c
}

// Next is the next ad of the chain, about a context.
func (c *Chain) Next(ctx, metadata string) records.Ad {
	ref := rows.AdRef{Prev: c.Last.Ad, Pos: c.Last.Pos + 10}
	ref.Ad = CID(c.salt<<32 | uint64(ref.Pos))
	c.Last = ref
	return records.Ad{AdRef: ref, Publisher: c.Publisher, Provider: c.Provider, ContextID: []byte(ctx), Metadata: []byte(metadata)}
}

// Effects of ads that are applied, and of one whose content is skipped.
var (
	Content  = records.Effect{Kind: records.EffectContent, Verdict: rows.Applied}
	Metadata = records.Effect{Kind: records.EffectMetadata, Verdict: rows.Applied}
	Removal  = records.Effect{Kind: records.EffectRemove, Verdict: rows.Applied}
	Address  = records.Effect{Kind: records.EffectNone, Verdict: rows.Applied}
	Skipped  = records.Effect{Kind: records.EffectMetadata, Verdict: rows.SkippedFrozen}
)

// Updating is an effect that also changes the ad's provider.
func Updating(e records.Effect, u records.ProviderUpdate) records.Effect {
	e.Provider = &u
	return e
}

// Extended is a set of extended providers with these names.
func Extended(names ...string) *rows.ExtendedSet {
	set := &rows.ExtendedSet{}
	for _, n := range names {
		set.Providers = append(set.Providers, rows.ExtendedProvider{ID: peer.ID(n), Addrs: []string{"/dns/" + n}, Metadata: []byte(n)})
	}
	return set
}

// Write applies an ad.
func Write(t testing.TB, s *state.State, ad records.Ad, e records.Effect, mhs ...multihash.Multihash) engine.Seq {
	t.Helper()
	seq, err := TryWrite(s, ad, e, mhs...)
	if err != nil {
		t.Fatal(err)
	}
	return seq
}

// TryWrite applies an ad that the store may refuse.
func TryWrite(s *state.State, ad records.Ad, e records.Effect, mhs ...multihash.Multihash) (engine.Seq, error) {
	w, err := apply.Begin(s, ad)
	if err != nil {
		return 0, err
	}
	defer w.Abort()
	if len(mhs) > 0 {
		if err := w.Put(mhs); err != nil {
			return 0, err
		}
	}
	return w.Commit(e)
}

// Found returns the metadata of the records that mh belongs to, by context.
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

// Must ends a test at the first error.
func Must(t testing.TB, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Positions of ads.
func Positions(refs []rows.AdRef) (pos []rows.Position) {
	for _, r := range refs {
		pos = append(pos, r.Pos)
	}
	return pos
}

// Rand is a source of numbers that the same SEED repeats.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	seed := rand.Uint64()
	if n, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		seed = n
	}
	t.Logf("SEED=%d", seed)
	return rand.New(rand.NewPCG(seed, 1))
}

// Metric reads a gauge or counter of the store as an operator does.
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
