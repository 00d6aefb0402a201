package backfill

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
)

// A source that is behind this indexer may still have removed content. Lookups would find a copy of that content until this indexer has
// read the removals again, whereas the pool confirms them as soon as the source has applied them. A copy therefore waits for a source that
// is catching up. The publisher responds during that wait, so the content could be fetched again if the source failed.
//
// The source has to reach only the checkpoint that this indexer had when the wait began, because the store remembers the removals that it
// applies during a transfer. Otherwise, a busy publisher could keep the source behind for ever.

// maxSourceWait limits the wait, because the source never reaches a checkpoint on a branch that the publisher has abandoned.
const maxSourceWait = 30 * time.Minute

// sourceWait describes a transfer that has waited for a source.
type sourceWait struct {
	part  copies.Part // the transfer at the start of the wait
	since time.Time
}

// waitOf returns the wait of a transfer, if it has one.
func (c *Copier) waitOf(p copies.Part) (_ sourceWait, isWaiting bool) {
	w, known := c.sourceWaits[p.Publisher]
	return w, known && w.part.Top == p.Top && w.part.Opened.Equal(p.Opened)
}

// keepAwaitedCheckpoints resets Part.Since of each waiting transfer to its value at the start of the wait.
func (c *Copier) keepAwaitedCheckpoints(wanted []copies.Part) {
	for i, p := range wanted {
		if w, isWaiting := c.waitOf(p); isWaiting {
			wanted[i].Since = w.part.Since
		}
	}
}

// withholdLaggingParts removes the parts that should wait from the sources, and reports whether there were any.
func (c *Copier) withholdLaggingParts(sources []Source) (withheld bool) {
	waits := make(map[peer.ID]sourceWait)
	for _, s := range sources {
		for _, p := range s.Parts {
			hasReadNewerAds := uint64(p.Since.Pos) > p.Pos
			if !p.CatchingUp || !hasReadNewerAds {
				continue
			}
			w, isWaiting := c.waitOf(p)
			if !isWaiting {
				w = sourceWait{p, time.Now()}
			}
			waits[p.Publisher] = w
		}
	}
	c.sourceWaits = waits
	for i := range sources {
		sources[i].Parts = slices.DeleteFunc(sources[i].Parts, func(p copies.Part) bool {
			w, isWaiting := waits[p.Publisher]
			mustWait := isWaiting && p.Behind && time.Since(w.since) < maxSourceWait
			withheld = withheld || mustWait
			return mustWait
		})
	}
	return withheld
}
