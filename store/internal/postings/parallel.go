package postings

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
)

// This file divides a flush, or the writing of a page file, among several goroutines. Puts wait for both, and together they take more
// CPU time than any lock is held. On one goroutine, they would limit ingest to a few cores.
//
// Each goroutine works on its own range of hashes. The result is still installed by a single ingestion, and only one page file is written
// at a time. Recovery and the peak disk usage are therefore independent of the number of goroutines.

const (
	// taskEntries is the least number of entries for which a goroutine is started. Each task ends with a partly filled table or
	// page, which adds about 0.1% to a page file.
	taskEntries = 1 << 18
	// flushRanges is the number of equal ranges of hashes that a flush distributes. Each consists of complete regions and complete
	// partitions of a memtable, so the goroutines share neither.
	flushRanges = 16
	// decodedPostingBytes is the approximate memory that a task needs for each posting of the group that it is working on.
	decodedPostingBytes = 64
)

// prefixRange is the half-open range [from, to) of 16-bit hash prefixes.
type prefixRange struct{ from, to int }

// allPrefixes is the entire hash space.
var allPrefixes = prefixRange{0, 1 << 16}

// addMemtable writes the postings of the memtable m as buckets. It also adds them to the entry counts and Bloom filters of the new meta
// row.
func (t *tables) addMemtable(m *memtable, next *meta) error {
	workers := min(t.x.pace.availableCPUs(), m.entries/taskEntries, flushRanges)
	if workers <= 1 {
		return t.addPrefixes(m, allPrefixes, next)
	}
	boundary := func(worker int) int { return worker * flushRanges / workers * (allPrefixes.to / flushRanges) }
	parts, errs := make([]*tables, workers), make([]error, workers)
	var running sync.WaitGroup
	for n := range workers {
		part := t.x.newTables()
		parts[n] = part
		running.Go(func() {
			err := part.addPrefixes(m, prefixRange{boundary(n), boundary(n + 1)}, next)
			errs[n] = errors.Join(err, part.closeTable(), part.awaitClosing())
		})
	}
	running.Wait()
	for _, part := range parts {
		t.paths = append(t.paths, part.paths...)
	}
	return errors.Join(errs...)
}

// addRegions writes the live postings of a range of regions, which have about the given number of entries. If lost is not nil, corrupt
// data is recorded there and skipped.
func (w *pagesWriter) addRegions(ctx context.Context, all prefixRange, entries uint64, lost *losses) error {
	prefixes := all.to - all.from
	tasks := int(max(1, min(entries/taskEntries, uint64(prefixes))))
	// The tasks keep their pages in memory. More than two run concurrently only if they fit in an eighth of the budget.
	taskBytes := entries/uint64(tasks)*postingBytes + min(entries/uint64(prefixes), 2*groupEntries)*decodedPostingBytes + pageBytes
	workers := min(w.x.pace.availableCPUs(), tasks, max(2, int(uint64(w.x.cfg.MemoryBytes)/8/taskBytes)))
	if workers <= 1 || lost != nil { // losses must be recorded in order
		return w.encode(ctx, w, all, lost)
	}

	// The workers take the tasks in rotation. A token circulates among them, and permits its holder to append to the file.
	tokens, errs := make([]chan struct{}, workers), make([]error, workers)
	for n := range tokens {
		tokens[n] = make(chan struct{}, 1)
	}
	tokens[0] <- struct{}{}
	boundary := func(task int) int { return all.from + task*prefixes/tasks }
	var failed atomic.Bool
	var running sync.WaitGroup
	for n := range workers {
		running.Go(func() {
			var pages bytes.Buffer
			for task := n; task < tasks; task += workers {
				if !failed.Load() {
					errs[n] = w.encode(ctx, &pages, prefixRange{boundary(task), boundary(task + 1)}, nil)
				}
				<-tokens[n]
				if errs[n] == nil && !failed.Load() {
					_, errs[n] = pages.WriteTo(w)
				}
				if errs[n] != nil {
					failed.Store(true)
				}
				tokens[(n+1)%workers] <- struct{}{}
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}
