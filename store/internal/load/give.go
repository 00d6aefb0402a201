package load

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// readRows is the maximum number of rows that one call to RecordsOf or LedgerOf reads.
const readRows = 1 << 16

// RecordsOf appends one page of records to dst, in order of record ID. The page has about limit records, possibly
// slightly more. The include function selects records. It receives a record's publisher, and the positions of the
// first and the last advertisement that added multihashes to the record.
//
// The page starts at startID. The returned ID is the start of the next page, or 0 if the scan is complete. A page
// may be empty even if the scan is not complete.
func (c Store) RecordsOf(
	dst []exchange.StoredRecord, want func(publisher peer.ID, first, last uint64) bool, from uint64, limit int,
) (_ []exchange.StoredRecord, next uint64, err error) {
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
	dst []exchange.StoredRecord, s *state.State, r engine.Reader, id uint64, rec rows.Record, want func(peer.ID, uint64, uint64) bool,
) ([]exchange.StoredRecord, error) {
	first := len(dst)
	err := records.Generations(r, id, rec, func(gen rows.Generation) error {
		publisher, err := s.Peers.Name(r, gen.Publisher)
		if err != nil || !want(publisher, uint64(gen.First), uint64(gen.Last)) {
			return err
		}
		at := first + slices.IndexFunc(dst[first:], func(st exchange.StoredRecord) bool { return st.Publisher == publisher })
		if at < first {
			provider, err := s.Peers.Name(r, rec.Provider)
			if err != nil {
				return err
			}
			at = len(dst)
			dst = append(dst, exchange.StoredRecord{LoadRecord: exchange.LoadRecord{Publisher: publisher,
				Provider: provider, ContextID: rec.ContextID, Metadata: rec.Metadata}})
		}
		dst[at].IDs = append(dst[at].IDs, gen.ID)
		dst[at].Multihashes += gen.Postings
		return nil
	})
	return dst, err
}

// NextID returns an upper bound of the record IDs that are in use.
func (c Store) NextID() uint64 { return c.s.NextID() }

// PostingsFrom appends one page of postings to dst, in hash order. The page has about limit postings, possibly
// slightly more. The include function selects postings by record ID, among those from minID on. A recent minID lets the scan skip
// most of the index.
//
// The page starts at startHash. The returned Hash is the start of the next page, or zero if the scan is complete. A
// page may be empty even if the scan is not complete. A scan that starts at the zero Hash sees all postings that
// were written before it started. With a limit of 0, the page covers as few hashes as can be read efficiently.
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

// LedgerOf appends one page of up to limit ledger entries (outcomes of advertisements) to dst. The include function
// selects entries by publisher and position. Entries of imported advertisements are always included, because their
// publishers are unknown.
//
// The page starts at startKey. The returned key is the start of the next page, or nil if the scan is complete. A
// page may be empty even if the scan is not complete.
func (c Store) LedgerOf(
	dst []exchange.LedgerRow, want func(publisher peer.ID, pos uint64) bool, from []byte, limit int,
) (_ []exchange.LedgerRow, next []byte, err error) {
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
				dst = append(dst, exchange.LedgerRow{Publisher: publisher, Key: bytes.Clone(k[1:]),
					Verdict: uint8(w.Verdict), Reason: w.Reason, Time: w.Time})
			}
			return err
		})
	})
	return dst, next, err
}
