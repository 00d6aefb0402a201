// Package skimmed tracks the advertisements that an indexer has read while its disk quota was too full to record them.
//
// Such an indexer still applies removals and updates (ingest/skim.go). Its reports must say so. Otherwise the pool would wait for it before
// it confirms an advertisement, and frontends would consider its replicas stale. The size of the state does not depend on the length of
// the chains. Only the checkpoints survive a clean restart, because the store saves them when it closes.
package skimmed

import (
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
)

// maxAds is the number of advertisements that a Tracker remembers. The pool waits for an indexer only during the first minute of an
// advertisement, so this suffices for about 1,000 per second.
const maxAds = 1 << 16

// Checkpoint records how far a chain has been skimmed. A restart resumes there, instead of reading all advertisements since the quota
// became full.
type Checkpoint struct {
	Publisher []byte
	Head      cid.Cid // the newest head that got a section; undefined if only Cursors did
	// Top and Cursors are the number of advertisements in the log, and the positions of its unfinished walks. The checkpoint is valid only
	// for these values.
	Top     uint64
	Cursors []uint64
	// BelowCursors and BelowHead are the numbers of advertisements in the finished sections.
	BelowCursors, BelowHead uint64
	// Unfinished lists the other sections. One that has reached a gap in the chain may stay unfinished for ever.
	Unfinished []Section `json:",omitempty"`
}

// Section is a part of a chain that is skimmed from its newest advertisement to its oldest.
type Section struct {
	Next     cid.Cid
	At       facts.Position `json:",omitzero"` // the position of Next
	FromHead bool           // the section started at a head instead of an unfinished walk
	Stop     cid.Cid        // the previous head, if FromHead is set
	Ads      uint64         // the number of advertisements that have been read
}

// Tracker is safe for concurrent use.
type Tracker struct {
	changed func(...peer.ID)
	ads     *lru.Cache[cid.Cid, struct{}]
	counts  sync.Map // uint64 by peer.ID

	checkpoints sync.Map // Checkpoint by peer.ID
}

// NewTracker returns an empty Tracker, which calls changed after each call of SetCount.
func NewTracker(changed func(...peer.ID)) *Tracker {
	ads, _ := lru.New[cid.Cid, struct{}](maxAds) // fails only if the size is not positive
	return &Tracker{changed: changed, ads: ads}
}

// Add records that an advertisement has been applied to the existing content. A removal must be durable.
func (t *Tracker) Add(ad cid.Cid) { t.ads.Add(ad, struct{}{}) }

// Has reports whether an advertisement was added recently.
func (t *Tracker) Has(ad cid.Cid) bool { return t.ads.Contains(ad) }

// SetCount sets the number of a publisher's advertisements that the indexer has read without recording them.
func (t *Tracker) SetCount(publisher peer.ID, ads uint64) {
	if ads == 0 {
		t.counts.Delete(publisher)
	} else {
		t.counts.Store(publisher, ads)
	}
	t.changed(publisher)
}

// Count returns the last value of SetCount, which is 0 unless the publisher's chain is being skimmed.
func (t *Tracker) Count(publisher peer.ID) uint64 {
	stored, _ := t.counts.Load(publisher)
	ads, _ := stored.(uint64)
	return ads
}

// SetCheckpoint replaces the checkpoint of a publisher.
func (t *Tracker) SetCheckpoint(c Checkpoint) { t.checkpoints.Store(peer.ID(c.Publisher), c) }

// DropCheckpoint deletes the checkpoint of a publisher, if it has one.
func (t *Tracker) DropCheckpoint(publisher peer.ID) { t.checkpoints.Delete(publisher) }

// Checkpoint returns the checkpoint of a publisher.
func (t *Tracker) Checkpoint(publisher peer.ID) (c Checkpoint, ok bool) {
	stored, _ := t.checkpoints.Load(publisher)
	c, ok = stored.(Checkpoint)
	return c, ok
}

// Export returns all checkpoints.
func (t *Tracker) Export() (all []Checkpoint) {
	for _, stored := range t.checkpoints.Range {
		all = append(all, stored.(Checkpoint))
	}
	return all
}

// Import replaces all checkpoints.
func (t *Tracker) Import(all []Checkpoint) {
	t.checkpoints.Clear()
	for _, c := range all {
		t.SetCheckpoint(c)
	}
}
