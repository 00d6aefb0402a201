package store

import (
	"encoding/binary"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// openImport opens the store of an import, and its loader.
func openImport(t testing.TB, cfg Config) (*Import, *Loader) {
	t.Helper()
	im, err := OpenImport(cfg)
	storetest.Must(t, err)
	l, err := im.Loader()
	storetest.Must(t, err)
	return im, l
}

func loadRecord(contextID, metadata []byte) LoadRecord {
	return LoadRecord{Publisher: "publisher", Body: facts.Body{Provider: "provider", ContextID: contextID, Metadata: metadata}}
}

// TestLoadCursorMatchesPostingsOnDisk checks that a load's cursor is stored only after the preceding postings are on disk, even if the
// call that sets it has no postings.
func TestLoadCursorMatchesPostingsOnDisk(t *testing.T) {
	im, l := openImport(t, testConfig(vfs.NewMem()))
	defer func() { storetest.Must(t, im.Close()) }()
	ids, err := l.Add([]LoadRecord{loadRecord([]byte("c"), []byte("m"))})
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
// twice.
func TestLoadResumesAfterPowerLoss(t *testing.T) {
	const records = 40
	each := slowtest.Size(150, 1000)
	rng, fs := storetest.Rand(t), vfs.NewCrashableMem()
	for begun, ended := 1, false; !ended; begun++ {
		im, l := openImport(t, testConfig(fs))
		var rs []LoadRecord
		for n := range records {
			rs = append(rs, loadRecord([]byte{byte(n)}, []byte{byte(n)}))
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
		}
		if ended = lose >= records*each; ended {
			storetest.Must(t, l.End())
			t.Logf("begun %d times", begun)
		}
		left := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(3) * 50, RNG: rng})
		storetest.Must(t, im.Close())
		fs = left
	}
	im, l := openImport(t, testConfig(fs))
	if l.Cursor() != nil {
		t.Error("a load that has ended has a cursor")
	}
	storetest.Must(t, im.Close())
	s := openTest(t, fs)
	for i := range uint64(records * each) {
		values, err := s.Find(storetest.MH(i))
		storetest.Must(t, err)
		if len(values) != 1 {
			t.Fatalf("multihash %d is in %v", i, values)
		}
	}
	counts, err := s.Counts()
	storetest.Must(t, err, storetest.Sound(s.state))
	if counts.Postings != uint64(records*each) {
		t.Errorf("%d postings are counted, want %d", counts.Postings, records*each)
	}
}

// TestMeteringCountsEachMultihashOnce checks that a multihash counts once per provider, even if it is in several contexts.
func TestMeteringCountsEachMultihashOnce(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	for _, provider := range []peer.ID{"one", "two"} {
		c := storetest.NewChain("publisher-"+provider, provider)
		for n := range uint64(3) { // the three contexts overlap: they have the multihashes 0 to 99, 50 to 149, and 100 to 199
			write(t, s, c.Next(string(rune('a'+n)), "m"), storetest.Content, storetest.MHs(n*50, 100)...)
		}
	}
	got, all, err := s.Metering(t.Context())
	storetest.Must(t, err)
	if want := (Count{Multihashes: 200, Slots: 300}); all != 200 || len(got) != 2 || got["one"] != want || got["two"] != want {
		t.Errorf("counted %d, %v", all, got)
	}
}
