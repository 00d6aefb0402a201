package load

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/postings"
)

// readRows is the maximum number of rows that one call to RecordsOf or LedgerOf reads.
const readRows = 1 << 16

// RecordsOf implements storeapi.Bulk.
func (c Store) RecordsOf(
	dst []storeapi.StoredRecord, want func(publisher peer.ID, first, last uint64) bool, from uint64, limit int,
) (_ []storeapi.StoredRecord, next uint64, err error) {
	next, err = records.ScanPage(c.s, from, readRows, func(r engine.Reader, id uint64, rec rows.Record) (err error) {
		if len(dst) >= limit {
			return engine.ErrStop
		}
		if rec.Held() {
			dst, err = appendStored(dst, c.s, r, id, rec, want)
		}
		return err
	})
	return dst, next, err
}

func appendStored(
	dst []storeapi.StoredRecord, s *state.State, r engine.Reader, id uint64, rec rows.Record, want func(peer.ID, uint64, uint64) bool,
) ([]storeapi.StoredRecord, error) {
	first := len(dst)
	err := records.Generations(r, id, rec, func(gen rows.Generation) error {
		publisher, err := s.Peers.Name(r, gen.Publisher)
		if err != nil || !want(publisher, uint64(gen.First), uint64(gen.Last)) {
			return err
		}
		at := first + slices.IndexFunc(dst[first:], func(st storeapi.StoredRecord) bool { return st.Publisher == publisher })
		if at < first {
			provider, err := s.Peers.Name(r, rec.Provider)
			if err != nil {
				return err
			}
			at = len(dst)
			dst = append(dst, storeapi.StoredRecord{LoadRecord: storeapi.LoadRecord{Publisher: publisher,
				Provider: provider, ContextID: rec.ContextID, Metadata: rec.Metadata}})
		}
		dst[at].IDs = append(dst[at].IDs, gen.ID)
		dst[at].Multihashes += gen.Postings
		return nil
	})
	return dst, err
}

// NextID implements storeapi.Bulk.
func (c Store) NextID() uint64 { return c.s.NextID() }

// PostingsFrom implements storeapi.Bulk.
func (c Store) PostingsFrom(
	ctx context.Context, dst []postings.Posting, from postings.Hash, limit int, minID uint64, want func(id uint64) bool,
) (_ []postings.Posting, next postings.Hash, err error) {
	if err := c.s.Enter(); err != nil {
		return dst, from, err
	}
	defer c.s.Exit()
	if from == (postings.Hash{}) {
		if err := errors.Join(c.s.Index.Flush(ctx), c.s.Disk.Err()); err != nil {
			return dst, from, fmt.Errorf("read postings: %w", err)
		}
	}
	return c.s.Index.AppendRecent(dst, from, limit, minID, want)
}

// LedgerOf implements storeapi.Bulk.
func (c Store) LedgerOf(
	dst []storeapi.LedgerRow, want func(publisher peer.ID, pos uint64) bool, from []byte, limit int,
) (_ []storeapi.LedgerRow, next []byte, err error) {
	err = c.s.ReadSnapshot("read ledger", nil, func(r engine.Reader) error {
		read := 0
		return engine.Scan(r, append([]byte{rows.PrefixLedger}, from...), []byte{rows.PrefixLedger + 1}, func(k, v []byte) error {
			read++
			if read > readRows || len(dst) >= limit {
				next = bytes.Clone(k[1:])
				return engine.ErrStop
			}
			w, err := rows.Decode[rows.Ledger](v)
			if err != nil {
				return err
			}
			publisher, err := c.s.Peers.Name(r, w.Publisher)
			wanted := publisher == rows.Imported || want(publisher, uint64(w.Pos))
			if err == nil && wanted && w.Verdict != rows.Pending && w.Pos > c.s.Known(publisher).Progress.Epoch {
				dst = append(dst, storeapi.LedgerRow{Publisher: publisher, Key: bytes.Clone(k[1:]),
					Verdict: uint8(w.Verdict), Reason: w.Reason, Time: w.Time})
			}
			return err
		})
	})
	return dst, next, err
}
