package store

import (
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
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// runner executes random operations on a store, and tracks how many of them are known to be durable.
type runner struct {
	*world
	cfg     Config
	s       *Store
	now     *model // the model that r.current has cached
	certain int    // number of operations that are known to have succeeded
	// numberBefore is the peer number that the most recently removed provider had before its removal.
	numberBefore uint32
	durable      int // number of operations that must survive a crash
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
	case n < 30:
		return r.applyOne(pub)
	case n < 45:
		return r.applySome(pub)
	case n < 70:
		r.extend(pub)
		return nil
	case n < 82:
		return r.addPending(pub)
	case n < 83:
		return r.setMark(pub)
	case n < 87:
		return r.sync()
	case n < 88:
		return r.freeze()
	case n < 89:
		return r.removeProvider()
	case n < 90:
		return r.s.Compact(context.Background())
	case n < 94:
		return r.current().verify(r.s)
	case n < 96:
		return r.s.state.Rows.Flush()
	case n < 99:
		return r.load(pub)
	default:
		return nil
	}
}

// current returns the model of all operations so far. It is valid until the next operation.
func (r *runner) current() *model {
	if r.now == nil {
		r.now = r.after(nil)
	}
	for _, op := range r.ops[len(r.now.ops):] {
		r.now.do(op)
	}
	r.now.ops = r.ops
	return r.now
}

func (r *runner) sync() error {
	n := r.certain
	if err := r.s.Sync(); err != nil {
		return err
	}
	r.durable = n
	return nil
}

// applyOne applies an unfinished ad: usually the oldest, and sometimes a slightly newer one.
func (r *runner) applyOne(pub int) error {
	m := r.current()
	var open []int
	for i := range r.chains[pub] {
		if !m.done[pub][i] && len(open) < 8 {
			open = append(open, i)
		}
	}
	if len(open) == 0 {
		return nil
	}
	i := open[0]
	if r.rng.IntN(2) == 0 {
		i = open[r.rng.IntN(len(open))]
	}
	commit, err := r.begin(pub, i)
	if err != nil || commit == nil {
		return err
	}
	return commit()
}

// applySome opens several writers for one publisher, at most one per record, and commits them in random order.
func (r *runner) applySome(pub int) error {
	m := r.current()
	records := make(map[recordKey]bool)
	var commits []func() error
	for i, a := range r.chains[pub] {
		if m.done[pub][i] || records[a.record()] || r.rng.IntN(4) == 0 {
			continue
		}
		records[a.record()] = true
		commit, err := r.begin(pub, i)
		if err != nil {
			return err
		}
		if commit != nil {
			commits = append(commits, commit)
		}
		if len(records) == 4 {
			break
		}
	}
	r.rng.Shuffle(len(commits), func(i, j int) { commits[i], commits[j] = commits[j], commits[i] })
	for _, commit := range commits {
		if err := commit(); err != nil {
			return err
		}
	}
	return nil
}

// begin writes the multihashes of an unfinished ad, and returns a function that commits it. The function is nil if the attempt was
// aborted.
func (r *runner) begin(pub, i int) (commit func() error, err error) {
	m := r.current()
	a := r.chains[pub][i]
	if r.rng.IntN(20) == 0 {
		return func() error { return r.pass(pub, i, Rejected) }, nil
	}
	if a.kind != EffectRemove && r.rng.IntN(3) == 0 && m.removedAbove(a) && a.xp == nil {
		return func() error { return r.pass(pub, i, Superseded) }, nil
	}
	w, err := r.s.Begin(a.Ad)
	if err != nil {
		return nil, err
	}
	if err := r.put(w, a, m.frozen); err != nil || (m.frozen && len(a.mhs) > 0) {
		w.Abort()
		return nil, err
	}
	if r.rng.IntN(8) == 0 {
		w.Abort()
		return nil, nil // simulates an ad that is abandoned before its commit
	}
	e := Effect{Kind: a.kind, Verdict: Applied, Provider: &ProviderUpdate{Addrs: a.addrs, Extended: a.xp}}
	return func() error {
		if r.current().frozen && a.kind == EffectContent {
			return r.refused(w, e)
		}
		return r.do(modelOp{opApply, pub, i, Applied}, func() error { _, err := w.Commit(e); return err })
	}, nil
}

// refused checks that committing content fails while the store is frozen.
func (r *runner) refused(w *AdWriter, e Effect) error {
	_, err := w.Commit(e)
	switch {
	case errors.Is(err, ErrFrozen):
		return nil
	case err == nil:
		return errors.New("content committed while frozen")
	}
	return err
}

func (r *runner) put(w *AdWriter, a *modelAd, frozen bool) error {
	if len(a.mhs) == 0 {
		return nil
	}
	if r.attempts[a] == nil {
		r.attempts[a] = make(map[int]bool)
	}
	for part := range slices.Chunk(a.mhs, 4) {
		var mhs []multihash.Multihash
		for _, i := range part {
			mhs = append(mhs, storetest.MH(uint64(i)))
			if !frozen {
				r.attempts[a][i] = true
			}
		}
		err := w.Put(mhs)
		if frozen && errors.Is(err, ErrFrozen) {
			continue
		}
		if frozen && err == nil {
			return errors.New("put while frozen")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removedAbove reports whether a newer ad of the same publisher has already removed the ad's record.
func (m *model) removedAbove(a *modelAd) bool {
	return slices.ContainsFunc(m.records[a.record()], func(b applied) bool {
		return b.kind == EffectRemove && b.Publisher == a.Publisher && b.Pos > a.Pos
	})
}

func (r *runner) pass(pub, i int, v Verdict) error {
	w, err := r.s.Begin(r.chains[pub][i].Ad)
	if err != nil {
		return err
	}
	return r.do(modelOp{opPass, pub, i, v}, func() error { _, err := w.Commit(Effect{Verdict: v, Reason: "for the test"}); return err })
}

func (r *runner) addPending(pub int) error {
	n := len(r.chains[pub])
	if n == 0 {
		return nil
	}
	var refs []AdRef
	for _, a := range r.chains[pub] {
		refs = append(refs, a.AdRef)
	}
	r.rng.Shuffle(n, func(i, j int) { refs[i], refs[j] = refs[j], refs[i] })
	return r.do(modelOp{opPending, pub, n - 1, 0}, func() error { return r.s.AddPending(publisherID(pub), refs) })
}

func (r *runner) setMark(pub int) error {
	n, mark := len(r.chains[pub]), r.current().mark(pub)
	if n <= mark {
		return nil
	}
	i := mark + r.rng.IntN(min(n-mark, 5))
	return r.do(modelOp{opSetMark, pub, i, 0}, func() error { return r.s.SetMark(publisherID(pub), r.chains[pub][i].AdRef) })
}

// removeProvider removes a random provider. In half of the cases, it also reclaims the provider's records immediately.
func (r *runner) removeProvider() error {
	pub := r.rng.IntN(modelPublishers + 1)
	number, err := r.renumbered(pub)
	if err != nil {
		return err
	}
	r.numberBefore = number
	err = r.do(modelOp{kind: opRemoveProvider, pub: pub}, func() error {
		_, err := r.s.RemoveProvider(providerID(pub))
		return err
	})
	if err != nil || r.rng.IntN(2) == 0 {
		return err
	}
	return records.ReclaimRemoved(context.Background(), r.s.state)
}

// renumbered returns the peer number that a provider received when it was last removed.
func (r *runner) renumbered(pub int) (uint32, error) {
	n, _, err := engine.GetRow(r.s.state.Rows, rows.PeerKey(rows.PrefixRenumbered, providerID(pub)), rows.Decode[rows.Number])
	return uint32(n), err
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
	r.s, r.now = s, nil
	n := 0
	if addrs := s.PublisherAddrs(canary); len(addrs) > 0 {
		n, _ = strconv.Atoi(addrs[0])
	}
	if n < r.durable || n > len(r.ops) {
		return fmt.Errorf("%d operations survived, %d were durable, %d done", n, r.durable, len(r.ops))
	}
	if n < len(r.ops) && r.ops[n].kind == opRemoveProvider {
		// Removing a provider also makes the store forget which of its records were removed earlier. Lookups do not show this until
		// older ads arrive. The removal also changes the provider's peer number, so use that to detect whether the operation survived.
		number, err := r.renumbered(r.ops[n].pub)
		if err != nil {
			return err
		}
		if number != r.numberBefore {
			n++
		}
	} else if n < len(r.ops) && r.ops[n].kind == opLoadRecord {
		// Lookups do not show a record until it has multihashes, so read the record to detect whether the operation survived.
		survived, err := r.hasRecordOf(r.loads[r.ops[n].ad])
		if err != nil {
			return err
		}
		if survived {
			n++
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
	r.cfg.Tuning.MoveRows = 2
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
