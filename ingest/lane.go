package ingest

import (
	"context"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

// lane is a goroutine of a session that applies ads sequentially. For CPU-bound work it needs a turn, which is
// permission to use a CPU. If an ad's entries are already in memory, the lane keeps one turn from signature
// verification to commit.
type lane struct {
	*session
	file    *mirrorFiles // mirror files of the current ad; may be nil
	entries []byte       // first entries block of the current ad; nil if not fetched yet
	cpuSlot *slot        // the CPU turn; nil if the lane does not hold one
	paced   store.Turn   // acquired together with turn; makes the lane yield to lookups
}

const (
	// turnLasts is the time slice of a CPU turn. A lane keeps its turn across several small ads, because passing the
	// turn to another lane costs more than applying a small ad.
	cpuTimeSlice = time.Millisecond
	// spareTurns is the number of CPU turns in addition to one per CPU. The extra turns keep the CPUs busy when a lane
	// that has a turn is blocked in the store.
	spareCPUSlots = 2
	// smallEntries is a threshold in bytes. A lane processes ads in batches only if the average entries block is no
	// larger.
	smallEntries = 4 << 10
)

// run applies ads until none remain or the session has too many lanes.
func (l *lane) run(ctx context.Context) {
	defer l.releaseCPU()
	left := true
	for n := l.nextBatchSize(left); n > 0; n = l.nextBatchSize(left && ctx.Err() == nil) {
		jobs, wait := l.feed.next(n)
		switch {
		case len(jobs) > 0:
			l.load(ctx, jobs)
			for _, j := range jobs {
				l.feed.done(j, l.attempt(ctx, j))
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

// load prefetches the blocks for a batch of ads in two requests. The first fetches the ads that are not in memory, and
// the second fetches the first entries block of each ad. Blocks that do not arrive are fetched individually when they
// are needed.
func (l *lane) load(ctx context.Context, jobs []job) {
	if len(jobs) == 1 {
		return
	}
	l.releaseCPU()
	var cids []cid.Cid
	for _, j := range jobs {
		if j.ad == nil {
			cids = append(cids, j.Ad)
		}
	}
	blocks := l.fetchMany(ctx, cids, ipnihttp.HintAdvertisement)
	cids = nil
	takes := l.i.cfg.Store.Takes(l.publisher)
	for n := range jobs {
		j := &jobs[n]
		if block := blocks[j.Ad]; block != nil {
			if ad, err := schema.DecodeAdvertisement(j.Ad, block); err == nil {
				j.ad, j.raw = ad, l.i.toMirror(block)
			}
		}
		if takes && j.ad != nil && effectOf(j.ad) == store.EffectContent {
			cids = append(cids, j.ad.Entries)
		}
	}
	blocks = l.fetchMany(ctx, cids, ipnihttp.HintEntryChunk)
	for n := range jobs {
		if j := &jobs[n]; j.ad != nil {
			j.entries = blocks[j.ad.Entries]
		}
	}
}

// takeTurn waits for a CPU turn, unless the lane already holds one.
func (l *lane) acquireCPU(ctx context.Context) (err error) {
	if l.cpuSlot == nil {
		if l.cpuSlot, err = l.i.cpuSlots.acquire(ctx, &l.used); err != nil {
			return err
		}
		l.paced = l.i.cfg.Store.Turn()
	}
	l.paced.Take()
	return nil
}

// endTurn releases the CPU turn, if the lane holds one. It must be called before the lane blocks.
func (l *lane) releaseCPU() {
	if l.cpuSlot != nil {
		l.paced.End()
		l.cpuSlot.release()
		l.cpuSlot = nil
	}
}

// passTurn is called between the steps of applying an ad. The lane keeps its CPU turn if the ad's entries are in memory
// and its time slice allows it to continue. Otherwise passTurn releases the turn.
func (l *lane) yieldCPU() {
	if l.cpuSlot != nil && (l.entries == nil || l.cpuSlot.expired()) {
		l.releaseCPU()
	}
}
