package store

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// copyStore loads all content of the given publishers from one store into another.
func copyStore(t *testing.T, from, to *Store, publishers map[peer.ID]bool) {
	t.Helper()
	l, err := to.Bulk.Loader("copy")
	storetest.Must(t, err)
	ids := make(map[uint64]uint64)
	for at, more := uint64(0), true; more; more = at != 0 {
		var rs []StoredRecord
		rs, at, err = from.Bulk.RecordsOf(nil, func(p peer.ID, _, _ uint64) bool { return publishers[p] }, at, 2)
		storetest.Must(t, err)
		for _, r := range rs {
			id, err := l.Add([]LoadRecord{r.LoadRecord})
			storetest.Must(t, err)
			for _, old := range r.IDs {
				ids[old] = id[0]
			}
		}
	}
	for at, more := (postings.Hash{}), true; more; more = at != (postings.Hash{}) {
		var ps []postings.Posting
		ps, at, err = from.Bulk.PostingsFrom(t.Context(), nil, at, 2, 0, func(id uint64) bool { return ids[id] != 0 })
		storetest.Must(t, err)
		for i := range ps {
			ps[i].ID = ids[ps[i].ID]
		}
		storetest.Must(t, l.Put(ps, at[:]))
	}
	storetest.Must(t, l.End())
}

// TestLoadCopiesRequestedPublishers checks that a load copies only the requested publishers, and that repeating it adds no duplicates.
func TestLoadCopiesRequestedPublishers(t *testing.T) {
	from, to := openTest(t, vfs.NewMem()), openTest(t, vfs.NewMem())
	for _, name := range []string{"a", "b"} {
		c := storetest.NewChain(peer.ID("publisher-"+name), "provider")
		for n := range uint64(3) {
			storetest.Write(t, from.state, c.Next(string(rune('x'+n)), name), storetest.Content, storetest.MHs(n*10, 20)...)
		}
	}
	for range 2 {
		copyStore(t, from, to, map[peer.ID]bool{"publisher-b": true})
		counts, err := to.Counts()
		storetest.Must(t, err, storetest.Sound(to.state))
		if counts.Postings != 60 || counts.Records != 3 {
			t.Errorf("loaded %+v, want 3 records with 60 postings", counts)
		}
	}
	for n := range uint64(40) {
		values, err := to.Find(storetest.MH(n))
		storetest.Must(t, err)
		want, err := from.Find(storetest.MH(n))
		storetest.Must(t, err)
		if len(values) != len(want) || slices.ContainsFunc(values, func(v Value) bool { return v.Publisher != "publisher-b" || v.Provider != "provider" }) {
			t.Errorf("multihash %d is in %v, want %v", n, values, want)
		}
	}
}

// TestLoadKeepsLogShort checks that the log stays near its size limit while many records are loaded.
func TestLoadKeepsLogShort(t *testing.T) {
	slowtest.Mark(t)
	cfg := testConfig(vfs.NewMem())
	cfg.Tuning.LogBytes = 64 << 10
	s, err := Open(cfg)
	storetest.Must(t, err)
	defer func() { storetest.Must(t, s.Close()) }()
	l, err := s.Bulk.Loader("test")
	storetest.Must(t, err)
	for n := range uint64(20) {
		rs := make([]LoadRecord, 1000)
		for i := range rs {
			rs[i] = LoadRecord{Publisher: "publisher", Provider: "provider", ContextID: binary.BigEndian.AppendUint64(nil, n*1000+uint64(i)), Metadata: []byte("m")}
		}
		_, err = l.Add(rs)
		storetest.Must(t, err, s.Sync(), s.state.TruncateLog(t.Context(), true))
		t.Log(s.state.Log.Size())
	}
	if size := s.state.Log.Size(); size > 4*cfg.Tuning.LogBytes {
		t.Errorf("log has %d bytes", size)
	}
}

// TestLoadCursorMatchesPostingsOnDisk checks that a load's cursor is stored only after the preceding postings are on disk, even if the
// call that sets it has no postings.
func TestLoadCursorMatchesPostingsOnDisk(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	l, err := s.Bulk.Loader("test")
	storetest.Must(t, err)
	ids, err := l.Add([]LoadRecord{{Publisher: "publisher", Provider: "provider", ContextID: []byte("c"), Metadata: []byte("m")}})
	storetest.Must(t, err, l.Put([]postings.Posting{{Hash: l.Hash(storetest.MH(1)), ID: ids[0]}}, nil), l.Put(nil, []byte("behind")))
	if l.Cursor() != nil {
		t.Error("the cursor is on disk before its posting is")
	}
	storetest.Must(t, l.Flush())
	if string(l.Cursor()) != "behind" {
		t.Errorf("cursor %q after Flush", l.Cursor())
	}
}

// TestLoadResumesAfterPowerLoss interrupts a load with power losses at random points. In the end, nothing may be missing or counted
// twice. A record that its publisher removes during the load must stay removed.
func TestLoadResumesAfterPowerLoss(t *testing.T) {
	const records = 40
	each := slowtest.Size(150, 1000)
	rng, fs := storetest.Rand(t), vfs.NewCrashableMem()
	s, err := Open(testConfig(fs))
	storetest.Must(t, err)
	chain := storetest.NewChain("publisher", "provider")
	storetest.Write(t, s.state, chain.Next("other", "1"), storetest.Content)
	storetest.Must(t, s.AddRevisit("publisher", Revisit{Fill: true, Top: chain.Last}), s.Sync())
	for begun, ended, removed := 1, false, false; !ended; begun++ {
		l, err := s.Bulk.Loader("test")
		storetest.Must(t, err)
		var rs []LoadRecord
		for n := range records {
			rs = append(rs, LoadRecord{Publisher: "publisher", Provider: "provider", ContextID: []byte{byte(n)}, Metadata: []byte{byte(n)}})
		}
		ids, err := l.Add(rs)
		storetest.Must(t, err)
		from := 0
		if c := l.Cursor(); c != nil {
			from = int(binary.BigEndian.Uint32(c))
		}
		lose := from + rng.IntN(records*each/2)
		for n := from; n < min(lose, records*each); n += 100 {
			var ps []postings.Posting
			for i := n; i < n+100; i++ {
				ps = append(ps, postings.Posting{Hash: l.Hash(storetest.MH(uint64(i))), ID: ids[i%records]})
			}
			storetest.Must(t, l.Put(ps, binary.BigEndian.AppendUint32(nil, uint32(n+100))))
			if rng.IntN(50) == 0 {
				storetest.Must(t, l.Flush())
			}
			if n > records*each/2 && !removed {
				storetest.Write(t, s.state, chain.Next("\x03", ""), storetest.Removal)
				storetest.Must(t, s.Sync())
				removed = true
			}
		}
		if ended = lose >= records*each; ended {
			storetest.Must(t, l.End())
			t.Logf("begun %d times", begun)
		}
		left := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(3) * 50, RNG: rng})
		storetest.Must(t, s.Close())
		fs = left
		s, err = Open(testConfig(fs))
		storetest.Must(t, err)
	}
	for i := range uint64(records * each) {
		values, err := s.Find(storetest.MH(i))
		storetest.Must(t, err)
		if want := i%records != 3; len(values) == 1 != want {
			t.Fatalf("multihash %d is in %v", i, values)
		}
	}
	counts, err := s.Counts()
	storetest.Must(t, err, storetest.Sound(s.state))
	if counts.Postings != uint64((records-1)*each) {
		t.Errorf("%d postings are counted, want %d", counts.Postings, (records-1)*each)
	}
	l, err := s.Bulk.Loader("test")
	storetest.Must(t, err)
	if l.Cursor() != nil {
		t.Error("a load that has ended has a cursor")
	}
	storetest.Must(t, s.Close())
}

// TestLoadKeepsRemovedProviderRemoved checks that an interrupted and resumed load does not restore a provider that was removed in
// between. A new load does restore it.
func TestLoadKeepsRemovedProviderRemoved(t *testing.T) {
	fs := vfs.NewMem()
	s := openTest(t, fs)
	bring := func(mhs ...uint64) *Loader {
		t.Helper()
		l, err := s.Bulk.Loader("test")
		storetest.Must(t, err)
		ids, err := l.Add([]LoadRecord{
			{Publisher: "publisher", Provider: "removed", ContextID: []byte("c"), Metadata: []byte("m")},
			{Publisher: "publisher", Provider: "stays", ContextID: []byte("c"), Metadata: []byte("m")},
		})
		storetest.Must(t, err)
		for _, mh := range mhs {
			for _, id := range ids {
				storetest.Must(t, l.Put([]postings.Posting{{Hash: l.Hash(storetest.MH(mh)), ID: id}}, []byte{byte(mh)}))
			}
		}
		return l
	}
	want := func(mh uint64, providers int) {
		t.Helper()
		if values, err := s.Find(storetest.MH(mh)); err != nil || len(values) != providers {
			t.Errorf("multihash %d is in %v, want %d providers; %v", mh, values, providers, err)
		}
	}
	storetest.Must(t, bring(1).Flush())
	want(1, 2)
	_, err := s.RemoveProvider("removed")
	storetest.Must(t, err, s.Close())
	s = openTest(t, fs)
	l := bring(2)
	want(1, 1)
	want(2, 1)
	if removed, err := l.Removed("removed"); err != nil || !removed {
		t.Errorf("the load does not know of it: %v", err)
	}
	storetest.Must(t, l.End(), bring(1, 2).End())
	want(1, 2)
	want(2, 2)
}

// TestMeteringCountsEachMultihashOnce checks that a multihash counts once per provider, even if it is in several contexts.
func TestMeteringCountsEachMultihashOnce(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	for _, provider := range []peer.ID{"one", "two"} {
		c := storetest.NewChain("publisher-"+provider, provider)
		for n := range uint64(3) { // the three contexts overlap: they have the multihashes 0 to 99, 50 to 149, and 100 to 199
			storetest.Write(t, s.state, c.Next(string(rune('a'+n)), "m"), storetest.Content, storetest.MHs(n*50, 100)...)
		}
	}
	got, all, err := s.Bulk.Metering(t.Context())
	storetest.Must(t, err)
	if want := (Count{Multihashes: 200, Slots: 300}); all != 200 || len(got) != 2 || got["one"] != want || got["two"] != want {
		t.Errorf("counted %d, %v", all, got)
	}
}
