package store

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// relayedModel holds the expected metadata and multihashes of each record that was written with Store.Relay instead of an ad.
type relayedModel map[recordKey]*relayedRecord

type relayedRecord struct {
	metadata string
	mhs      map[int]bool
}

// TestRelayMatchesMap makes random calls to Relay, repeats some of them, and compares the store with a map. Between the calls, it freezes
// the store, simulates power losses, and applies ads for the same providers and contexts.
func TestRelayMatchesMap(t *testing.T) {
	slowtest.Mark(t)
	rng := storetest.Rand(t)
	fs := vfs.NewCrashableMem()
	s := openTest(t, fs)
	model := make(relayedModel)
	ads := map[peer.ID]*storetest.Chain{"a": storetest.NewChain("a", "a"), "b": storetest.NewChain("b", "b")}
	const mhs = 40
	for step := range 300 {
		key := recordKey{[]peer.ID{"a", "b"}[rng.IntN(2)], string('s' + rune(rng.IntN(3)))}
		md := fmt.Sprint(step)
		switch n := rng.IntN(100); {
		case n < 50:
			var some []int
			for range 1 + rng.IntN(5) {
				some = append(some, rng.IntN(mhs))
			}
			for range 1 + rng.IntN(2) { // sometimes send the request twice, as a client does after a lost response
				model.put(t, s, key, md, some)
			}
		case n < 60:
			model.put(t, s, key, md, nil)
		case n < 75:
			for range 1 + rng.IntN(2) {
				if _, err := s.RemoveRelayed(key.provider, []byte(key.ctx)); err != nil {
					t.Fatal(err)
				}
			}
			delete(model, key)
		case n < 90:
			effect := []storetest.Effect{storetest.Content, storetest.Metadata, storetest.Removal}[rng.IntN(3)]
			if s.Frozen() && effect.Kind == facts.Addition {
				effect = storetest.Removal
			}
			var put []multihash.Multihash
			if effect.Kind == facts.Addition {
				put = storetest.MHs(uint64(rng.IntN(mhs)), 3)
			}
			if s.Frozen() && effect.Kind == facts.Update {
				continue
			}
			write(t, s, ads[key.provider].Next(key.ctx, "ad"), effect, put...)
		case n < 92:
			if _, err := s.RemoveProvider(key.provider); err != nil {
				t.Fatal(err)
			}
			maps.DeleteFunc(model, func(k recordKey, _ *relayedRecord) bool { return k.provider == key.provider })
		case n < 96:
			if s.Frozen() {
				storetest.Must(t, s.Unfreeze())
			} else if err := s.Freeze(time.Now()); err != nil {
				t.Fatal(err)
			}
		default:
			storetest.Must(t, s.Sync())
			fs = fs.CrashClone(vfs.CrashCloneCfg{})
			s = openTest(t, fs)
			model.compare(t, s, mhs)
		}
	}
	model.compare(t, s, mhs)
}

// TestRepeatedRelayCountsOnce checks that repeated requests do not inflate the counts. Clients retry after a lost response, and may
// replay complete chains.
func TestRepeatedRelayCountsOnce(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	relay := func(from uint64) {
		t.Helper()
		if _, err := s.Relay("prov", []byte("ctx"), []byte("m"), storetest.MHs(from, 1000)); err != nil {
			t.Fatal(err)
		}
	}
	want := func(c Counts) {
		t.Helper()
		if got, err := s.Counts(); err != nil || got != c {
			t.Fatalf("counts are %+v %v, want %+v", got, err, c)
		}
	}
	relay(0)
	want(Counts{Postings: 1000, Records: 1})
	for range 3 {
		relay(0)
		relay(1000)
	}
	want(Counts{Postings: 2000, Records: 1})
	if len(s.Publishers()) != 0 {
		t.Errorf("publishers are %v, want none", s.Publishers())
	}
	for range 2 {
		if _, err := s.RemoveRelayed("prov", []byte("ctx")); err != nil {
			t.Fatal(err)
		}
	}
	want(Counts{Garbage: 2000})
	relay(0)
	want(Counts{Postings: 1000, Records: 1, Garbage: 2000})
}

func (m relayedModel) put(t *testing.T, s *Store, key recordKey, metadata string, some []int) {
	t.Helper()
	var mhs []multihash.Multihash
	for _, i := range some {
		mhs = append(mhs, storetest.MH(uint64(i)))
	}
	_, err := s.Relay(key.provider, []byte(key.ctx), []byte(metadata), mhs)
	if s.Frozen() && len(some) > 0 {
		if !errors.Is(err, ErrFrozen) {
			t.Fatalf("relay to a frozen store: %v", err)
		}
		return
	}
	storetest.Must(t, err)
	rec := m[key]
	if rec == nil {
		if len(some) == 0 {
			return
		}
		rec = &relayedRecord{mhs: make(map[int]bool)}
		m[key] = rec
	}
	rec.metadata = metadata
	for _, i := range some {
		rec.mhs[i] = true
	}
}

func (m relayedModel) compare(t *testing.T, s *Store, mhs int) {
	t.Helper()
	for i := range mhs {
		values, err := s.Find(storetest.MH(uint64(i)))
		storetest.Must(t, err)
		got, want := make(map[recordKey]string), make(map[recordKey]string)
		for _, v := range values {
			if v.Relayed {
				got[recordKey{v.Provider, string(v.ContextID)}] = string(v.Metadata)
			}
		}
		for key, rec := range m {
			if rec.mhs[i] {
				want[key] = rec.metadata
			}
		}
		if !maps.Equal(got, want) {
			t.Fatalf("multihash %d: found %v, want %v", i, got, want)
		}
	}
	storetest.Must(t, checkInvariants(s))
	storetest.Must(t, checkMetering(s, mhs+2)) // +2, because an ad also adds the two multihashes after its first
}
