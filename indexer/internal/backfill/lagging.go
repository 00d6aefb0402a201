package backfill

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
)

// This file delays a copy whose source has read less of the chain than this indexer. Such a source may still have content that the
// publisher has removed. If this indexer copied that content, its lookups would return the content until it had read the removals a second
// time. Meanwhile, the pool could already report such a removal as indexed. It does so as soon as the source has applied the removal,
// because this indexer counts as having applied it before the copy.
//
// A copy therefore waits for a source that is catching up. The wait risks no content. A source can catch up only while the publisher
// responds, so the content could be fetched from the publisher if the source failed.
//
// The source has to reach only the checkpoint that this indexer had when the wait began. The store remembers the later removals for as
// long as the transfer is pending, and applies them to the copied content. If the source had to reach the current checkpoint instead, a
// busy publisher could keep the source behind for ever.

// maxSourceWait limits the wait, because the awaited checkpoint may be on a branch that the publisher has abandoned. The source would
// never reach such a checkpoint.
const maxSourceWait = 30 * time.Minute

// sourceWait describes a transfer that has waited for a source.
type sourceWait struct {
	part  copies.Part // the transfer at the start of the wait
	since time.Time
}

// waitOf returns the recorded wait of the transfer p. isWaiting is false if there is none, or if the wait belongs to an earlier transfer
// of the same publisher.
func (c *Copier) waitOf(p copies.Part) (_ sourceWait, isWaiting bool) {
	w, known := c.sourceWaits[p.Publisher]
	return w, known && w.part.Top == p.Top && w.part.Opened.Equal(p.Opened)
}

// keepAwaitedCheckpoints sets Part.Since of each waiting transfer to the checkpoint that this indexer had when the wait began, so that
// sources are compared with that checkpoint and not with the current one.
func (c *Copier) keepAwaitedCheckpoints(wanted []copies.Part) {
	for i, p := range wanted {
		if w, isWaiting := c.waitOf(p); isWaiting {
			wanted[i].Since = w.part.Since
		}
	}
}

// withholdLaggingParts updates c.sourceWaits. From each source's Parts, it removes the entries that must not be copied until the source
// has caught up. It reports whether it has removed any.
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
