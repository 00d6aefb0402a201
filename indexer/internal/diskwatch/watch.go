// Package diskwatch monitors an indexer's disk usage, and decides when the indexer is frozen.
//
// The store persists the frozen state, and a [Watch] is the only component that changes this state. The Watch freezes
// the indexer when a volume is full, on an operator's request, or for a maintenance hold. A hold is a durable promise
// to frontends that the indexer stays frozen until a given time. All APIs and health conditions take their description
// of that state from the Watch. A freeze for lack of space ends automatically (resume.go).
//
// statfs on a network file system can block indefinitely and cannot be canceled. Each volume is therefore measured by
// its own goroutine, without holding a lock, so a hung volume delays neither health checks, nor the other volumes, nor
// shutdown.
package diskwatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

// statTimeout is how long a check waits for a file system to report its usage. A healthy one answers within a
// millisecond.
const statTimeout = 2 * time.Second

// Store is the part of the store that a Watch needs. It persists the frozen state.
type Store interface {
	Frozen() bool
	FrozenSince() (at time.Time, why string)
	FreezeFor(at time.Time, why string) error
	Unfreeze() error
}

// Inventory is the part of store.Inventory that a Watch needs.
type Inventory interface {
	Quota() store.Quota
	SetFreezeReason(why string) error
}

// Config configures a Watch.
type Config struct {
	Store         Store
	Inventory     Inventory
	Checkpoints   Checkpoints // may be nil; they must be in DataDir
	DataDir       string
	CacheDirs     []string      // the directories in DataDir that stay within CacheLimit
	MirrorDir     string        // empty unless the indexer writes a mirror to a local directory
	ReserveBytes  uint64        // the space that must stay free on the store's file system
	QuotaBytes    int64         // the limit of the size of DataDir; 0 for none
	FreezePercent float64       // negative if the indexer never freezes automatically
	RestartHold   time.Duration // the length of a hold with RestartReason
	Log           *slog.Logger
	Registerer    prometheus.Registerer

	// Follows reports whether the indexer must keep a share of its space for own content (ownshare.go). It may be nil.
	Follows func() bool
	// Unfreezing is called just before a freeze ends, unless frontends expect that because it was for a maintenance hold. It may be nil.
	Unfreezing func()
}

// Watch measures disk usage, and freezes and unfreezes the indexer. It is safe for concurrent use.
type Watch struct {
	store     Store
	inventory Inventory
	quota     *quotaMeter // nil if there is no quota
	log       *slog.Logger
	stat      func(dir string) (*disk.UsageStat, error)
	metrics   *watchMetrics

	unfreezing func()      // see Config.Unfreezing
	follows    func() bool // see Config.Follows

	mu      wait.Mutex // serializes decisions; never held during a measurement
	limit   float64    // in percent; negative for no limit
	volumes []*volume
	hold    hold
	// limitRaised is set while the indexer is frozen for a quota that only an earlier process had, or for a share that it no longer keeps.
	limitRaised bool
	ampleSince  time.Time // since when the full indexer has had ample room; zero if it has not
	share       shareState
	fullSince   time.Time // when the freeze began that UseShare has ended

	chainsPaused atomic.Bool

	decided atomic.Pointer[decision]
	last    atomic.Pointer[report] // before the first check, its percent is -1
}

// Open finds the volumes to monitor, and reads the maintenance hold that an earlier process stored. Only the quota is
// measured before Run is called.
func Open(cfg Config) (*Watch, error) {
	var checkpoints *pinnedMeter
	if cfg.Checkpoints != nil {
		checkpoints = &pinnedMeter{Checkpoints: cfg.Checkpoints}
	}
	written := []*volume{
		{dirs: []string{cfg.DataDir}, minFree: cfg.ReserveBytes},
		{dirs: []string{filepath.Join(cfg.DataDir, "store")}, minFree: cfg.ReserveBytes},
	}
	volumes, err := groupByDevice(written, deviceOf)
	if err != nil {
		return nil, fmt.Errorf("find file systems: %w", err)
	}
	volumes[len(volumes)-1].checkpoints = checkpoints // they are on the volume of the store
	if cfg.MirrorDir != "" {
		volumes = append(volumes, &volume{dirs: []string{cfg.MirrorDir}, mirror: true, minFree: mirrorMinFree})
	}
	w := &Watch{
		store:     cfg.Store,
		inventory: cfg.Inventory,
		log:       cfg.Log,
		stat:      disk.Usage,
		metrics:   newMetrics(cfg.Registerer),
		limit:     cfg.FreezePercent,
		volumes:   volumes,

		unfreezing: cfg.Unfreezing,
		follows:    cfg.Follows,
	}
	var quota *volume
	if cfg.QuotaBytes > 0 {
		w.quota = newQuotaMeter(cfg)
		quota = &volume{dirs: []string{cfg.DataDir}, quota: true, checkpoints: checkpoints}
		w.volumes = append(w.volumes, quota)
	}
	w.updateShare()
	if quota != nil {
		quota.usage = *w.quota.measure(w.limit, quota.kept)
	}
	w.limitRaised = w.quotaWasRaised(quota)
	w.metrics.limit.Set(w.limit)
	w.last.Store(&report{percent: -1, limit: w.limit})
	path := filepath.Join(cfg.DataDir, holdFile)
	if w.hold, err = readHold(path, cfg.Log); err != nil {
		w.hold = w.assumedHold(path, cfg.RestartHold)
		cfg.Log.Warn("cannot read the end time of the last maintenance freeze; assuming the latest possible one",
			"left", w.hold.remaining(time.Now()).Round(time.Second), "err", err)
	}
	w.recordDecision()
	return w, nil
}

// SetStat replaces the function that measures a file system. It is needed if the store does not use that of the operating system.
func (w *Watch) SetStat(stat func(dir string) (*disk.UsageStat, error)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stat = stat
}

// SetLimit changes the disk usage at which the indexer freezes, starting with the next check.
func (w *Watch) SetLimit(percent float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limit = percent
}

// Run checks the volumes until ctx ends.
func (w *Watch) Run(ctx context.Context) error {
	for {
		w.check()
		if !wait.For(ctx, wait.Aligned(checkInterval)) {
			return nil
		}
	}
}

// check measures all volumes once, and freezes the indexer if one of them is full.
func (w *Watch) check() {
	w.measure()
	w.mu.Lock()
	defer w.unlock()
	w.updateShare()
	err := w.measurementErrors(true)
	if why := w.freezeReason(); why.by != "" {
		if ferr := w.freeze(why); ferr != nil {
			err = errors.Join(err, fmt.Errorf("freeze (will retry): %w", ferr))
		}
	}
	if rerr := w.blameQuota(); rerr != nil {
		err = errors.Join(err, fmt.Errorf("record the reason for the freeze (will retry): %w", rerr))
	}
	w.trackRoom()
	w.updateChainsPaused()
	w.publish(err)
}

// measurement is a request for a volume's usage that has not returned yet.
type measurement struct {
	started time.Time
	done    chan struct{} // closed after the result is stored in the volume
}

// measure updates the usage of all volumes. It waits for each measurement for at most statTimeout, counted from the
// start of that measurement. A hung measurement is not restarted, so it delays only one call of measure. The caller
// must not hold mu.
func (w *Watch) measure() {
	w.mu.Lock()
	var running []*measurement
	for _, v := range w.volumes {
		if v.measuring == nil {
			w.startMeasurement(v)
		}
		running = append(running, v.measuring)
	}
	w.mu.Unlock()
	for _, m := range running {
		select {
		case <-m.done:
		case <-time.After(statTimeout - time.Since(m.started)):
		}
	}
}

// startMeasurement measures v in the background. If that fails, v keeps its last usage. The caller holds mu.
func (w *Watch) startMeasurement(v *volume) {
	m := &measurement{started: time.Now(), done: make(chan struct{})}
	v.measuring = m
	stat := w.stat
	if v.quota {
		limit, kept := w.limit, v.kept
		stat = func(string) (*disk.UsageStat, error) { return w.quota.measure(limit, kept), nil }
	}
	go func() {
		defer close(m.done)
		usage, err := stat(v.dirs[0])
		if crowded := w.finishMeasurement(v, usage, v.checkpoints.measure(), err); crowded {
			v.checkpoints.RevokeForSpace()
		}
	}()
}

// finishMeasurement stores the results of a measurement, and reports whether the checkpoint on v must be deleted.
func (w *Watch) finishMeasurement(v *volume, usage *disk.UsageStat, p pinned, err error) (crowded bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	v.measuring = nil
	v.err = err
	if v.quota {
		v.reserved = uint64(w.quota.reserved)
		v.ledger = uint64(w.quota.store.LedgerBytes())
	}
	if err != nil {
		return false
	}
	v.usage, v.pinned, v.known = *usage, p, true
	v.growth.Add(time.Now(), float64(usage.Used))
	return v.isCrowdedByCheckpoint(w.limit, w.store.Frozen())
}

// measurementErrors returns an error for each volume whose last measurement failed or is overdue. The caller holds mu.
func (w *Watch) measurementErrors(withMirror bool) error {
	var errs []error
	for _, v := range w.volumes {
		err := v.err
		if v.measuring != nil && time.Since(v.measuring.started) >= statTimeout {
			err = fmt.Errorf("the file system has not responded since %s", v.measuring.started.UTC().Format(time.RFC3339))
		}
		if err != nil && (withMirror || !v.mirror) {
			errs = append(errs, fmt.Errorf("measure disk usage of %s: %w", v.dirs[0], err))
		}
	}
	return errors.Join(errs...)
}

// publish publishes the result of a check in w.last and in the metrics. The caller holds mu.
func (w *Watch) publish(trouble error) {
	r := &report{percent: -1, limit: w.limit, trouble: trouble}
	for _, v := range w.volumes {
		if !v.known || v.mirror {
			continue
		}
		r.kept = v.kept
		r.percent = max(r.percent, v.percent())
		r.volumes = append(r.volumes, *v)
		if v.isNearLimit(w.limit, w.last.Load().near) {
			r.near = true
			r.nearestBy, r.nearest = v.describe(w.limit)
		}
		if left, ok := v.growth.Until(v.bytesUntilLimit(w.limit)); ok && w.limit >= 0 && (!r.growing || left < r.left) {
			r.left, r.growing = left, true
		}
	}
	w.last.Store(r)
	w.metrics.show(r)
}

// freezeReason returns the reason why the indexer must freeze, or the zero reason if no volume is full. The caller holds mu.
func (w *Watch) freezeReason() reason {
	for _, v := range w.volumes {
		if why := v.freezeReason(w.limit); why.by != "" {
			return why
		}
	}
	return reason{}
}
