package copies

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/signpost-index/signpost/store"
)

func openStore(t *testing.T) *store.Store {
	t.Helper()
	s, err := store.Open(store.Config{Dir: t.TempDir(), MemoryBytes: 128 << 20, Secret: []byte("the secret of this test")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestParallelScanEqualsASequentialOne(t *testing.T) {
	source := openStore(t)
	if err := fill(source, 200_000); err != nil {
		t.Fatal(err)
	}
	s := scanner{bulk: source.Bulk, ids: new(idSet)}
	for id := range uint64(190) {
		s.ids.add(id)
	}
	// The first case has several frames in a range, and the last has ranges that end within a prefix.
	for rangeBits, from := range map[int]store.Hash{1: {0x20}, 10: {0xf0, 1, 2}, 18: {0xff, 0x80}} {
		var got, want []byte
		collectIn := func(all *[]byte) func(frame) error {
			return func(f frame) error {
				*all = append(*all, f.Postings...)
				return nil
			}
		}
		err := errors.Join(s.scan(from, collectIn(&want)), s.scanInParallel(from, 3, rangeBits, collectIn(&got)))
		if err != nil || len(want) == 0 || !bytes.Equal(got, want) {
			t.Errorf("%d bits: got %d bytes and the error %v, want the %d of a sequential scan", rangeBits, len(got), err, len(want))
		}
	}

	broken := errors.New("broken connection")
	if err := s.scanInParallel(store.Hash{}, 3, 10, func(frame) error { return broken }); !errors.Is(err, broken) {
		t.Errorf("got %v, want the error of the connection", err)
	}
	if err := s.scanInParallel(store.Hash{}, 3, 10, func(frame) error { return source.Close() }); !errors.Is(err, store.ErrClosed) {
		t.Errorf("got %v, want the error of the store", err)
	}
}

// addSmallRecords adds records that each have one multihash, starting with multihashOf(1).
func addSmallRecords(s *store.Store, count int) error {
	l, err := s.Bulk.Loader("small")
	if err != nil {
		return err
	}
	var records []store.LoadRecord
	for n := range count {
		records = append(records, store.LoadRecord{
			Publisher: benchPublisher, Provider: benchPublisher,
			ContextID: []byte("small " + strconv.Itoa(n)), Metadata: []byte{0x80, 0x12}, Multihashes: 1,
		})
	}
	ids, err := l.Add(records)
	var ps []store.Posting
	for n, id := range ids {
		ps = append(ps, store.Posting{Hash: l.Hash(multihashOf(uint64(n + 1))), ID: id})
	}
	return errors.Join(err, l.Put(ps, nil), l.End())
}

func TestPassesOfACopy(t *testing.T) {
	const records = 4000
	source := openStore(t)
	if err := errors.Join(fill(source, 1), addSmallRecords(source, records)); err != nil {
		t.Fatal(err)
	}
	handler := &Handler{Store: source, Token: "t", Log: slog.New(slog.DiscardHandler)}
	for bytesPerRecord, wantPasses := range map[uint64]int{5: 1, 1: 4} {
		progress := NewProgress("", "", 1)
		var doneBeforePass []float64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			doneBeforePass = append(doneBeforePass, progress.Now().Done)
			handler.ServeHTTP(w, r)
		}))
		target := openStore(t)
		c := &Client{
			Self: benchPublisher, Store: target, HTTP: server.Client(), Token: "t", MemoryBytes: records * bytesPerRecord,
			Save: func(*Copy) error { return nil },
		}
		cp := &Copy{Number: 1, Find: server.URL, Parts: []Part{{Publisher: benchPublisher, Top: benchTop.Ad, Since: benchTop}}}
		err := errors.Join(
			target.TakeOver([]store.Takeover{{Publisher: benchPublisher, From: "source", Time: time.Now(), Mark: benchTop, Height: 1}})[0],
			target.Backfill(benchPublisher),
			target.Bulk.FillByCopy(benchPublisher, benchTop.Ad, true),
			c.Run(t.Context(), cp, progress),
		)
		server.Close()
		if err != nil {
			t.Fatal(err)
		}
		if len(doneBeforePass) != wantPasses || !slices.IsSorted(doneBeforePass) || slices.Max(doneBeforePass) > 0.8 {
			t.Errorf("%d bytes per record: passes started at %v, want %d evenly spaced ones", bytesPerRecord, doneBeforePass, wantPasses)
		}
		for n := range records {
			values, err := target.Find(multihashOf(uint64(n + 1)))
			if err != nil || len(values) != 1 || string(values[0].ContextID) != "small "+strconv.Itoa(n) {
				t.Fatalf("got %v and the error %v, want record %d", values, err, n)
			}
		}
	}
}
