package policy

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// Readmitter requests the reprocessing of advertisements that an earlier policy rejected and the current one allows.
//
// It compares the rejections with the policy instead of reacting to changes. It therefore also covers a restart with
// other flags, a crash just after a change, and rejections that were copied from another indexer.
type Readmitter struct {
	Policy *Keeper
	Store  *store.Store
	Sync   func(peer.AddrInfo) // starts a sync of the publisher

	last map[peer.ID]attempt
}

// attempt describes the last request for a publisher. Some advertisements stay rejected after a request, for example those
// of an abandoned branch. The request is repeated only if there are more of them, or if the conditions have changed.
type attempt struct {
	ads int
	conditions
}

type conditions struct {
	policy    *policy
	recovered <-chan struct{} // a recovery of the store can lose a request
	takes     bool            // the store accepts the publisher's content
	gaps      int             // reprocessing stops at a gap, which may hide removals
}

// Check makes the requests that are due. It must not be called concurrently.
func (r *Readmitter) Check() {
	tally, current := r.Store.Rejections, r.Policy.current.Load()
	if !tally.Complete() {
		return
	}
	attempts := make(map[peer.ID]attempt)
	for _, id := range tally.Publishers() {
		ads, exact := tally.Lifted(id, current.mayPublish, current.maySign)
		if ads == 0 && exact || r.Policy.Admit(id) != nil {
			continue
		}
		now := attempt{ads, conditions{current, r.Store.Recovered(), r.Store.Takes(id), r.gaps(id)}}
		if last := r.last[id]; now.ads > last.ads || now.conditions != last.conditions {
			if err := r.Store.AddRevisit(id, store.Revisit{Ads: []cid.Cid{rejected.ByPolicy}}); err != nil {
				r.Policy.cfg.Log.Debug("cannot request the reprocessing of rejected ads; will retry", "publisher", id, "err", err)
				continue
			}
			r.Policy.cfg.Log.Info("applying ads that the policy had rejected", "publisher", id, "ads", ads)
			r.Sync(peer.AddrInfo{ID: id})
		}
		attempts[id] = now
	}
	r.last = attempts
}

func (r *Readmitter) gaps(publisher peer.ID) (n int) {
	for _, scan := range r.Store.ProgressSummary(publisher).Scans {
		if scan.Trouble.Attempts > 0 {
			n++
		}
	}
	return n
}
