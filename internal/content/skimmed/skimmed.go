// Package skimmed tracks the advertisements that an indexer has read while its disk quota was too full to record them.
//
// Such an indexer still applies removals and updates (ingest/skim.go). Its reports must say so. Otherwise the pool would wait for it before
// it confirms an advertisement, and frontends would consider its replicas stale. The state is kept only in memory, and its size does not
// depend on the length of the chains.
package skimmed

import (
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// maxAds is the number of advertisements that a Tracker remembers. The pool waits for an indexer only during the first minute of an
// advertisement, so this suffices for about 1,000 per second.
const maxAds = 1 << 16

// Progress describes the part of a chain that the indexer has read without recording it.
type Progress struct {
	Ads uint64
	// Complete is true if no known part of the chain is unread, although the store has unfinished walks.
	Complete bool
}

// Tracker is safe for concurrent use.
type Tracker struct {
	changed func(...peer.ID)
	ads     *lru.Cache[cid.Cid, struct{}]
	chains  sync.Map // Progress by peer.ID
}

// NewTracker returns an empty Tracker, which calls changed after each call of SetProgress.
func NewTracker(changed func(...peer.ID)) *Tracker {
	ads, _ := lru.New[cid.Cid, struct{}](maxAds) // fails only if the size is not positive
	return &Tracker{changed: changed, ads: ads}
}

// Add records that an advertisement has been applied to the existing content. A removal must be durable.
func (t *Tracker) Add(ad cid.Cid) { t.ads.Add(ad, struct{}{}) }

// Has reports whether an advertisement was added recently.
func (t *Tracker) Has(ad cid.Cid) bool { return t.ads.Contains(ad) }

// SetProgress replaces the progress of a publisher. The zero value deletes it.
func (t *Tracker) SetProgress(publisher peer.ID, p Progress) {
	if p == (Progress{}) {
		t.chains.Delete(publisher)
	} else {
		t.chains.Store(publisher, p)
	}
	t.changed(publisher)
}

// Progress returns the zero value unless the publisher's chain is being skimmed.
func (t *Tracker) Progress(publisher peer.ID) Progress {
	stored, _ := t.chains.Load(publisher)
	p, _ := stored.(Progress)
	return p
}
