package engine

import (
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/postings"
)

// PebbleOptions returns the options for the row database, which is tuned for random point reads and writes.
func (s *DB) PebbleOptions() *pebble.Options {
	memory := memoryOf(s.Config.MemoryBytes).rows
	opts := &pebble.Options{
		FS:                 s.Disk,
		FormatMajorVersion: postings.PebbleVersion,
		DisableWAL:         true, // the store has its own log; see log.go
		Logger:             database.Logger{Log: s.Config.Logger},
		EventListener:      s.eventListener(),
		// Pebble charges its memtables to the cache. There can be up to four memtables: one is active, and the others
		// are being flushed.
		CacheSize:                   memory,
		MemTableSize:                uint64(min(max(memory/8, 256<<10), 64<<20)),
		MemTableStopWritesThreshold: 4,
		L0CompactionThreshold:       4,
		L0StopWritesThreshold:       24,
		LBaseMaxBytes:               256 << 20,
		MaxManifestFileSize:         database.ManifestBytes,
		MaxOpenFiles:                openFiles(s.Config.MemoryBytes),
		CompactionConcurrencyRange:  func() (int, int) { return 1, 2 },
	}
	for i := range opts.TargetFileSizes {
		opts.TargetFileSizes[i] = min(int64(4<<20)<<i, 64<<20)
	}
	for i := range opts.Levels {
		l := &opts.Levels[i]
		l.BlockSize = 8 << 10
		l.IndexBlockSize = 64 << 10
		l.FilterPolicy = bloom.FilterPolicy(10)
	}
	// Use zstd for the bottom level, which holds 90% of the data, and Snappy for the others.
	opts.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionBalanced })
	return opts
}

func (s *DB) eventListener() *pebble.EventListener {
	log := s.Config.Logger
	// Rate-limit the warnings, because Pebble retries a failed compaction immediately. It does not report when a retry
	// succeeds.
	warnings := &rate.Sometimes{Interval: time.Minute}
	return &pebble.EventListener{
		BackgroundError: func(err error) {
			s.Metrics.backgroundErrors.Inc()
			warnings.Do(func() { log.Warn("background work of the database failed and will be retried", "err", err) })
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			s.noteDamagedRows(info.Path, info.Details)
		},
		WriteStallBegin: func(info pebble.WriteStallBeginInfo) {
			s.Metrics.stalls.Inc()
			log.Debug("writes are stalled until the database catches up", "reason", info.Reason)
		},
		WriteStallEnd: func() { log.Debug("write stall ended") },
	}
}
