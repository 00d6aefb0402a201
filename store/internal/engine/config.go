package engine

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// Config mirrors store.Config, which documents the fields.
type Config struct {
	Dir          string
	FS           vfs.FS
	Secret       []byte
	MemoryBytes  int64
	ReserveBytes int64
	SyncEvery    time.Duration
	SyncBytes    int64
	Processors   int
	Logger       *slog.Logger
	Registerer   prometheus.Registerer
	Passed       func(publisher peer.ID, ad rows.AdRef)
	Tuning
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
	MoveRows         int    // maximum number of ads by which one transaction advances a publisher's checkpoint
	// SurviveViolations makes a test handle a violated invariant as a release does, instead of panicking.
	SurviveViolations bool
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
