package diskwatch

import (
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

// This file divides the quota of the data directory. The store gets what the other files leave, and enforces that limit itself. The
// caches get a share of what the store does not need yet, so they never cause a freeze.

const (
	// Each cache may use 1/cacheDivisor of the space that is left until the freeze, and at least 1/minCacheDivisor of the quota. The
	// share is small enough that the store can fill up faster than the caches shrink.
	cacheDivisor    = 16
	minCacheDivisor = 256
	// overheadBytes covers the store's directories and small files, which it does not count.
	overheadBytes = 96 << 10
	// walkPauseFactor is the pause between two walks of the data directory, as a multiple of the duration of a walk. The files outside the
	// store and the caches grow slowly, so even a small directory is not walked at every check.
	walkPauseFactor = 100
	minWalkPause    = 5 * time.Second
	maxWalkPause    = time.Minute
)

// cacheBytes returns the size limit of each cache, given the quota and the bytes that are left until the freeze.
func cacheBytes(quota, room float64) int64 {
	return int64(max(min(room, quota)/cacheDivisor, quota/minCacheDivisor))
}

// quotaMeter measures the usage of the quota. Only one measurement runs at a time.
type quotaMeter struct {
	store    store.Quota
	bytes    int64
	dataDir  string
	excluded []string // directories that the walk leaves out
	caches   int64    // number of caches

	otherBytes int64 // size of the files outside the excluded directories
	nextWalk   time.Time
	reserved   int64 // the part of the usage that is reserved for compactions
}

func newQuotaMeter(cfg Config) *quotaMeter {
	m := &quotaMeter{
		store:    cfg.Inventory.Quota(),
		bytes:    cfg.QuotaBytes,
		dataDir:  cfg.DataDir,
		excluded: append([]string{filepath.Join(cfg.DataDir, "store"), cfg.MirrorDir}, cfg.CacheDirs...),
		caches:   int64(len(cfg.CacheDirs)),
	}
	if cfg.Checkpoints != nil {
		m.excluded = append(m.excluded, cfg.Checkpoints.Dir())
	}
	return m
}

// measure returns the usage without the caches, and updates the store's limits. The indexer freezes at limit minus kept, in percent.
func (m *quotaMeter) measure(limit, kept float64) *disk.UsageStat {
	if start := time.Now(); !start.Before(m.nextWalk) {
		m.otherBytes = overheadBytes + directoryBytes(m.dataDir, m.excluded)
		m.nextWalk = start.Add(min(max(walkPauseFactor*time.Since(start), minWalkPause), maxWalkPause))
	}
	m.store.SetLimits(m.storeLimits(limit, kept))
	needed, reserved := m.store.Usage()
	m.reserved = reserved
	used := needed + m.otherBytes
	return &disk.UsageStat{Total: uint64(m.bytes), Used: uint64(used), Free: uint64(max(m.bytes-used, 0))}
}

func (m *quotaMeter) storeLimits(limit, kept float64) store.QuotaLimits {
	const unlimited = math.MaxInt64 / 4
	if limit < 0 || m.bytes > unlimited {
		return store.QuotaLimits{Content: unlimited, Chains: unlimited, Total: unlimited}
	}
	needed, _ := m.store.Usage()
	total := m.bytes - m.otherBytes
	content := int64(math.Ceil(float64(m.bytes)*(limit-kept)/100)) - m.otherBytes
	caches := m.caches * cacheBytes(float64(m.bytes), float64(content-needed))
	chains := (content + total) / 2
	if kept > 0 {
		chains = content + int64(float64(m.bytes)*chainsPercent/100)
	}
	return store.QuotaLimits{Content: content, Chains: chains, Total: total - caches}
}

// directoryBytes returns the disk space of a directory without the excluded subdirectories. It ignores what it cannot read, such as
// lost+found. It also ignores files with several links, which a checkpoint shares with the store.
func directoryBytes(dir string, excluded []string) (bytes int64) {
	var skipped []fs.FileInfo
	for _, path := range excluded {
		if info, err := os.Stat(path); err == nil {
			skipped = append(skipped, info)
		}
	}
	_ = fs.WalkDir(os.DirFS(dir), ".", func(_ string, entry fs.DirEntry, walkErr error) error {
		if walkErr != nil {
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return nil
		}
		if info.IsDir() && slices.ContainsFunc(skipped, func(s fs.FileInfo) bool { return os.SameFile(s, info) }) {
			return fs.SkipDir
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && (info.IsDir() || stat.Nlink == 1) {
			bytes += max(info.Size(), stat.Blocks*512)
		}
		return nil
	})
	return bytes
}

// CacheLimit returns the share of the quota that each of Config.CacheDirs may use now, in bytes.
func (w *Watch) CacheLimit() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range w.volumes {
		if v.quota {
			return cacheBytes(v.size(), v.bytesUntilLimit(w.limit))
		}
	}
	return math.MaxInt64
}

// quotaWasRaised reports whether an earlier process froze at a quota that no longer applies. v is the current quota, or nil.
func (w *Watch) quotaWasRaised(v *volume) bool {
	stored := w.storedReason()
	if stored.by != admin.FrozenByQuota {
		return false
	}
	if v == nil {
		return true
	}
	return v.bytesUntilLimit(w.limit) > 0 && stored.quota != quotaSizeOf(v.usage.Total)
}
