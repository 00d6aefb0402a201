package records_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestRecordChangeCostIsIndependentOfSize checks that a metadata update and a removal each log the same number of bytes for a
// record with 100,000 multihashes as for a record with one.
func TestRecordChangeCostIsIndependentOfSize(t *testing.T) {
	slowtest.Mark(t)
	cost := func(n uint64) (update, remove int64) {
		s := storetest.Open(t, vfs.NewMem())
		c := storetest.NewChain("pub", "prov")
		storetest.Write(t, s, c.Next("a", "m1"), storetest.Content, storetest.MHs(0, n)...)
		at := s.Log.Next()
		storetest.Write(t, s, c.Next("a", "m2"), storetest.Metadata)
		update = int64(s.Log.Next() - at)
		if got := storetest.Found(t, s, storetest.MH(n-1)); got["a"] != "m2" {
			t.Errorf("found %v after an update", got)
		}
		at = s.Log.Next()
		storetest.Write(t, s, c.Next("a", ""), storetest.Removal)
		remove = int64(s.Log.Next() - at)
		if got := storetest.Found(t, s, storetest.MH(n-1)); len(got) != 0 {
			t.Errorf("found %v after the removal", got)
		}
		return update, remove
	}
	update1, remove1 := cost(1)
	update, remove := cost(100_000)
	const slack = 16 // allows for longer varints
	if update > update1+slack || remove > remove1+slack {
		t.Errorf("%d and %d bytes logged for an update and a removal, for one multihash %d and %d", update, remove, update1, remove1)
	}
}

// doing describes one ad of a short chain: its publisher, position and effect.
type doing struct {
	pub peer.ID
	pos rows.Position
	e   records.Effect
}

func (d doing) ad() records.Ad {
	ad := records.Ad{Publisher: d.pub, Provider: "prov", ContextID: []byte("ctx"), Metadata: fmt.Appendf(nil, "%s%d", string(d.pub), d.pos)}
	ad.AdRef = rows.AdRef{Ad: storetest.CID(uint64(d.pub[0])<<32 | uint64(d.pos)), Pos: d.pos}
	if d.pos > 1 {
		ad.Prev = storetest.CID(uint64(d.pub[0])<<32 | uint64(d.pos-1))
	}
	return ad
}

// TestPublishersOfOneRecord checks the precedence of ads when two publishers write the same record. Ads of different publishers take
// effect in the order in which they are applied. Ads of one publisher take effect in chain order. The ad at position n adds multihash
// number n, or number n+100 if its publisher is q.
func TestPublishersOfOneRecord(t *testing.T) {
	slowtest.Mark(t)
	p := func(pos rows.Position, e records.Effect) doing { return doing{"p", pos, e} }
	q := func(pos rows.Position, e records.Effect) doing { return doing{"q", pos, e} }
	for _, tc := range []struct {
		name     string
		do       []doing
		found    []uint64
		metadata string
	}{
		{"the later applied has the metadata", []doing{p(1, storetest.Content), q(1, storetest.Content)}, []uint64{1, 101}, "q1"},
		{"and so the other way round", []doing{q(1, storetest.Content), p(1, storetest.Content)}, []uint64{1, 101}, "p1"},
		{"an older ad of the same publisher does not take it back", []doing{p(2, storetest.Content), q(1, storetest.Content), p(1, storetest.Content)}, []uint64{1, 2, 101}, "q1"},
		{"a removal takes what all did before", []doing{p(1, storetest.Content), q(1, storetest.Content), p(2, storetest.Removal)}, nil, ""},
		{"what comes after stays", []doing{p(1, storetest.Removal), q(1, storetest.Content)}, []uint64{101}, "q1"},
		{"what a removal took of another stays removed", []doing{q(2, storetest.Content), p(1, storetest.Removal), q(1, storetest.Content)}, nil, ""},
		{"but not what is newer than that", []doing{q(2, storetest.Content), p(1, storetest.Removal), q(1, storetest.Content), q(3, storetest.Content)}, []uint64{103}, "q3"},
		{"a late removal takes only its publisher's", []doing{p(1, storetest.Content), p(3, storetest.Content), q(1, storetest.Content), p(2, storetest.Removal)}, []uint64{3, 101}, "q1"},
		{"a removal applied again takes nothing newer", []doing{p(1, storetest.Removal), q(1, storetest.Content), p(2, storetest.Content), p(1, storetest.Removal)}, []uint64{2, 101}, "p2"},
		{"content applied again does not win again", []doing{p(1, storetest.Content), q(1, storetest.Content), p(1, storetest.Content)}, []uint64{1, 101}, "q1"},
		{"metadata applied again does not win again", []doing{p(1, storetest.Content), p(2, storetest.Metadata), p(1, storetest.Content)}, []uint64{1}, "p2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := storetest.Open(t, vfs.NewMem())
			for _, d := range tc.do {
				n := uint64(d.pos)
				if d.pub == "q" {
					n += 100
				}
				if d.e.Kind == records.EffectContent {
					storetest.Write(t, s, d.ad(), d.e, storetest.MH(n))
				} else {
					storetest.Write(t, s, d.ad(), d.e)
				}
			}
			got, want := make(map[uint64]string), make(map[uint64]string)
			for n := range uint64(110) {
				if m, ok := storetest.Found(t, s, storetest.MH(n))["ctx"]; ok {
					got[n] = m
				}
			}
			for _, n := range tc.found {
				want[n] = tc.metadata
			}
			if !maps.Equal(got, want) {
				t.Errorf("found %v, want %v", got, want)
			}
			storetest.Must(t, storetest.Sound(s))
		})
	}
}

func TestRemovalByOtherPublisherIsAConflict(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ad := doing{"q", 1, storetest.Content}.ad()
	w, err := apply.Begin(s, ad)
	storetest.Must(t, err)
	storetest.Must(t, w.Put(storetest.MHs(1, 1)))
	storetest.Write(t, s, doing{"p", 1, storetest.Removal}.ad(), storetest.Removal)
	if _, err := w.Commit(storetest.Content); !errors.Is(err, engine.ErrConflict) {
		t.Fatalf("commit: %v, want ErrConflict", err)
	}
	if p := chains.On(s).Progress("q"); p.Mark.Ad.Defined() {
		t.Error("an ad that was not committed moved the mark")
	}
	storetest.Write(t, s, ad, storetest.Content, storetest.MH(1))
	if got := storetest.Found(t, s, storetest.MH(1)); got["ctx"] != "q1" {
		t.Errorf("found %v after beginning again", got)
	}
}

func TestGenerations(t *testing.T) {
	generations := func(s *state.State) (n int) {
		t.Helper()
		err := engine.ScanPrefix(s.Rows, []byte{rows.PrefixRecord}, func(k, v []byte) error {
			id, err := rows.ParseIDKey(rows.PrefixRecord, k)
			if rows.IsForward(v) {
				n++
				return err
			}
			rec, err := rows.DecodeRecord(id, v)
			if rec.Own.ID != 0 {
				n++
			}
			return err
		})
		storetest.Must(t, err)
		return n
	}
	s := storetest.Open(t, vfs.NewMem())
	for pos := rows.Position(1); pos <= 5; pos++ {
		storetest.Write(t, s, doing{"p", pos, storetest.Content}.ad(), storetest.Content, storetest.MH(uint64(pos)))
	}
	if n := generations(s); n != 1 {
		t.Errorf("%d generations of ads in order, want 1", n)
	}
	for _, pos := range []rows.Position{9, 8, 7, 6} {
		storetest.Write(t, s, doing{"p", pos, storetest.Content}.ad(), storetest.Content, storetest.MH(uint64(pos)))
	}
	if n := generations(s); n != 4 {
		t.Errorf("%d generations, want 4: 1–6, 7, 8, 9", n)
	}
	storetest.Write(t, s, doing{"p", 10, storetest.Content}.ad(), storetest.Content, storetest.MH(10))
	if n := generations(s); n != 4 {
		t.Errorf("%d generations, want 4: the last ad joins 9", n)
	}
	storetest.Write(t, s, doing{"p", 12, storetest.Removal}.ad(), storetest.Removal)
	if n := generations(s); n != 0 {
		t.Errorf("%d generations after the removal", n)
	}
	storetest.Write(t, s, doing{"p", 11, storetest.Content}.ad(), storetest.Content, storetest.MH(11))
	if n := generations(s); n != 0 || len(storetest.Found(t, s, storetest.MH(11))) != 0 {
		t.Errorf("%d generations of what was removed before it came", n)
	}
}

func TestRestartedAdReusesItsGeneration(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	ad := doing{"p", 1, storetest.Content}.ad()
	half := func(s *state.State) uint64 {
		t.Helper()
		w, err := apply.Begin(s, ad)
		storetest.Must(t, err)
		defer w.Abort()
		storetest.Must(t, w.Put(storetest.MHs(1, 10)))
		var id uint64 // record ID under which the writer stored the ad's postings
		err = s.Read(func(tx *state.Tx) (err error) { id, _, err = records.JoinGeneration(tx, ad); return err })
		storetest.Must(t, err)
		return id
	}
	id := half(s)
	if again := half(s); again != id {
		t.Errorf("record ID %d when begun again, was %d", again, id)
	}
	storetest.Must(t, s.Sync())
	s = storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	if again := half(s); again != id {
		t.Errorf("record ID %d after power loss, was %d", again, id)
	}
	if got := storetest.Found(t, s, storetest.MH(1)); len(got) != 0 {
		t.Errorf("found %v of a record without metadata", got)
	}
	storetest.Write(t, s, ad, storetest.Content, storetest.MHs(1, 10)...)
	if st, err := records.On(s).Stats(); err != nil || st.Postings != 10 || st.Records != 1 {
		t.Errorf("stats %+v %v, want 10 postings of one record", st, err)
	}
}

func TestRejectedAdLeavesNothing(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Write(t, s, doing{"p", 1, storetest.Content}.ad(), storetest.Content, storetest.MH(1))
	w, err := apply.Begin(s, doing{"p", 3, storetest.Content}.ad())
	storetest.Must(t, err)
	storetest.Must(t, w.Put(storetest.MHs(3, 1)))
	if _, err := w.Commit(records.Effect{Verdict: rows.Rejected, Reason: "second chunk malformed"}); err != nil {
		t.Fatal(err)
	}
	if got := storetest.Found(t, s, storetest.MH(3)); len(got) != 0 {
		t.Errorf("found %v of a rejected ad", got)
	}
}

// TestRemovalsAreForgottenAfterCheckpointPasses applies many removal ads while an older ad is still missing. The store must keep the rows
// of the removed records until the checkpoint has passed those ads. A reclaim pass must then delete the rows.
func TestRemovalsAreForgottenAfterCheckpointPasses(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	count := func() (n int) {
		t.Helper()
		for _, prefix := range []byte{rows.PrefixDead, rows.PrefixRecord, rows.PrefixContext, rows.PrefixExtended} {
			storetest.Must(t, engine.ScanPrefix(s.Rows, []byte{prefix}, func(_, _ []byte) error { n++; return nil }))
		}
		return n
	}
	const n = 300
	ad := func(pos rows.Position) records.Ad {
		d := doing{"p", pos, storetest.Removal}.ad()
		d.ContextID = fmt.Appendf(nil, "ctx-%d", pos)
		return d
	}
	for pos := rows.Position(2); pos <= n; pos++ {
		storetest.Write(t, s, ad(pos), storetest.Removal)
	}
	for range 2 { // count before and after a reclaim pass, which must keep the removals while ad 1 is missing
		if got := count(); got != 3*(n-1) {
			t.Errorf("%d rows, want three for each record", got)
		}
		storetest.Must(t, records.Reclaim(t.Context(), s), storetest.Sound(s))
	}
	first := doing{"p", 1, storetest.Content}.ad()
	first.ContextID = ad(7).ContextID
	storetest.Write(t, s, first, storetest.Content, storetest.MH(1))
	if got := storetest.Found(t, s, storetest.MH(1)); len(got) != 0 {
		t.Errorf("found %v, which a newer ad had removed", got)
	}
	for pos := rows.Position(n + 1); pos < n+10; pos++ {
		storetest.Write(t, s, ad(pos), storetest.Removal)
	}
	storetest.Must(t, records.Reclaim(t.Context(), s))
	if got := count(); got != 0 {
		t.Errorf("%d rows left", got)
	}
	storetest.Must(t, storetest.Sound(s))
}

// TestRemovalsOfEarlierReleasesAreForgottenToo covers the layout of earlier releases, which stored a tombstone row for each removed record,
// in chain order. A reclaim pass must delete those rows too.
func TestRemovalsOfEarlierReleasesAreForgottenToo(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	removal := func(pos rows.Position) records.Ad {
		ad := doing{"p", pos, storetest.Removal}.ad()
		ad.ContextID = fmt.Appendf(nil, "ctx-%d", pos)
		return ad
	}
	for pos := rows.Position(2); pos <= 30; pos++ {
		storetest.Write(t, s, removal(pos), storetest.Removal)
	}
	_, err := s.Update(func(tx *state.Tx) error {
		err := tx.DeletePrefix([]byte{rows.PrefixDead})
		for pos := rows.Position(2); pos <= 30; pos++ {
			ad := removal(pos)
			key := rows.AppendPart(rows.AppendPart(rows.PeerPosKey(rows.PrefixTombstone, ad.Publisher, pos), ad.Provider), ad.ContextID)
			err = errors.Join(err, tx.Set(key, nil))
		}
		return err
	})
	storetest.Must(t, err, records.Reclaim(t.Context(), s), storetest.Sound(s))
	storetest.Write(t, s, removal(1), storetest.Removal)
	storetest.Must(t, records.Reclaim(t.Context(), s), storetest.Sound(s))
	for _, prefix := range []byte{rows.PrefixTombstone, rows.PrefixDead, rows.PrefixRecord, rows.PrefixContext} {
		if some, err := engine.HasPrefix(s.Rows, []byte{prefix}); some || err != nil {
			t.Errorf("rows under %q are left, %v", prefix, err)
		}
	}
}

// TestSmallAdsTakeFewBytes measures a chain of ads with ten multihashes and 32-byte context IDs. A record may use at most 120 bytes in
// addition to its context ID and metadata, and a ledger entry at most 48 bytes.
func TestSmallAdsTakeFewBytes(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	s := storetest.Open(t, vfs.NewMem())
	const ads, each = 3000, 10
	c := storetest.NewChain("12D3KooWpublisherpublisherpublisher38b", "12D3KooWproviderproviderproviderpro38b")
	for i := range uint64(ads) {
		ad := c.Next(string(storetest.MH(i)[2:]), "\x80\x12")
		ad.Pos = rows.Position(i+1) << 32
		storetest.Write(t, s, ad, storetest.Updating(storetest.Content, records.ProviderUpdate{Addrs: []string{"/ip4/203.0.113.7/tcp/24001"}}), storetest.MHs(i*each, each)...)
	}
	storetest.Must(t, records.On(s).Compact(t.Context()))
	size := func(prefixes string) float64 {
		t.Helper()
		sum := uint64(0)
		for _, p := range []byte(prefixes) {
			n, err := s.Rows.EstimateDiskUsage([]byte{p}, []byte{p + 1})
			storetest.Must(t, err)
			sum += n
		}
		return float64(sum) / ads
	}
	record := size(string([]byte{rows.PrefixContext, rows.PrefixRecord, rows.PrefixGeneration, rows.PrefixExtended, rows.PrefixDead, rows.PrefixCursor})) - 32 - 2
	ledger := size(string([]byte{rows.PrefixLedger, rows.PrefixAbove, rows.PrefixPending}))
	all := float64(s.Rows.Metrics().DiskSpaceUsage())/ads - 32 - 2
	t.Logf("bytes beside context ID and metadata: record %.1f, ledger entry %.1f, all rows of an ad %.1f", record, ledger, all)
	if record > 120 || ledger > 48 {
		t.Errorf("record takes %.1f bytes, want at most 120; ledger entry %.1f, want at most 48", record, ledger)
	}
	if st, err := records.On(s).Stats(); err != nil || st.RecordsBytes <= 0 || st.LedgerBytes <= 0 {
		t.Errorf("stats %+v %v", st, err)
	}
	for _, i := range []uint64{0, ads / 2, ads - 1} {
		values, err := records.On(s).Find(storetest.MH(i * each))
		if err != nil || len(values) != 1 || !bytes.Equal(values[0].ContextID, storetest.MH(i)[2:]) {
			t.Errorf("ad %d: found %v %v", i, values, err)
		}
	}
}
