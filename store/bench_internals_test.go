package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// This file contains every access that the benchmarks make to the internals of a store.

// flushStore flushes the rows and the postings to disk, and truncates the write-ahead log.
func flushStore(ctx context.Context, s *Store) error { return s.state.TruncateLog(ctx, true) }

// compactPostings merges all postings into one level.
func compactPostings(ctx context.Context, s *Store) error { return s.state.Index.Compact(ctx) }

// storeIsBusy reports whether the store has running compactions or obsolete files left to delete.
func storeIsBusy(s *Store) (bool, error) {
	st, err := s.state.Index.Stats(0)
	m := s.state.Rows.Metrics()
	return st.ObsoleteBytes > 0 || m.Compact.NumInProgress > 0 || m.Table.ObsoleteSize > 0, err
}

// compactRows merges all rows into one level.
func compactRows(ctx context.Context, s *Store) error {
	return errors.Join(s.state.Rows.Flush(), s.state.Rows.Compact(ctx, []byte{0}, []byte{0xff}, true))
}

// rowBytes returns the size of the rows on disk, and an estimate of the size for each key prefix.
func rowBytes(s *Store) (sum uint64, byPrefix map[byte]uint64, err error) {
	byPrefix = make(map[byte]uint64)
	it, err := s.state.Rows.NewIter(nil)
	if err != nil {
		return 0, nil, err
	}
	for ok := it.First(); ok && err == nil; {
		p := it.Key()[0]
		byPrefix[p], err = s.state.Rows.EstimateDiskUsage([]byte{p}, []byte{p + 1})
		ok = it.SeekGE([]byte{p + 1})
	}
	if err := errors.Join(err, it.Error(), it.Close()); err != nil {
		return 0, nil, fmt.Errorf("size of rows: %w", err)
	}
	return uint64(s.state.Rows.Metrics().Total().TablesSize), byPrefix, nil
}

// ledgerPrefixes are the key prefixes of the rows that track ads rather than records.
var ledgerPrefixes = rows.LedgerPrefixes
