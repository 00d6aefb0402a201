package postings

import "context"

// This file has what a store needs to find damage in the background, and to restore lost postings from another store.

// Scrub reads one of the 256 regions of the hash space, and schedules a salvage if it is damaged. It yields the CPU to lookups.
// Signpost's own components use it.
func (x *Index) Scrub(ctx context.Context, region uint8) error {
	if err := x.acquireOpen(); err != nil {
		return err
	}
	defer x.releaseOpen()
	if region == 0 {
		x.forgetBlocks() // otherwise a pass would never read the blocks that lookups keep in the cache
	}
	turn := x.Turn()
	defer turn.End()
	var lost losses
	err := x.forEachGroup(Hash{byte(region)}, &lost, func(uint16, []posting, Hash) error {
		turn.Take()
		return ctx.Err()
	})
	if len(lost.found) > 0 {
		x.scheduleSalvage()
	}
	return err
}

// Lost returns the ranges of hashes that may have lost postings, each as its first and last 64-bit prefix. The version changes
// with each further loss, and is valid until Close. Signpost's own components use it.
func (x *Index) Lost() (spans [][2]uint64, version uint64) {
	x.ingesting.Lock()
	defer x.ingesting.Unlock()
	for _, s := range x.meta.Load().lost.spans() {
		spans = append(spans, [2]uint64{s.first, s.last})
	}
	return spans, x.salvaged
}

// MarkRestored is like MarkWhole, but does nothing and returns false if postings were lost after Lost returned the version.
// Signpost's own components use it.
func (x *Index) MarkRestored(version uint64) (done bool, err error) {
	if err := x.acquireOpen(); err != nil {
		return false, err
	}
	defer x.releaseOpen()
	err = x.updateLost(func(lost *pieces) {
		done = x.salvaged == version
		if done {
			*lost = pieces{}
		}
	})
	return done && err == nil, err
}
