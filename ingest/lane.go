package ingest

import (
	"context"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/store"
)

// lane is one of the goroutines that apply a publisher's ads. Each lane applies its ads sequentially, and must hold a
// CPU slot (Ingester.cpuSlots) for CPU-bound work. If an ad's entries are already in memory, the lane keeps its slot
// until the commit.
type lane struct {
	*session
	express bool         // the lane uses Ingester.express
	walking bool         // the lane verifies ads for a walk, and uses Ingester.walking
	file    *mirrorFiles // mirror files of the current ad; may be nil
	entries []byte       // first entries block of the current ad; nil if not fetched yet
	cpuSlot *slot        // nil unless a CPU slot is held
	paced   store.Turn   // acquired with cpuSlot; pauses the lane so that lookups get the CPU first
}

const (
	// cpuTimeSlice is how long a goroutine may keep a CPU slot while others wait. It covers several small ads, because
	// handing over the slot costs more than applying a small ad.
	cpuTimeSlice = time.Millisecond
	// spareCPUSlots is the number of CPU slots in addition to one per CPU. The extra slots keep the CPUs busy when a
	// goroutine that holds a slot is blocked in the store.
	spareCPUSlots = 2
	// smallEntries is the threshold, in bytes, for processing ads in batches. Batches are used only if the average size
	// of the publisher's entries blocks is at most smallEntries.
	smallEntries = 4 << 10
)

// run applies ads until none remain, or until the session needs to reduce its concurrency.
func (l *lane) run(ctx context.Context) {
	growStack()
	defer l.releaseCPU()
	left := true
	for n := l.nextBatchSize(left); n > 0; n = l.nextBatchSize(left && ctx.Err() == nil) {
		jobs, wait := l.feed.next(n)
		switch {
		case len(jobs) > 0:
			l.loadEntries(ctx, jobs)
			for n, j := range jobs {
				// If batches have stopped working, the next fetch may hang, so first let other lanes have the remaining ads.
				last := j.entries == nil && n+1 < len(jobs) && !l.usesBatches()
				if last {
					l.feed.putBack(jobs[n+1:])
				}
				l.feed.done(j, l.attempt(ctx, j))
				if last {
					break
				}
			}
			l.i.flush()
			l.addLanes(ctx)
		case wait == nil:
			left = false
		default:
			l.releaseCPU()
			select {
			case <-wait:
			case <-ctx.Done():
			}
		}
	}
}

// loadEntries fetches the first entries block of each ad in one request. Those that do not arrive are fetched when they are needed.
func (l *lane) loadEntries(ctx context.Context, jobs []job) {
	if len(jobs) == 1 {
		return
	}
	l.releaseCPU()
	if !l.i.cfg.Store.Takes(l.publisher) {
		return
	}
	links := make([]cid.Cid, 0, len(jobs))
	for _, j := range jobs {
		if j.entriesLink.Defined() {
			links = append(links, j.entriesLink)
		}
	}
	blocks := l.fetchMany(ctx, links, ipnihttp.HintEntryChunk)
	for n := range jobs {
		jobs[n].entries = blocks[jobs[n].entriesLink]
	}
}

// acquireCPU waits for a CPU slot, unless l already holds one.
func (l *lane) acquireCPU(ctx context.Context) (err error) {
	if l.cpuSlot == nil {
		shared, used := l.share()
		if l.cpuSlot, err = shared.cpuSlots.acquire(ctx, used); err != nil {
			return err
		}
		l.paced = l.i.cfg.Store.Turn()
	}
	l.paced.Take()
	return nil
}

// releaseCPU releases the CPU slot, if l holds one. It must be called before any blocking operation.
func (l *lane) releaseCPU() {
	if l.cpuSlot != nil {
		l.paced.End()
		l.cpuSlot.release()
		l.cpuSlot = nil
	}
}

// yieldCPU is called between the steps of applying an ad. It releases the CPU slot if the ad's entries still have to be
// fetched, or if the slot's time slice has ended and others are waiting.
func (l *lane) yieldCPU() {
	if l.cpuSlot != nil && (l.entries == nil || l.cpuSlot.expired()) {
		l.releaseCPU()
	}
}
