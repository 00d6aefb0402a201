package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// maxAgedRatio limits the footprint of an aged pool, relative to that of a new pool with the same live content.
const maxAgedRatio = 1.3

// footprint is the space that all stores of a pool use.
type footprint struct {
	entries int64 // including removed ones that still use space
	// content is the size of the index and the rows, without the ledger. The log's size is bounded, and does not depend on history.
	content, ledger, log int64
}

func footprintOf(stores []storeSize) (f footprint) {
	for _, s := range stores {
		f.entries += s.entries + s.garbage
		f.content += s.bytes.Postings + s.bytes.Rows - s.bytes.Ledger
		f.ledger += s.bytes.Ledger
		f.log += s.bytes.Log
	}
	return f
}

// excessOver says how f exceeds the limit that the footprint of a new pool sets. It returns "" if it does not.
func (f footprint) excessOver(fresh footprint) string {
	entries, bytes := float64(f.entries)/float64(fresh.entries), float64(f.content)/float64(fresh.content)
	if max(entries, bytes) <= maxAgedRatio {
		return ""
	}
	return fmt.Sprintf("at most %g times the space of a new pool (it has %.2f times the entries, and %.2f times the bytes)",
		maxAgedRatio, entries, bytes)
}

// measureNewPool gives only the content that is live at the end to a pool of equal machines, and returns its footprint.
func (a *aging) measureNewPool(ctx context.Context) (footprint, error) {
	w, err := a.history.WithoutHistory()
	if err != nil {
		return footprint{}, err
	}
	opts := a.opts
	opts.dir, opts.profile = filepath.Join(opts.dir, "new"), false
	p, err := newQuotaPool(opts)
	if err != nil {
		return footprint{}, err
	}
	p.quotaBytes = a.quotaBytes
	p.started = agingMachines // so that the log tells the machines apart
	publishers, err := rig.StartPublishers(w, 0, nil)
	if err != nil {
		return footprint{}, err
	}
	defer publishers.Stop()
	p.clients = newClients(w, publishers, len(w.Ads))

	ctx, cancel := context.WithTimeout(ctx, opts.timeout)
	defer p.stop(cancel)
	if err := p.form(ctx, agingMachines); err != nil {
		return footprint{}, err
	}
	err = rig.Poll(ctx, opts.timeout, "the first sync", func() (bool, error) {
		var pool sample
		lines, err := p.machines[0].measure(ctx, &pool)
		return err == nil && hasFinishedSync(lines) && unhealthy(ctx, p.machines[0]) == "", errors.Join(err, rig.Sleep(ctx, pollEvery))
	})
	for _, m := range p.machines {
		if err == nil {
			err = m.compact(ctx) // otherwise much of the content would be only in the log
		}
	}
	if err != nil {
		return footprint{}, err
	}
	stores, err := p.measureStores(ctx)
	return footprintOf(stores), err
}

// compact runs signpost store compact, and waits for its end.
func (m *machine) compact(ctx context.Context) error {
	return m.withAdmin(func(client *admin.Client) error {
		if err := client.StartJob(ctx, admin.JobCompact); err != nil {
			return err
		}
		return rig.Poll(ctx, rig.Patience, "a compaction", func() (bool, error) {
			store, err := client.Store(ctx)
			if err != nil || store.Job.Ended.IsZero() {
				return false, err
			}
			if store.Job.Error != "" {
				return false, errors.New(store.Job.Error)
			}
			return true, nil
		})
	})
}
