package records

import (
	"fmt"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Stats contains size statistics of the store.
type Stats struct {
	engine.Counts
	// Multihashes is the number of distinct multihashes that belong to a record, estimated from a sample of the
	// index. MultihashesError is the relative standard error, or 0 if nothing was sampled. Recent postings that
	// have not been flushed are all assumed to be distinct.
	Multihashes      uint64
	MultihashesError float64

	// Bytes is the total size on disk, and the next three fields are its components. ObsoleteBytes is the
	// portion used by files that have been replaced and are about to be deleted.
	Bytes         int64
	PostingsBytes int64
	RowsBytes     int64
	LogBytes      int64
	ObsoleteBytes int64
	// RecordsBytes and LedgerBytes are portions of RowsBytes, estimated from sstable blocks. They exclude data that has not been
	// flushed. LedgerBytes counts the entries of the logs and their indexes, which grow with the chains' history.
	RecordsBytes, LedgerBytes int64

	// Sublevels is the number of sublevels in level 0 of the index, which measures the compaction backlog.
	Sublevels int
	// RemovedProviders is the number of removed providers whose records have not been deleted yet.
	RemovedProviders int
	// LostShare is the fraction of all multihashes, from 0 to 1, whose postings may have been lost to
	// corruption; see Repair.
	LostShare float64
}

// sampleBuckets is the number of index buckets that Stats samples. It gives an error of about 1% and takes a
// few milliseconds.
const sampleBuckets = 256

// Stats returns size statistics of the store. It reads a few hundred blocks, whereas Counts reads none.
func (c *Store) Stats() (Stats, error) {
	s := c.s
	if err := s.Enter(); err != nil {
		return Stats{}, err
	}
	defer s.Exit()
	st := Stats{Counts: s.CurrentCounts(), RemovedProviders: len(*s.Peers.Removed.Load())}
	sample, err := s.Index.Stats(sampleBuckets)
	if err != nil {
		return Stats{}, fmt.Errorf("sample postings: %w", err)
	}
	m := s.Rows.Metrics()
	st.Multihashes, st.MultihashesError = sample.Hashes+sample.InMemory, sample.Error
	st.Sublevels, st.LostShare = sample.Sublevels, sample.LostShare
	st.PostingsBytes = int64(s.Index.DiskBytes())
	st.RowsBytes = int64(m.DiskSpaceUsage())
	st.LogBytes = s.Log.Size()
	st.Bytes = st.PostingsBytes + st.RowsBytes + st.LogBytes
	st.ObsoleteBytes = int64(sample.ObsoleteBytes + m.Table.ObsoleteSize + m.Table.ZombieSize)
	parts := map[byte]*int64{
		rows.PrefixRecord: &st.RecordsBytes, rows.PrefixContext: &st.RecordsBytes, rows.PrefixGeneration: &st.RecordsBytes,
	}
	for _, prefix := range rows.LedgerPrefixes {
		parts[prefix] = &st.LedgerBytes
	}
	for prefix, bytes := range parts {
		n, err := s.Rows.EstimateDiskUsage([]byte{prefix}, []byte{prefix + 1})
		if err != nil {
			return Stats{}, fmt.Errorf("estimate size of rows: %w", err)
		}
		*bytes += int64(n)
	}
	return st, nil
}
