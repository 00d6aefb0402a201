package records_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestFindManyRecordsOfOneMultihash adds hundreds of records for one multihash. Results must be exact up to the limit, other multihashes
// must still be found, and removing all the records must produce a miss.
func TestFindManyRecordsOfOneMultihash(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	const n, limit = 600, 450
	cfg := storetest.Config(vfs.NewMem())
	cfg.Tuning.MaxFound = limit
	s := storetest.OpenWith(t, cfg)
	c := storetest.NewChain("pub", "prov")
	everyone := storetest.MH(1 << 40)
	for i := range uint64(n) {
		ctx := string(storetest.MH(i)[2:18])
		storetest.Write(t, s, c.Next(ctx, "m"), storetest.Content, everyone, storetest.MH(i))
		if i%200 == 199 {
			storetest.Must(t, s.TruncateLog(t.Context(), true))
		}
		if i == 0 || i == 1 || i == 99 || i == limit-1 || i == n-1 {
			if got, err := records.On(s.State).Find(everyone); err != nil || len(got) != int(min(i+1, limit)) {
				t.Fatalf("%d found of %d records, %v", len(got), i+1, err)
			}
		}
	}
	for i := uint64(0); i < n; i += 97 {
		if got := storetest.Found(t, s.State, storetest.MH(i)); len(got) != 1 {
			t.Errorf("found %v of what one record has", got)
		}
	}
	for i := range uint64(n) {
		storetest.Write(t, s, c.Next(string(storetest.MH(i)[2:18]), ""), storetest.Removal)
	}
	if got, err := records.On(s.State).Find(everyone); err != nil || len(got) != 0 {
		t.Errorf("%d found after all were removed, %v", len(got), err)
	}
	storetest.Must(t, records.Reclaim(t.Context(), s.State))
	storetest.Must(t, storetest.Sound(s.State))
}

func TestCorruptRowsAreErrors(t *testing.T) {
	n := map[string]func(s *open.Layers) []byte{
		"record": func(*open.Layers) []byte { return rows.IDKey(rows.PrefixRecord, 1) },
		// The provider's peer number is 2, because the publisher has number 1.
		"context":  func(s *open.Layers) []byte { return s.KeySecret.RecordIDKey(2, []byte("a")) },
		"provider": func(*open.Layers) []byte { return rows.PeerKey(rows.PrefixProvider, "prov") },
		"extended": func(*open.Layers) []byte { return rows.ContextKey(rows.PrefixExtended, "prov", nil) },
		"ad":       func(s *open.Layers) []byte { return rows.AdKey(1, s.KeySecret.AdID(storetest.CID(1))) },
	}
	for name, key := range n {
		t.Run(name, func(t *testing.T) {
			s := storetest.Open(t, vfs.NewMem())
			c := storetest.NewChain("pub", "prov")
			ad := c.Next("a", "m")
			ad.CID, c.Head = storetest.CID(1), storetest.CID(1)
			storetest.Write(t, s, ad, storetest.Content.Extending(storetest.Extended("x")), storetest.MH(1))
			bad := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
			_, err := s.Update(func(tx *state.Tx) error { return tx.Set(key(s), bad) })
			storetest.Must(t, err)
			_, find := records.On(s.State).Find(storetest.MH(1))
			_, _, prov := records.On(s.State).Provider("prov")
			_, _, state := s.Chains.AdState(storetest.CID(1))
			again := storetest.TryWrite(s, c.Next("a", ""), storetest.Removal)
			if err := errors.Join(find, prov, state, again); !errors.Is(err, rows.ErrCorrupt) {
				t.Errorf("nothing noticed the corrupt row: %v", err)
			}
		})
	}
	t.Run("progress", func(t *testing.T) {
		fs := vfs.NewMem()
		s := storetest.Open(t, fs)
		storetest.Must(t, s.Rows.Set(rows.PeerKey(rows.PrefixProgress, "pub"), []byte{9}, pebble.NoSync))
		storetest.Must(t, s.Rows.Flush())
		storetest.Must(t, s.Close())
		if _, err := open.Store(storetest.Config(fs)); !errors.Is(err, rows.ErrCorrupt) {
			t.Errorf("open: %v, want ErrCorrupt", err)
		}
	})
}

func TestPutAcceptsAnyCountAndDuplicates(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	const n = 60000 // enough multihashes to fill several batches
	mhs := storetest.MHs(0, n)
	mhs = append(mhs, mhs[:1000]...)
	given := slices.Clone(mhs)
	storetest.Write(t, s, storetest.NewChain("pub", "prov").Next("a", "m"), storetest.Content, mhs...)
	if !slices.EqualFunc(mhs, given, func(a, b multihash.Multihash) bool { return bytes.Equal(a, b) }) {
		t.Error("put changed its caller's slice")
	}
	if st, err := records.On(s.State).Stats(); err != nil || st.Postings != n || st.Bytes <= 0 {
		t.Errorf("stats %+v %v, want %d postings", st, err, n)
	}
	for _, i := range []int{0, 1, n / 2, n - 1} {
		if got := storetest.Found(t, s.State, mhs[i]); got["a"] != "m" {
			t.Errorf("multihash %d: found %v", i, got)
		}
	}
	identity := append([]byte{0, 3}, "abc"...)
	storetest.Write(t, s, storetest.NewChain("pub2", "prov").Next("b", "m2"), storetest.Content, identity)
	if got := storetest.Found(t, s.State, identity); got["b"] != "m2" {
		t.Errorf("identity multihash: found %v", got)
	}
}

// TestFindFollowsABoundedNumberOfRecords checks that a lookup of a very popular multihash returns only the newest records, and that
// older ones appear when those are removed.
func TestFindFollowsABoundedNumberOfRecords(t *testing.T) {
	const maxFound, over = 64, 10
	cfg := storetest.Config(vfs.NewMem())
	cfg.Tuning.MaxFound = maxFound
	s := storetest.OpenWith(t, cfg)
	c := storetest.NewChain("pub", "prov")
	for i := range maxFound + over {
		storetest.Write(t, s, c.Next(fmt.Sprint(i), "m"), storetest.Content, storetest.MH(1))
	}
	values, err := records.On(s.State).Find(storetest.MH(1))
	if err != nil || len(values) != maxFound || string(values[0].ContextID) != fmt.Sprint(over) {
		t.Fatalf("found %d records, %v; want the %d newest", len(values), err, maxFound)
	}
	for i := range over {
		storetest.Write(t, s, c.Next(fmt.Sprint(maxFound+i), ""), storetest.Removal)
	}
	storetest.Must(t, s.Sync())
	values, err = records.On(s.State).Find(storetest.MH(1))
	if err != nil || len(values) != maxFound || string(values[0].ContextID) != "0" {
		t.Fatalf("found %d records after removals, %v", len(values), err)
	}
}

// TestRemovalsNotYetDurableDoNotHideTheRest covers records that were just removed, whose IDs are still in the index. These IDs must
// not count toward the limit of a lookup. If they did, the lookup could miss a multihash that other records still have.
func TestRemovalsNotYetDurableDoNotHideTheRest(t *testing.T) {
	const maxFound, rest = 16, 3
	cfg := storetest.Config(vfs.NewMem())
	cfg.Tuning.MaxFound = maxFound
	s := storetest.OpenWith(t, cfg)
	c := storetest.NewChain("pub", "prov")
	for i := range maxFound + rest {
		storetest.Write(t, s, c.Next(fmt.Sprint(i), "m"), storetest.Content, storetest.MH(1))
	}
	for i := range maxFound {
		storetest.Write(t, s, c.Next(fmt.Sprint(i), ""), storetest.Removal)
	}
	values, err := records.On(s.State).Find(storetest.MH(1))
	if err != nil || len(values) != rest {
		t.Fatalf("found %d records, %v; want %d", len(values), err, rest)
	}
}

// TestFindIsConsistent moves a multihash from record to record, with syncs in between. It always adds the multihash to the next record
// before it removes the previous one, so every concurrent lookup must find it.
func TestFindIsConsistent(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	mhs := []multihash.Multihash{storetest.MH(1), storetest.MH(2)}
	storetest.Write(t, s, c.Next("0", "m"), storetest.Content, mhs...)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				return
			default:
			}
			values, err := records.On(s.State).Find(mhs[0])
			if err != nil || len(values) == 0 || len(values) > 2 {
				t.Errorf("found %v, %v", values, err)
				return
			}
			both, err := records.On(s.State).FindBatch(mhs)
			if err != nil || len(both[0]) == 0 || len(both[1]) == 0 {
				t.Errorf("found %v, %v", both, err)
				return
			}
		}
	}()
	for i := range 200 {
		storetest.Write(t, s, c.Next(fmt.Sprint(i+1), "m"), storetest.Content, mhs...)
		storetest.Write(t, s, c.Next(fmt.Sprint(i), ""), storetest.Removal)
		if i%3 == 0 {
			storetest.Must(t, s.Sync())
		}
		if i%40 == 0 {
			storetest.Must(t, records.Reclaim(t.Context(), s.State))
		}
	}
	close(stop)
	<-done
}

func TestFindBatchAnswersAsFind(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	for i := range uint64(50) {
		storetest.Write(t, s, c.Next(fmt.Sprint(i), "m"), storetest.Content, storetest.MHs(i*5, 10)...)
		if i%7 == 3 {
			storetest.Write(t, s, c.Next(fmt.Sprint(i-1), ""), storetest.Removal)
		}
		if i%20 == 19 {
			storetest.Must(t, s.TruncateLog(t.Context(), true))
		}
	}
	mhs := append(storetest.MHs(0, 300), nil, multihash.Multihash{1}, storetest.MH(3))
	got, err := records.On(s.State).FindBatch(mhs)
	if err != nil || len(got) != len(mhs) {
		t.Fatal(len(got), err)
	}
	hits := 0
	for i, mh := range mhs {
		want, err := records.On(s.State).Find(mh)
		storetest.Must(t, err)
		hits += len(want)
		if fmt.Sprint(got[i]) != fmt.Sprint(want) {
			t.Errorf("multihash %d: %v, want %v", i, got[i], want)
		}
	}
	if hits < 300 {
		t.Errorf("only %d found", hits)
	}
	if _, err := records.On(s.State).FindBatch(make([]multihash.Multihash, records.MaxBatch+1)); err == nil {
		t.Error("a batch that is too large was taken")
	}
}

// TestFindUnderEndlessRemovals checks that a lookup starts over if record IDs become dead (their records are removed) while it runs. The
// engine's tests check that the number of attempts is limited.
func TestFindUnderEndlessRemovals(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	const removals = 3
	tries := 0
	err := records.ReadConsistently(s.State, func(*records.Lookup) error {
		tries++
		if tries > removals {
			return nil
		}
		if _, err := s.Update(func(tx *state.Tx) error { tx.Dead = []uint64{uint64(tries)}; return nil }); err != nil {
			return err
		}
		return s.Syncer.Sync()
	})
	if err != nil || tries != removals+1 {
		t.Errorf("got %d attempts and error %v, want %d and nil", tries, err, removals+1)
	}
}

// TestRecordsInMemoryMatchRows checks that the record cache agrees with the rows after every change, while concurrent lookups
// keep refilling the cache.
func TestRecordsInMemoryMatchRows(t *testing.T) {
	rng := storetest.Rand(t)
	s := storetest.Open(t, vfs.NewMem())
	find := records.On(s.State)
	all := storetest.MHs(0, 8)
	stop := make(chan struct{})
	var reader sync.WaitGroup
	defer reader.Wait()
	defer close(stop)
	reader.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			if _, err := find.Find(all[i%len(all)]); err != nil {
				t.Error(err)
				return
			}
		}
	})
	chains := []*storetest.Chain{storetest.NewChain("pub", "prov"), storetest.NewChain("pub2", "prov"), storetest.NewChain("pub3", "prov3")}
	found := 0
	for step := range 200 {
		c, ctx := chains[rng.IntN(len(chains))], fmt.Sprint(rng.IntN(5))
		switch rng.IntN(12) {
		case 0, 1, 2:
			storetest.Write(t, s, c.Next(ctx, ""), storetest.Removal)
		case 3, 4:
			storetest.Write(t, s, c.Next(ctx, fmt.Sprint("new ", step)), storetest.Metadata)
		case 5:
			_, err := s.Chains.RemoveProvider("prov")
			storetest.Must(t, err)
		case 6:
			storetest.Must(t, records.SweepRemoved(t.Context(), s.State))
		default:
			storetest.Write(t, s, c.Next(ctx, fmt.Sprint("m ", step)), storetest.Content, all[rng.IntN(len(all))], all[rng.IntN(len(all))])
		}
		for i, mh := range all {
			plain, err := records.FindInRows(s.State, mh)
			storetest.Must(t, err)
			got, err := find.Find(mh)
			storetest.Must(t, err)
			found += len(got)
			if diff := cmp.Diff(plain, got, cmpopts.EquateEmpty()); diff != "" {
				t.Fatalf("step %d, multihash %d (-rows +lookup):\n%s", step, i, diff)
			}
		}
	}
	if found == 0 {
		t.Error("nothing was ever found")
	}
}

// TestFindBatchIsConsistent checks that all results of a batch have the same metadata while the record is being updated.
func TestFindBatchIsConsistent(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	mhs := storetest.MHs(0, records.MaxBatch)
	storetest.Write(t, s, c.Next("context", "first"), storetest.Content, mhs...)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range slowtest.Size(8, 50) {
			found, err := records.On(s.State).FindBatch(mhs)
			if err != nil {
				t.Error(err)
				return
			}
			for i := range found {
				if len(found[i]) != 1 || string(found[i][0].Metadata) != string(found[0][0].Metadata) {
					t.Errorf("multihash %d has %v, the first %v", i, found[i], found[0])
					return
				}
			}
		}
	}()
	for i := 0; ; i++ {
		select {
		case <-done:
			return
		default:
			storetest.Write(t, s, c.Next("context", fmt.Sprint(i)), storetest.Content, mhs[0])
		}
	}
}
