package indexer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/ingest/mirror"
	"github.com/signpost-index/signpost/internal/wait"
)

// statTimeout is how long a check waits for a file system to report its usage. A healthy one answers within a
// millisecond.
const statTimeout = 2 * time.Second

// diskWatch measures disk usage, and freezes the indexer when it reaches the limit. It is the only component that
// changes the frozen state; see frozen.go.
//
// statfs on a network file system can block indefinitely and cannot be canceled. Each volume is therefore measured by
// its own goroutine, without holding mu, so a hung volume delays neither health checks, nor the other volumes, nor
// shutdown.
type diskWatch struct {
	latch   latch
	log     *slog.Logger
	stat    func(dir string) (*disk.UsageStat, error)
	metrics *diskMetrics

	mu      sync.Mutex // serializes decisions; never held during a measurement
	limit   float64    // in percent; negative for no limit
	volumes []*fileSystem
	hold    hold

	last atomic.Pointer[diskReport] // before the first check, its percent is -1
}

// diskReport is the immutable result of one check.
type diskReport struct {
	percent float64 // usage of the fullest volume
	volumes []fileSystem
	limit   float64 // as configured
	near    bool
	nearest string        // the usage and limit of a volume that is near its limit
	left    time.Duration // estimated time until the limit is reached
	growing bool          // left is valid
	trouble error         // a measurement failed, or the freeze could not be stored
}

// effectiveLimit returns the usage, in percent, at which the fullest volume freezes the indexer. It is negative if the
// indexer never freezes automatically.
func (r *diskReport) effectiveLimit() float64 {
	for _, v := range r.volumes {
		if r.limit >= 0 && v.percent() == r.percent {
			percent, _ := v.bounds().Limit(r.limit)
			return percent
		}
	}
	return r.limit
}

// tightest returns the volume with the least room, or nil if none was measured or there is no limit.
func (r *diskReport) tightest() *fileSystem {
	var tightest *fileSystem
	for i := range r.volumes {
		v := &r.volumes[i]
		if r.limit >= 0 && (tightest == nil || v.room(r.limit) < tightest.room(r.limit)) {
			tightest = v
		}
	}
	return tightest
}

// frozenWhy describes the current usage of an indexer that a full volume froze. It returns "" if no volume was
// measured.
func (r *diskReport) frozenWhy() string {
	if len(r.volumes) == 0 {
		return ""
	}
	v := r.tightest()
	if v == nil {
		return "it was full, and has no limit now"
	}
	_, description := v.describe(r.limit)
	if v.room(r.limit) > 0 {
		return "it was full; now " + description
	}
	return description
}

func newDiskWatch(ix *Indexer) (*diskWatch, error) {
	minFree := uint64(ix.store.MinFree())
	written := []*fileSystem{{dirs: []string{ix.cfg.DataDir}, minFree: minFree},
		{dirs: []string{filepath.Join(ix.cfg.DataDir, "store")}, minFree: minFree}}
	if dir := mirror.Dir(ix.cfg.MirrorTo); dir != "" {
		written = append(written, &fileSystem{dirs: []string{dir}, minFree: mirrorMinFree})
	}
	volumes, err := joined(written, deviceOf)
	if err != nil {
		return nil, fmt.Errorf("find file systems: %w", err)
	}
	if q := ix.cfg.DiskQuotaBytes; q > 0 {
		volumes = append(volumes, &fileSystem{dirs: []string{ix.cfg.DataDir}, quota: true, usage: disk.UsageStat{Total: uint64(q)}})
	}
	d := &diskWatch{latch: ix.store, limit: ix.cfg.FreezePercent, log: ix.log, stat: disk.Usage,
		volumes: volumes, metrics: newDiskMetrics(ix.registry)}
	if d.hold, err = readHold(filepath.Join(ix.cfg.DataDir, holdFile), ix.log); err != nil {
		return nil, err
	}
	d.metrics.limit.Set(d.limit)
	d.last.Store(&diskReport{percent: -1, limit: d.limit})
	return d, nil
}

// setLimit changes the limit, starting with the next check. It does not unfreeze the indexer.
func (d *diskWatch) setLimit(percent float64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.limit = percent
}

// run checks the volumes until ctx ends.
func (d *diskWatch) run(ctx context.Context) error {
	for {
		d.check()
		if !wait.For(ctx, diskCheckEvery) {
			return nil
		}
	}
}

// check measures all volumes once, and freezes the indexer if one of them is full.
func (d *diskWatch) check() {
	d.measure()
	d.mu.Lock()
	defer d.mu.Unlock()
	err := d.unmeasured()
	if why := d.full(); why != "" {
		if ferr := d.freeze(why); ferr != nil {
			err = errors.Join(err, fmt.Errorf("freeze (will retry): %w", ferr))
		}
	}
	d.report(err)
}

// measurement is a request for a volume's usage that has not returned yet.
type measurement struct {
	started time.Time
	done    chan struct{} // closed after the result is stored in the volume
}

// measure updates the usage of all volumes. It waits for each until statTimeout after its measurement started, so a
// hung volume delays only the first call. The caller must not hold mu.
func (d *diskWatch) measure() {
	d.mu.Lock()
	var running []*measurement
	for _, v := range d.volumes {
		if v.measuring == nil {
			d.startMeasurement(v)
		}
		running = append(running, v.measuring)
	}
	d.mu.Unlock()
	for _, m := range running {
		select {
		case <-m.done:
		case <-time.After(statTimeout - time.Since(m.started)):
		}
	}
}

// startMeasurement measures v in the background. If that fails, v keeps its last usage. The caller holds mu.
func (d *diskWatch) startMeasurement(v *fileSystem) {
	m := &measurement{started: time.Now(), done: make(chan struct{})}
	v.measuring = m
	stat := d.stat
	if v.quota {
		total := v.usage.Total
		stat = func(string) (*disk.UsageStat, error) {
			used := uint64(max(d.latch.DiskUsage(), 0))
			return &disk.UsageStat{Total: total, Used: used, Free: total - min(used, total)}, nil
		}
	}
	go func() {
		defer close(m.done)
		usage, err := stat(v.dirs[0])
		d.mu.Lock()
		defer d.mu.Unlock()
		v.measuring = nil
		v.err = err
		if err == nil {
			v.usage = *usage
			v.known = true
			v.growth.Add(time.Now(), float64(usage.Used))
		}
	}()
}

// unmeasured returns an error for each volume whose last measurement failed or is overdue. The caller holds mu.
func (d *diskWatch) unmeasured() error {
	var errs []error
	for _, v := range d.volumes {
		err := v.err
		if v.measuring != nil && time.Since(v.measuring.started) >= statTimeout {
			err = fmt.Errorf("the file system has not responded since %s", v.measuring.started.UTC().Format(time.RFC3339))
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("measure disk usage of %s: %w", v.dirs[0], err))
		}
	}
	return errors.Join(errs...)
}

// report publishes the result of a check in d.last and in the metrics. The caller holds mu.
func (d *diskWatch) report(trouble error) {
	r := &diskReport{percent: -1, limit: d.limit, trouble: trouble}
	for _, v := range d.volumes {
		if !v.known {
			continue
		}
		r.percent = max(r.percent, v.percent())
		r.volumes = append(r.volumes, *v)
		if v.near(d.limit, d.last.Load().near) {
			r.near = true
			_, r.nearest = v.describe(d.limit)
		}
		if left, ok := v.growth.Until(v.room(d.limit)); ok && d.limit >= 0 && (!r.growing || left < r.left) {
			r.left, r.growing = left, true
		}
	}
	d.last.Store(r)
	d.metrics.show(r)
}

// full returns the reason why the indexer must freeze, or "" if no volume is full. The caller holds mu.
func (d *diskWatch) full() string {
	for _, v := range d.volumes {
		if why := v.full(d.limit); why != "" {
			return why
		}
	}
	return ""
}

// percent returns the last measured usage, or -1 if there is none.
func (d *diskWatch) percent() float64 { return d.last.Load().percent }
