package postings

import (
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/store/internal/database"
)

// PebbleVersion is the Pebble format version of the databases that this package and package store write. Do not raise
// the version merely because the Pebble library was upgraded. A binary with an older Pebble cannot open a directory
// with the newer version, so operators could no longer downgrade (see doc/reference/versions.md).
const PebbleVersion = pebble.FormatValueSeparation

// Bounds for the target size of a table written by a flush.
const (
	minTableBytes = 2 << 20
	maxTableBytes = 8 << 20
)

// maxCompactions limits Pebble's concurrent compactions, and thereby the disk space that their output needs.
const maxCompactions = 2

// pebbleOptions tunes Pebble for buckets, which are written only by ingestion, are read by key or in key order, and
// do not compress. Pebble's Bloom filters are disabled because every bucket key occurs in every level.
//
// While lookups are running, level 0 is compacted after three flushes. Waiting for more flushes would slow lookups
// noticeably, because each flush adds a sublevel to read. The size of the base level is chosen to match. One flush
// takes about a sixth of MemoryBytes on disk, and the base level holds two thirds of MemoryBytes, or about four
// flushes.
func (x *Index) pebbleOptions() *pebble.Options {
	opts := &pebble.Options{
		FS:                    x.cfg.FS,
		FormatMajorVersion:    PebbleVersion,
		Merger:                newMerger(x.cfg.Alive),
		Logger:                database.Logger{Log: x.cfg.Logger},
		EventListener:         x.eventListener(),
		CacheSize:             x.cfg.MemoryBytes / 8,
		DisableWAL:            true,    // no log is needed, because all data is ingested as sstables
		MemTableSize:          1 << 20, // the memtable is unused, because all data is ingested as sstables
		L0CompactionThreshold: 6,       // means three sublevels, because Pebble counts each sublevel twice
		L0StopWritesThreshold: 1000,    // ingestion ignores this limit; see waitForCompaction
		LBaseMaxBytes:         max(8<<20, x.cfg.MemoryBytes/3*2),
		MaxManifestFileSize:   database.ManifestBytes,
		// Each open file uses about 16 KiB of memory.
		MaxOpenFiles: int(min(4096, max(128, x.cfg.MemoryBytes>>16))),
		// A missing file is handled like a corrupt one, instead of failing Open.
		DisableConsistencyCheck:    true,
		CompactionConcurrencyRange: func() (int, int) { return x.compactions(), maxCompactions },
	}
	opts.Experimental.L0CompactionConcurrency, opts.Experimental.CompactionDebtConcurrency = deepSublevels/2, math.MaxInt64
	opts.Experimental.ReadSamplingMultiplier = -1
	// Keep the meta row in its own table, so that a corrupt table of buckets cannot prevent the index from opening.
	opts.Experimental.SpanPolicyFunc = func(start []byte) (pebble.SpanPolicy, []byte, error) {
		if len(start) > 0 && start[0] >= prefixBucket {
			return pebble.SpanPolicy{}, nil, nil
		}
		return pebble.SpanPolicy{}, []byte{prefixBucket}, nil
	}
	// Tables are small relative to a flush, so that a compaction rewrites little more than necessary.
	tableBytes := min(max(minTableBytes, x.cfg.MemoryBytes/384), maxTableBytes)
	for i := range opts.TargetFileSizes {
		opts.TargetFileSizes[i] = tableBytes << min(i, 3)
	}
	for i := range opts.Levels {
		l := &opts.Levels[i]
		l.BlockSize = 8 << 10
		l.IndexBlockSize = 256 << 10
		l.FilterPolicy = pebble.NoFilterPolicy
	}
	opts.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	return opts
}

// compactions returns the number of concurrent compactions allowed. Pebble may add one more when level 0 is deep, up to
// maxCompactions. Without lookups, the number is zero. The flushed tables are then merged only when they are compacted
// into pages, which saves one rewrite.
func (x *Index) compactions() int {
	if x.pace.noRecentLookups() {
		return 0
	}
	return min(max(x.pace.availableCPUs()/2, 1), maxCompactions)
}

func (x *Index) eventListener() *pebble.EventListener {
	log := x.cfg.Logger
	// Rate-limit the warnings, because Pebble retries a failed compaction immediately. It does not report when a retry
	// succeeds.
	warnings := &rate.Sometimes{Interval: time.Minute}
	return &pebble.EventListener{
		BackgroundError: func(err error) {
			x.metrics.backgroundErrors.Inc()
			if isDamage(err) {
				x.scheduleSalvage()
			}
			warnings.Do(func() { log.Warn("background work of the postings failed and will be retried", "err", err) })
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) { x.sawDamage(fmt.Errorf("%s: %w", info.Path, info.Details)) },
	}
}

func (x *Index) sawDamage(err error) {
	if x.scheduleSalvage() { // log only once per salvage, instead of for every lookup in a corrupt bucket
		x.cfg.Logger.Error("a postings file is damaged; scanning all files to determine what is lost", "err", err)
	}
}

var discard = slog.New(slog.DiscardHandler)
