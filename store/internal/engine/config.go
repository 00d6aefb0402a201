package engine

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
)

// Config specifies the location of a store and the resources that it may use. Only Dir is required.
type Config struct {
	Dir string
	FS  vfs.FS // nil means the operating system's file system
	// Secret is the key for hashing multihashes, which prevents an attacker from constructing collisions. Open
	// rejects a directory that was created with a different secret.
	Secret []byte
	// MemoryBytes is the memory budget for memtables, caches, flushes, compactions and the log. The default is
	// DefaultMemoryBytes and the minimum is 16 MiB. Per-publisher state is not included in the budget.
	MemoryBytes int64
	// ReserveBytes is the space that must stay free on the file system of Dir. When less is free, Put returns
	// ErrNoSpace and all other operations continue. The default is 4*MemoryBytes + 256 MiB, which is enough for the
	// flushes and compactions that may follow the last accepted Put. A negative value disables the reserve. The reserve
	// is also disabled if the file system does not report its free space.
	ReserveBytes int64
	// SyncEvery is the longest time that a commit waits for the sync that makes it durable. The default is
	// DefaultSyncEvery.
	SyncEvery time.Duration
	// SyncBytes is the number of written bytes that triggers a sync before SyncEvery has elapsed. The default
	// is DefaultSyncBytes.
	SyncBytes int64
	// Processors is the number of CPUs available to the process. The default is GOMAXPROCS or the machine's CPU count,
	// whichever is lower. While lookups are being served, workers that wait for permission to use a CPU (see
	// Store.Turn) are limited to half of the CPUs.
	Processors int
	Logger     *slog.Logger          // nil discards log messages
	Registerer prometheus.Registerer // nil disables metrics
	// PoolMember makes the conversion of an older format leave the store's records without names, until the members of its pool have
	// agreed on them; see package convert. It has no effect once a conversion has started.
	PoolMember bool
	// Unconverted selects UnconvertedFormat. Only convert.OpenImport sets it.
	Unconverted bool

	Tuning // for tests
}

// Tuning contains settings for tests. A zero field selects the default.
type Tuning struct {
	LeaveDamage      bool // disables automatic repair of damage, and maintenance while the store is idle
	LockPatience     time.Duration
	LogBytes         int64 // log size that triggers truncation
	HealMin, HealMax time.Duration
	MaxFound         int    // maximum number of records that a lookup returns
	MaxRegistered    int    // maximum number of providers known only through Register
	MinReclaim       uint64 // minimum number of removed postings that triggers reclaiming their space
	SegmentBytes     uint64 // size at which a segment of a publisher's log is sealed
	StepAds          int    // maximum number of advertisements or entries that one step of a log's upkeep handles
}

// Defaults of Config.
const (
	DefaultMemoryBytes = 256 << 20
	DefaultSyncEvery   = 500 * time.Millisecond
	DefaultSyncBytes   = 4 << 20

	minMemoryBytes = 16 << 20
	minLogBytes    = 16 << 20
)

// WithDefaults returns a copy of c with defaults for the unset fields.
func (c Config) WithDefaults() Config {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	c.MemoryBytes = max(cmp.Or(max(c.MemoryBytes, 0), DefaultMemoryBytes), minMemoryBytes)
	c.ReserveBytes = cmp.Or(c.ReserveBytes, defaultReserve(c.MemoryBytes))
	c.SyncEvery = cmp.Or(max(c.SyncEvery, 0), DefaultSyncEvery)
	c.SyncBytes = cmp.Or(max(c.SyncBytes, 0), DefaultSyncBytes)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.LockPatience = cmp.Or(c.LockPatience, lockPatience)
	c.LogBytes = cmp.Or(c.LogBytes, max(c.MemoryBytes/4, minLogBytes))
	if c.HealMin == 0 {
		c.HealMin, c.HealMax = minRecoveryBackoff, maxRecoveryBackoff
	}
	return c
}
