package engine

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// This file keeps the store within a disk quota. Polling the size would not suffice: ingest can write many megabytes between two
// polls, and flushes and compactions need further space after the last write.
//
//  1. The usage is the size of the tables, plus a reserve in which compactions can rewrite them.
//  2. Each measurement grants writers a budget that fits even after it has been flushed and compacted. The writer that finds the budget
//     exhausted measures again, and the others wait. Far from the limits, the background task always renews the budget first.
//  3. Near a limit, a measurement empties the log. A small store is also compacted before it concludes that the limit is reached.
//     That can take minutes, so only content waits for it. Other writes share the room that the compaction does not need. Newly found
//     advertisements are rejected once half of it is used, so that the rest remains for removals.
//  4. At the limits, the store rejects content, and then newly found advertisements. Other writes, such as removals, are never rejected.
//     The one advertisement that records a fork is accepted until half of the room for those writes is used.

const (
	// logExpansion is the disk space that one logged byte may need: itself, two bytes in a sparse table, and two in that table's copy.
	logExpansion = 5
	// smallStoreBytes is the size up to which a single compaction may rewrite the whole store.
	smallStoreBytes = 512 << 20
	// The usage may pass a limit by 1/overshootDivisor of the quota. Otherwise the budgets would shrink without ever reaching it.
	overshootDivisor = 64
	// The smallest budget is 1/stepDivisor of the quota, within these bounds.
	stepDivisor  = 256
	minStepBytes = 4 << 10
	maxStepBytes = 16 << 20
	// A small store is compacted again only when it has grown by 1/regrowthDivisor, and by minRegrowthBytes.
	regrowthDivisor  = 16
	minRegrowthBytes = 16 << 10
)

// compactionBytes estimates the most space that the running compactions of a store need. In a large store, they rewrite a few
// hundred megabytes of tables, and one of the 256 regions of the index.
func compactionBytes(tables int64) int64 { return min(tables, smallStoreBytes+tables/128) }

// footprint is a measurement of the store, in bytes.
type footprint struct {
	tables    int64
	unflushed int64 // the log, and bulk loads that may still be in memory
}

// reserve exceeds what compactions need, so that a full store has room to log removals.
func (f footprint) reserve() int64 { return compactionBytes(f.tables) * 5 / 4 }

func (f footprint) usage() int64 { return f.tables + f.reserve() }

// budgetFor returns the number of bytes that may be logged if the store may grow by the given room.
func (f footprint) budgetFor(room int64) int64 { return room/logExpansion - f.unflushed }

// spare returns the part of the quota that neither the tables nor their compaction needs.
func (f footprint) spare(limits *QuotaLimits) int64 {
	return limits.Total - f.tables - compactionBytes(f.tables)
}

// budget returns the number of bytes that may be logged before the next measurement.
func (f footprint) budget(limits *QuotaLimits) int64 {
	room := f.spare(limits)
	for _, limit := range []int64{limits.Content, limits.Chains} {
		if f.usage() < limit {
			room = min(room, limit-f.usage()+limits.Total/overshootDivisor)
		}
	}
	return f.budgetFor(room)
}

// quota implements Quota.
type quota struct {
	s      *DB
	limits atomic.Pointer[QuotaLimits] // nil if there is no quota
	last   atomic.Pointer[footprint]
	ledger atomic.Int64 // see LedgerBytes

	written    atomic.Int64 // bytes logged or loaded so far
	writeUntil atomic.Int64 // the value of written at which the budget is exhausted
	loaded     atomic.Int64 // bytes that have bypassed the log since it was last emptied
	noContent  atomic.Bool
	full       atomic.Bool
	wasFull    atomic.Bool // see NoteWasFull
	// compactionDue is true from the measurement that requires a compaction until the end of that compaction. It changes only while
	// measuring is held. The store is not measured in between: emptying the log would wait for the compaction, and the tables may
	// include its copies.
	compactionDue atomic.Bool
	chainsUntil   atomic.Int64 // the value of written at which the store counts as full while compactionDue is true

	// The locks are acquired in this order.
	putting    wait.Mutex // serializes writers of postings, so that only one can overdraw the budget
	compacting wait.Mutex
	measuring  wait.Mutex
	compacted  int64 // the smallest size of the tables since the last compaction; guarded by measuring
}

// SetLimits implements Quota.
func (q *quota) SetLimits(limits QuotaLimits) {
	if q.limits.Swap(&limits) == nil && q.s.Enter() == nil {
		defer q.s.Exit()
		q.AwaitBudget()
	}
}

// Usage implements Quota.
func (q *quota) Usage() (needed, reserved int64) {
	f := q.last.Load()
	if f == nil {
		return 0, 0
	}
	return f.usage() + f.unflushed, f.reserve()
}

// LedgerBytes implements Quota.
func (q *quota) LedgerBytes() int64 { return q.ledger.Load() }

// DataWithin implements Quota.
func (q *quota) DataWithin(usage int64) int64 {
	low, high := int64(0), max(usage, 0)
	for low < high {
		middle := high - (high-low)/2
		if (footprint{tables: middle}).usage() <= usage {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low
}

// Headroom returns the fraction of the limit for content that is unused, from 0 to 1. It is 1 if there is no quota.
func (q *quota) Headroom() float64 {
	limits, f := q.limits.Load(), q.last.Load()
	if limits == nil || f == nil {
		return 1
	}
	return max(1-float64(f.usage())/float64(max(limits.Content, 1)), 0)
}

// Full implements Quota.
func (q *quota) Full() bool {
	return q.full.Load() || q.compactionDue.Load() && q.written.Load() >= q.chainsUntil.Load()
}

// NoteWasFull makes the next measurement assume that Full was true before a restart. It then stays true until there is room for content.
func (q *quota) NoteWasFull() { q.wasFull.Store(true) }

// StepBytes implements Quota.
func (q *quota) StepBytes() int {
	limits := q.limits.Load()
	if limits == nil {
		return maxStepBytes
	}
	return int(min(max(limits.Total/stepDivisor, minStepBytes), maxStepBytes))
}

// Exhausted reports whether a writer must call AwaitBudget.
func (q *quota) Exhausted() bool {
	return q.limits.Load() != nil && q.written.Load() >= q.writeUntil.Load()
}

// AwaitBudget renews the budget if it is exhausted. The caller must have called Enter, and must hold no other lock of the engine.
func (q *quota) AwaitBudget() {
	if !q.Exhausted() {
		return
	}
	// Errors are ignored, because the write reports a failed disk, and the databases report damage.
	q.measuring.Lock()
	if q.Exhausted() {
		_ = q.renew(context.Background())
	}
	awaitsCompaction := q.Exhausted()
	q.measuring.Unlock()
	if awaitsCompaction {
		_ = q.compactIfDue(context.Background())
	}
}

// AdmitContent is like AwaitBudget, and returns ErrFrozen if there is no room for content.
func (q *quota) AdmitContent() error {
	q.AwaitBudget()
	_ = q.compactIfDue(context.Background()) // see AwaitBudget
	if q.noContent.Load() {
		return ErrFrozen
	}
	return nil
}

// PutContent calls put, which must write at most StepBytes of postings, if AdmitContent allows it.
func (q *quota) PutContent(put func() error) error {
	if q.limits.Load() == nil {
		return put()
	}
	q.putting.Lock()
	defer q.putting.Unlock()
	if err := q.AdmitContent(); err != nil {
		return err
	}
	return put()
}

// Refresh measures the store now, if it has a quota, and shrinks it if necessary.
func (q *quota) Refresh(ctx context.Context) error {
	if q.limits.Load() == nil {
		return nil
	}
	q.measuring.Lock()
	err := q.renew(ctx)
	q.measuring.Unlock()
	return errors.Join(err, q.compactIfDue(ctx))
}

// renew measures the store and grants a new budget, even after an error. It does nothing while a compaction is due.
// The caller holds q.measuring.
func (q *quota) renew(ctx context.Context) error {
	if q.compactionDue.Load() {
		return nil
	}
	limits := q.limits.Load()
	f, written, err := q.measureExactly(ctx)
	grown := f.tables-q.compacted >= max(q.compacted/regrowthDivisor, minRegrowthBytes)
	needsCompaction := grown && f.usage()+f.unflushed >= limits.Content && f.tables <= smallStoreBytes
	if !needsCompaction || q.s.Disk.Err() != nil {
		q.publish(f, written)
		return err
	}
	budget := max(f.budgetFor(f.spare(limits)), int64(q.StepBytes()))
	q.chainsUntil.Store(written + budget/2)
	q.writeUntil.Store(written + budget)
	q.compactionDue.Store(true)
	return err
}

// measureExactly is like measure, but first empties the log if the store is near a limit. The results are valid even after an error.
// The caller holds q.measuring.
func (q *quota) measureExactly(ctx context.Context) (f footprint, written int64, err error) {
	f, written = q.measure()
	if q.compacted == 0 || f.tables < q.compacted {
		q.compacted = f.tables
	}
	step := int64(q.StepBytes())
	if f.budget(q.limits.Load()) < step && f.unflushed >= step/2 && q.s.Disk.Err() == nil {
		err = q.s.EmptyLog(ctx)
		f, written = q.measure()
	}
	return f, written, err
}

// compactIfDue runs the compaction that a measurement has required, or waits for it. It grants a new budget, even after an error.
func (q *quota) compactIfDue(ctx context.Context) error {
	if !q.compactionDue.Load() {
		return nil
	}
	q.compacting.Lock()
	defer q.compacting.Unlock()
	if !q.compactionDue.Load() {
		return nil
	}
	err := errors.Join(q.s.Index.Compact(ctx), q.s.Rows.Compact(ctx, []byte{0}, []byte{0xff}, false))
	q.measuring.Lock()
	defer q.measuring.Unlock()
	f, written, measureErr := q.measureExactly(ctx)
	q.compacted = f.tables
	q.publish(f, written)
	q.compactionDue.Store(false)
	return errors.Join(err, measureErr)
}

// publish applies the limits to the results of measure, and grants a new budget. The caller holds q.measuring.
func (q *quota) publish(f footprint, written int64) {
	limits := q.limits.Load()
	before := q.last.Swap(&f)
	switch {
	case f.usage() < limits.Content/2:
		q.ledger.Store(0)
	case before == nil || before.tables != f.tables || q.ledger.Load() == 0:
		q.ledger.Store(q.measureLedger())
	}
	q.noContent.Store(f.usage() >= limits.Content)
	wasFull := q.wasFull.Swap(false) || q.full.Load()
	staysFull := wasFull && q.noContent.Load()
	q.full.Store(f.usage() >= limits.Chains || staysFull)
	q.writeUntil.Store(written + max(f.budget(limits), int64(q.StepBytes())))
}

// measureLedger estimates the value of LedgerBytes. It ignores errors, because the value only explains a full quota.
func (q *quota) measureLedger() (bytes int64) {
	for _, prefix := range rows.LedgerPrefixes {
		size, _ := q.s.Rows.EstimateDiskUsage([]byte{prefix}, []byte{prefix + 1})
		bytes += int64(size)
	}
	return bytes
}

// measure returns the store's footprint, and a value of q.written that the footprint includes.
func (q *quota) measure() (f footprint, written int64) {
	written = q.written.Load()
	_ = q.s.Log.Flush() // Size omits buffered frames; the next write reports an error
	memtables := OffHeapBytes(q.s.Config.MemoryBytes)
	f.unflushed = q.s.Log.Size() + min(q.loaded.Load(), memtables)
	f.tables = q.s.RowsBytes() + q.s.Index.LiveBytes()
	return f, written
}
