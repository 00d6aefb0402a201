package indexer

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/ingest/mirror"
)

// diskWatch measures usage and freezes the indexer when it reaches the limit. It
// is the only one that sets or lifts the latch (frozen.go).
type diskWatch struct {
	latch   latch
	log     *slog.Logger
	stat    func(dir string) (*disk.UsageStat, error)
	metrics *diskMetrics

	mu      sync.Mutex // one measurement or decision at a time
	limit   float64    // percent; negative: none
	volumes []*fileSystem
	hold    hold

	last atomic.Pointer[diskReport] // before the first check, its percent is -1
}

// diskReport is what a check has found. It is not changed any more.
type diskReport struct {
	percent float64 // of the fullest
	volumes []fileSystem
	limit   float64
	near    bool
	nearest string        // how full one is that is near, in words
	left    time.Duration // until the limit
	growing bool          // left is foreseen
	trouble error         // usage was not measured, or the freeze not written to disk
}

func newDiskWatch(ix *Indexer) (*diskWatch, error) {
	minFree := uint64(ix.store.MinFree())
	written := []*fileSystem{{dirs: []string{ix.cfg.DataDir}, minFree: minFree}, {dirs: []string{filepath.Join(ix.cfg.DataDir, "store")}, minFree: minFree}}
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
	d := &diskWatch{latch: ix.store, limit: ix.cfg.FreezePercent, log: ix.log, stat: disk.Usage, volumes: volumes, metrics: newDiskMetrics(ix.registry)}
	if d.hold, err = readHold(filepath.Join(ix.cfg.DataDir, holdFile)); err != nil {
		return nil, err
	}
	d.metrics.limit.Set(d.limit)
	d.last.Store(&diskReport{percent: -1, limit: d.limit})
	return d, nil
}

// setLimit holds from the next check on; what is frozen stays so.
func (d *diskWatch) setLimit(percent float64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.limit = percent
	d.metrics.limit.Set(percent)
}

// check measures once, and freezes the node if it is time to.
func (d *diskWatch) check() {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := d.measure()
	if why := d.full(); why != "" {
		if ferr := d.freeze(why); ferr != nil {
			err = errors.Join(err, fmt.Errorf("freeze; will be tried again: %w", ferr))
		}
	}
	d.report(err)
}

// measure measures all volumes. One that cannot be measured keeps its last usage. The caller
// holds mu.
func (d *diskWatch) measure() error {
	now := time.Now()
	var errs []error
	for _, v := range d.volumes {
		if v.quota {
			v.usage.Used = uint64(max(d.latch.DiskUsage(), 0))
			v.usage.Free = v.usage.Total - min(v.usage.Used, v.usage.Total)
		} else {
			u, err := d.stat(v.dirs[0])
			if err != nil {
				errs = append(errs, fmt.Errorf("measure disk usage of %s: %w", v.dirs[0], err))
				continue
			}
			v.usage = *u
		}
		v.known = true
		v.growth.add(now, float64(v.usage.Used))
	}
	return errors.Join(errs...)
}

// report makes known what a check has found. The caller holds mu.
func (d *diskWatch) report(trouble error) {
	r := &diskReport{percent: -1, limit: d.limit, trouble: trouble}
	for _, v := range d.volumes {
		if !v.known {
			continue
		}
		r.percent = max(r.percent, v.percent())
		r.volumes = append(r.volumes, *v)
		if v.near(d.limit, d.last.Load().near) {
			r.near, r.nearest = true, fmt.Sprintf("%.1f %% of %s", v.percent(), map[bool]string{false: "the disk", true: "its --disk-quota"}[v.quota])
		}
		if left, ok := v.growth.until(v.room(d.limit)); ok && d.limit >= 0 && (!r.growing || left < r.left) {
			r.left, r.growing = left, true
		}
	}
	d.last.Store(r)
	d.metrics.show(r)
}

// full says why the node has to freeze; "" if it need not. The caller holds mu.
func (d *diskWatch) full() string {
	for _, v := range d.volumes {
		if why := v.full(d.limit); why != "" {
			return why
		}
	}
	return ""
}

// percent is the last measurement; -1 if there is none.
func (d *diskWatch) percent() float64 { return d.last.Load().percent }
