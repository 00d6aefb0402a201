package store

import (
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/store/internal/engine"
)

// Config says where the store lives and what it may use. Only Dir is required.
type Config struct {
	Dir string
	FS  vfs.FS // nil: the disk
	// Secret keys the hashes of multihashes, so that no outsider can make two of
	// them collide. Open refuses a directory that was made with another secret.
	Secret []byte
	// MemoryBytes is what the store may hold in memory: memtables, caches, and what
	// flushes, compactions and the log need to work. Default DefaultMemoryBytes, at
	// least 16 MiB. What grows with the number of publishers comes on top.
	MemoryBytes int64
	// ReserveBytes must be free on the file system of Dir. Below that, Put refuses
	// with ErrNoSpace and all else goes on. Default: what may still have to be written
	// then, 4 times MemoryBytes and 256 MiB. Negative: no reserve. A file system that
	// does not say how much is free has none either.
	ReserveBytes int64
	// SyncEvery is how long a commit may wait to become durable; default
	// DefaultSyncEvery.
	SyncEvery time.Duration
	// SyncBytes is after how many bytes written a sync comes earlier; default
	// DefaultSyncBytes.
	SyncBytes int64
	// Processors is how many this process may use, if that is not what the runtime
	// says (GOMAXPROCS, or the machine's if less). While there are lookups, the work
	// that takes a Turn uses half of them.
	Processors int
	Logger     *slog.Logger          // nil: discard
	Registerer prometheus.Registerer // nil: no metrics
	// Passed, if not nil, is called with the ads that a publisher's mark passes, in the
	// order of the chain; after a crash with some of them again. It must not block nor
	// call the store.
	Passed func(publisher peer.ID, ad AdRef)

	tuning engine.Tuning // for tests
}

// internal is the configuration as the layers below have it.
func (c Config) internal() engine.Config {
	return engine.Config{Dir: c.Dir, FS: c.FS, Secret: c.Secret, MemoryBytes: c.MemoryBytes, ReserveBytes: c.ReserveBytes, SyncEvery: c.SyncEvery,
		SyncBytes: c.SyncBytes, Processors: c.Processors, Logger: c.Logger, Registerer: c.Registerer, Passed: c.Passed, Tuning: c.tuning}
}
