package backfill

import (
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// A source that is behind this indexer may still have removed content. Lookups would find a copy of that content until this indexer has
// read the removals again, whereas the pool confirms them as soon as the source has applied them. A copy therefore waits for a source that
// is catching up.

// maxSourceWait limits that wait to the time for which the pool itself waits for a lagging indexer.
const maxSourceWait = holdings.RelayedAfter

// sourceWait describes a transfer that has waited for a source.
type sourceWait struct {
	top   cid.Cid
	since time.Time
}

// withholdLaggingParts removes the parts that should wait from the sources, and reports whether there were any.
func (c *Copier) withholdLaggingParts(sources []Source) (withheld bool) {
	catchingUp := make(map[peer.ID]cid.Cid)
	for _, s := range sources {
		for _, p := range s.Parts {
			hasReadNewerAds := uint64(p.Since.Pos) > p.Pos
			if p.CatchingUp && hasReadNewerAds {
				catchingUp[p.Publisher] = p.Top
			}
		}
	}
	waits := make(map[peer.ID]sourceWait, len(catchingUp))
	for publisher, top := range catchingUp {
		w, known := c.sourceWaits[publisher]
		if !known || w.top != top {
			w = sourceWait{top, time.Now()}
		}
		waits[publisher] = w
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
