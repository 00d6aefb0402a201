package keymap

import (
	"errors"
	"log/slog"
	"math/bits"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// model pairs a Map with a Go map that holds its expected contents.
type model struct {
	t     *testing.T
	cfg   Config
	m     *Map
	has   map[uint64][]uint16
	live  []bool
	state string
	waits bool // wait for merges after each change, so that the map's set of runs is deterministic
}

func newModel(t *testing.T, entries uint64, memory int64) *model {
	x := &model{t: t, has: make(map[uint64][]uint16), live: make([]bool, 20)}
	for n := range x.live {
		x.live[n] = true
	}
	x.cfg = Config{
		Dir: t.TempDir(), MemoryBytes: memory, Entries: entries, Logger: slog.New(slog.DiscardHandler),
		State: func() ([]byte, []bool) { return []byte(x.state), x.live },
	}
	x.open()
	t.Cleanup(func() { _ = x.m.Close() })
	return x
}

func (x *model) open() (state []byte) {
	x.t.Helper()
	m, state, err := Open(x.cfg)
	if err != nil {
		x.t.Fatal(err)
	}
	x.m = m
	return state
}

func (x *model) add(node uint16, keys []uint64) {
	x.t.Helper()
	if err := x.m.Add(node, keys); err != nil {
		x.t.Fatal(err)
	}
	x.note(node, keys)
}

func (x *model) note(node uint16, keys []uint64) {
	if x.waits {
		x.m.merges.Wait()
	}
	for _, k := range keys {
		x.has[k] = append(x.has[k], node)
	}
}

// load bulk-loads the keys of a node.
func (x *model) load(node uint16, keys []uint64) {
	x.t.Helper()
	space := x.m.Space()
	var entries []uint64
	slices.Sort(keys)
	rest := keys
	for region := range keyset.Regions {
		var values []uint64
		for len(rest) > 0 && int(rest[0]>>56) == region {
			_, at := space.Split(space.Value(rest[0]))
			values, rest = append(values, at), rest[1:]
		}
		entries = x.m.AppendPart(entries, node, region, keyset.NewPart(values, space.Width()))
	}
	// The order in which pages arrive must not matter.
	rand.Shuffle(len(entries), func(i, j int) { entries[i], entries[j] = entries[j], entries[i] })
	if err := x.m.AddEntries(entries); err != nil {
		x.t.Fatal(err)
	}
	x.note(node, keys)
}

// check verifies that the lookup of a key returns every node that has the key, and that there are few false positives.
func (x *model) check() {
	x.t.Helper()
	var nodes []uint16
	checked := 0
	for k, want := range x.has { // checks a random sample, because map order is random
		if checked++; checked > 5000 {
			break
		}
		var err error
		if nodes, err = x.m.AppendNodes(nodes[:0], k); err != nil {
			x.t.Fatal(err)
		}
		for _, n := range want {
			if x.live[n] && !slices.Contains(nodes, n) {
				x.t.Fatalf("key %x: nodes %v, and %d has it", k, nodes, n)
			}
		}
	}
	wrong := 0
	for range 2000 {
		nodes, _ = x.m.AppendNodes(nodes[:0], rand.Uint64())
		wrong += len(nodes)
	}
	if wrong > 200 {
		x.t.Errorf("of 2000 absent keys %d nodes are named", wrong)
	}
}

// TestMapMatchesModel compares the map with the model while keys are added and loaded, runs are merged, and the map is
// reopened. It runs with enough memory for all blocks, and with too little.
func TestMapMatchesModel(t *testing.T) {
	for name, memory := range map[string]int64{"in memory": 2 << 20, "on disk": 300 << 10, "merge by merge": 300 << 10} {
		t.Run(name, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(1, 2))
			x := newModel(t, 1<<22, memory)
			x.waits = name == "merge by merge"
			random := func(n int) (keys []uint64) {
				for range n {
					keys = append(keys, rng.Uint64())
				}
				return keys
			}
			for round := range slowtest.Size[uint16](4, 8) {
				x.load(round, random(20_000))
				for range 10 {
					x.add(uint16(rng.IntN(20)), random(1000))
				}
				if shared := random(50); round%2 == 0 {
					for n := range uint16(20) {
						x.add(n, shared)
					}
				}
				x.check()
				if round%3 == 2 {
					x.state = string(rune('a' + round))
					if err := x.m.Close(); err != nil {
						t.Fatal(err)
					}
					if got := x.open(); string(got) != x.state {
						t.Fatalf("state %q, want %q", got, x.state)
					}
					x.check()
				}
			}
			x.live[3] = false
			for range 30 {
				x.add(1, random(3000))
			}
			if err := x.m.Save(); err != nil {
				t.Fatal(err)
			}
			x.m.merges.Wait()
			x.check()
			entries, mem, disk := x.m.Stats()
			// Which runs were merged depends on timing, so check only their number. Each run should be larger than all smaller runs
			// together, which makes that number logarithmic in the number of entries.
			if runs := *x.m.runs.Load(); len(runs) > bits.Len64(uint64(entries)/runs[0].n) || x.waits && len(runs) > 6 {
				t.Errorf("%d runs, the smallest of %d entries", len(runs), runs[0].n)
			}
			t.Logf("%d entries, %d bytes of memory, %d on disk", entries, mem, disk)
			if mem > memory*5/4 {
				t.Errorf("%d bytes of memory, more than %d", mem, memory)
			}
		})
	}
}

// TestMapMergesRunsDespiteTinyOnes checks that tiny runs do not prevent larger ones from being merged.
func TestMapMergesRunsDespiteTinyOnes(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	x := newModel(t, 1<<20, 1<<20)
	for _, n := range []int{1, 2000, 2000, 2000, 1, 2000, 30_000, 2000, 3} {
		for range n {
			x.add(1, []uint64{rng.Uint64()})
		}
		if err := x.m.Save(); err != nil {
			t.Fatal(err)
		}
	}
	x.m.merges.Wait()
	x.check()
	if runs := len(*x.m.runs.Load()); runs > 5 {
		t.Errorf("%d runs", runs)
	}
}

// TestMapRecoversLastSaveAfterCrash checks that after a crash, both the entries and the caller's state are those of the last Save.
func TestMapRecoversLastSaveAfterCrash(t *testing.T) {
	x := newModel(t, 1000, 1<<20)
	x.state = "one"
	x.add(1, []uint64{1 << 60, 2 << 60})
	if err := x.m.Save(); err != nil {
		t.Fatal(err)
	}
	x.state = "two"
	if err := x.m.Add(2, []uint64{3 << 60}); err != nil {
		t.Fatal(err)
	}
	_ = x.m.lock.Close() // the kernel releases the lock of a killed process
	if got := x.open(); string(got) != "one" {
		t.Errorf("state %q", got)
	}
	x.check()
	if nodes, err := x.m.AppendNodes(nil, 3<<60); len(nodes) > 0 || err != nil {
		t.Errorf("what was not saved: %v, %v", nodes, err)
	}
}

// TestMapCorruptionCausesNoFalseNegative checks that corruption never causes a false negative. Either the lookup fails, or the map
// starts empty.
func TestMapCorruptionCausesNoFalseNegative(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	keys := make([]uint64, 20_000)
	for n := range keys {
		keys[n] = rng.Uint64()
	}
	for round := range 30 {
		x := newModel(t, 1<<20, 1) // a memory budget of one byte keeps all blocks on disk
		x.load(1, slices.Clone(keys))
		if err := x.m.Close(); err != nil {
			t.Fatal(err)
		}
		files, err := filepath.Glob(filepath.Join(x.cfg.Dir, "keys-*"))
		if err != nil || len(files) != 1 {
			t.Fatal(files, err)
		}
		b, err := os.ReadFile(files[0])
		if err != nil {
			t.Fatal(err)
		}
		if round%3 == 0 {
			b = b[:rng.IntN(len(b))]
		} else {
			b[rng.IntN(len(b))] ^= 1 << rng.IntN(8)
		}
		if err := os.WriteFile(files[0], b, 0o600); err != nil {
			t.Fatal(err)
		}
		if state := x.open(); state == nil { // the damage hit the file's block index, so the map starts empty
			if n, _, _ := x.m.Stats(); n != 0 {
				t.Fatalf("%d entries without a state", n)
			}
			continue
		}
		failed := false
		for _, k := range keys {
			nodes, err := x.m.AppendNodes(nil, k)
			if failed = failed || errors.Is(err, ErrDamaged); !failed && len(nodes) == 0 {
				t.Fatalf("round %d: a key is lacked, without an error", round)
			}
		}
		if !failed {
			t.Fatalf("round %d: nobody noticed", round)
		}
	}
}

// TestMapDirectoryIsExclusive checks that the directory is locked, and that it can be reused after Discard.
func TestMapDirectoryIsExclusive(t *testing.T) {
	x := newModel(t, 10, 1<<20)
	if _, _, err := Open(x.cfg); err == nil {
		t.Fatal("opened twice")
	}
	x.add(1, []uint64{1})
	if err := x.m.Save(); err != nil {
		t.Fatal(err)
	}
	if err := x.m.Discard(); err != nil {
		t.Fatal(err)
	}
	x.open()
	if n, _, _ := x.m.Stats(); n != 0 {
		t.Errorf("%d entries of a map that was discarded", n)
	}
}

func BenchmarkAppendNodes(b *testing.B) {
	const nodes, each = 16, 2_000_000
	for name, memory := range map[string]int64{"memory": 1 << 30, "disk": nodes * each / 8} {
		m, _, err := Open(Config{
			Dir: b.TempDir(), MemoryBytes: memory, Entries: nodes * each, Logger: slog.New(slog.DiscardHandler),
			State: func() ([]byte, []bool) { return nil, slices.Repeat([]bool{true}, nodes) },
		})
		if err != nil {
			b.Fatal(err)
		}
		rng := rand.New(rand.NewPCG(1, 1))
		keys := make([]uint64, each)
		for n := range nodes {
			for i := range keys {
				keys[i] = rng.Uint64()
			}
			if err := m.Add(uint16(n), keys); err != nil {
				b.Fatal(err)
			}
		}
		if err := m.Save(); err != nil {
			b.Fatal(err)
		}
		m.merges.Wait()
		entries, mem, disk := m.Stats()
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			var dst []uint16
			found := 0
			for b.Loop() {
				dst, _ = m.AppendNodes(dst[:0], rng.Uint64())
				found += len(dst)
			}
			b.ReportMetric(float64(disk)/float64(entries), "B/key")
			b.ReportMetric(float64(mem)/float64(entries), "B/key-memory")
			b.ReportMetric(float64(found)/float64(b.N), "wrong/op")
			b.ReportMetric(float64(len(*m.runs.Load())), "runs")
		})
		if err := m.Close(); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkAdd measures the cost of adding keys to a large map, including merges.
func BenchmarkAdd(b *testing.B) {
	m, _, err := Open(Config{
		Dir: b.TempDir(), MemoryBytes: 16 << 20, Entries: 1 << 30, Logger: slog.New(slog.DiscardHandler),
		State: func() ([]byte, []bool) { return nil, []bool{true} },
	})
	if err != nil {
		b.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(1, 1))
	keys := make([]uint64, 1000)
	for b.Loop() {
		for i := range keys {
			keys[i] = rng.Uint64()
		}
		if err := m.Add(0, keys); err != nil {
			b.Fatal(err)
		}
	}
	m.merges.Wait()
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(len(keys)), "ns/key")
	b.ReportMetric(float64(len(*m.runs.Load())), "runs")
	if err := m.Close(); err != nil {
		b.Fatal(err)
	}
}
