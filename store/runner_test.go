package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// runner executes random operations on a store, and tracks how many of them are known to be durable.
type runner struct {
	*world
	cfg     Config
	s       *Store
	certain int // number of operations that are known to have succeeded
	durable int // number of operations that must survive a crash
}

// canary is a dummy publisher. The runner stores the number of completed operations as this publisher's address, so that after a crash
// it can tell how many operations survived.
const canary = peer.ID("canary")

// do logs an operation and executes it. If do returns an error, the operation may or may not have taken effect, and the caller must
// not execute further operations.
func (r *runner) do(op modelOp, run func() error) error {
	r.ops = append(r.ops, op)
	if err := run(); err != nil {
		return err
	}
	r.certain = len(r.ops)
	return r.s.SetPublisherAddrs(canary, []string{strconv.Itoa(len(r.ops))})
}

// step executes one random operation.
func (r *runner) step() error {
	pub := r.rng.IntN(modelPublishers)
	switch n := r.rng.IntN(100); {
	case n < 35:
		return r.store(pub, 1)
	case n < 45:
		return r.store(pub, 4)
	case n < 82:
		return r.walk(pub)
	case n < 87:
		return r.sync()
	case n < 88, n < 92 && r.s.Frozen():
		return r.freeze()
	case n < 93:
		return r.current().verify(r.s)
	case n < 94:
		return r.s.Compact(context.Background())
	case n < 96:
		return r.s.state.Rows.Flush()
	default:
		return nil
	}
}

// current returns the model of all operations so far.
func (r *runner) current() *model { return r.after(r.ops) }

func (r *runner) sync() error {
	n := r.certain
	if err := r.s.Sync(); err != nil {
		return err
	}
	r.durable = n
	return nil
}

// walk records up to three further ads of a chain.
func (r *runner) walk(pub int) error {
	from := len(r.current().read[pub])
	var ads []storetest.Ad
	for i := range 1 + r.rng.IntN(3) {
		if from+i == len(r.chains[pub]) {
			r.extend(pub)
		}
		ads = append(ads, r.chains[pub][from+i].Ad)
	}
	return r.do(modelOp{opRecord, pub, from + len(ads) - 1}, func() error { return storetest.Record(layersOf(r.s), ads...) })
}

// store starts the uploads of up to n pending additions, and then commits most of them, in random order.
func (r *runner) store(pub, n int) error {
	m := r.current()
	pending := m.pending(pub)
	r.rng.Shuffle(len(pending), func(i, j int) { pending[i], pending[j] = pending[j], pending[i] })
	var uploads []*Upload
	defer func() {
		for _, u := range uploads {
			u.Close()
		}
	}()
	for _, i := range pending[:min(n, len(pending))] {
		a := r.chains[pub][i]
		u, err := r.s.Reader.Begin(a.Publisher, a.CID)
		if m.frozen && errors.Is(err, ErrFrozen) {
			return nil
		}
		if err != nil || m.frozen {
			return cmp.Or(err, errors.New("an upload began while the store was frozen"))
		}
		uploads = append(uploads, u)
		for part := range slices.Chunk(a.mhs, 4) {
			if err := u.Put(part); err != nil {
				return err
			}
		}
	}
	for k, u := range slices.Backward(uploads) {
		if r.rng.IntN(8) == 0 {
			continue
		}
		if err := r.do(modelOp{opCommit, pub, pending[k]}, u.Commit); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) freeze() error {
	op, run := modelOp{kind: opFreeze}, func() error { return r.s.Freeze(storetest.Time) }
	if r.s.Frozen() {
		op, run = modelOp{kind: opUnfreeze}, r.s.Unfreeze
	}
	return r.do(op, run)
}

// recovered checks a store that was opened after a crash or disk failure. The surviving operations must be a prefix of the log that
// includes all durable ones. The runner then continues from that prefix.
func (r *runner) recovered(s *Store) error {
	r.s = s
	n := 0
	if addrs := s.PublisherAddrs(canary); len(addrs) > 0 {
		n, _ = strconv.Atoi(addrs[0])
	}
	if n < r.durable || n > len(r.ops) {
		return fmt.Errorf("%d operations survived, %d were durable, %d done", n, r.durable, len(r.ops))
	}
	if !s.Frozen() { // like a caller, repeat a thaw that may have failed after it was durable
		if err := s.Unfreeze(); err != nil {
			return err
		}
	}
	err := r.after(r.ops[:n]).verify(s)
	if err != nil && n < len(r.ops) { // the canary is updated after each operation, so one more operation may have survived than it shows
		next := r.after(r.ops[:n+1]).verify(s)
		if next != nil {
			return fmt.Errorf("%w; and after %+v: %w", err, r.ops[n], next)
		}
		n, err = n+1, nil
	}
	r.ops = r.ops[:n]
	r.certain, r.durable = n, n
	if err != nil {
		return err
	}
	if err := s.SetPublisherAddrs(canary, []string{strconv.Itoa(n)}); err != nil {
		return err
	}
	return s.Sync()
}

func modelSteps(t *testing.T) int {
	if n, err := strconv.Atoi(os.Getenv("STEPS")); err == nil {
		return n
	}
	if *soak {
		return 1e6
	}
	if testing.Short() {
		return 500
	}
	return 2000
}

func TestModelResultIsIndependentOfOrder(t *testing.T) {
	slowtest.Mark(t)
	rng := storetest.Rand(t)
	steps := modelSteps(t)
	const segment = 2000 // steps per generated world; limited because the model replays its complete log of operations
	for done := 0; done < steps; done += segment {
		runModel(t, rng, min(segment, steps-done))
	}
}

func runModel(t *testing.T, rng *rand.Rand, steps int) {
	fs := vfs.NewCrashableMem()
	r := &runner{world: newWorld(rng), cfg: testConfig(fs)}
	open := func() {
		t.Helper()
		s, err := Open(r.cfg)
		storetest.Must(t, err)
		if err := r.recovered(s); err != nil {
			t.Fatalf("after %d operations: %v", len(r.ops), err)
		}
	}
	open()
	defer func() { _ = r.s.Close() }()
	for i := range steps {
		switch rng.IntN(120) {
		case 0: // a clean reopen makes everything durable
			storetest.Must(t, r.s.Close())
			r.durable = len(r.ops)
			open()
		case 1: // power loss
			clone := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(3) * 50, RNG: rng})
			storetest.Must(t, r.s.Close())
			fs = clone
			r.cfg.FS = fs
			open()
		default:
			if err := r.step(); err != nil {
				t.Fatalf("step %d, %d operations: %v", i, len(r.ops), err)
			}
		}
	}
	storetest.Must(t, r.current().verify(r.s))
	stats := make(map[opKind]int)
	for _, op := range r.ops {
		stats[op.kind]++
	}
	t.Logf("%d operations stood at the end: %v", len(r.ops), slices.Sorted(maps.Keys(stats)))
}
