package diskwatch

import (
	"context"
	"fmt"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// This file keeps a share of each volume for the own content of a pool that follows another index; see roleops.OwnSharePath.
//
// While the share is kept, it lowers the limit of each volume, and the indexer freezes and resumes as usual. While it is in use, the
// configured limits apply. That state is not stored: after a restart, a full indexer freezes again, and the assigner repeats its request.

// These sizes are in percent of a volume.
const (
	ownPercent = 5
	// chainsPercent is the part of the share in which a frozen indexer may still record advertisements.
	chainsPercent = 1.5
	// minOwnPercent is the room for which it is worth ending a freeze.
	minOwnPercent = 0.5
)

type shareState int

const (
	noShare shareState = iota
	shareKept
	shareInUse
)

// shareOf returns the size of the share, given the configured limit. Both are in percent.
func shareOf(limit float64) float64 { return min(ownPercent, max(limit, 0)/2) }

// keeping returns a copy of v whose limit is lower by the given percentage of its size.
func (v *volume) keeping(percent float64) *volume {
	other := *v
	other.kept = percent
	return &other
}

func (v *volume) keptBytes() float64 { return v.size() * v.kept / 100 }

// shareNote returns the clause about the share that follows the limit in a description of v.
func (v *volume) shareNote() string {
	if v.kept == 0 {
		return ""
	}
	return fmt.Sprintf(", which keeps %g %% for publishers that announce directly", v.kept)
}

// setShare changes the state of the share, and the limits of the volumes. The caller holds mu.
func (w *Watch) setShare(state shareState) {
	w.share = state
	for _, v := range w.volumes {
		v.kept = 0
		if state == shareKept && !v.mirror {
			v.kept = shareOf(w.limit)
		}
	}
}

// updateShare applies the current results of Config.Follows and trackRoom. The caller holds mu.
func (w *Watch) updateShare() {
	switch {
	case w.follows == nil || !w.follows() || w.limit < 0:
		// No assigner will ask for the share any more, so a freeze that only kept it must end.
		w.limitRaised = w.limitRaised || w.hasOwnRoom()
		w.setShare(noShare)
	case w.share != shareInUse:
		w.setShare(shareKept)
	case w.hasHadAmpleRoom():
		w.setShare(shareKept)
		w.log.Info("there is room for the content of followed publishers again")
	}
}

// hasOwnRoom reports whether the indexer is frozen for lack of space, and the share would let it resume. The caller holds mu.
func (w *Watch) hasOwnRoom() bool {
	if w.share == noShare || !(State{By: w.storedReason().by}).bySpace() || w.hold.remaining(time.Now()) > 0 {
		return false
	}
	for _, v := range w.volumes {
		if !v.mirror && (!v.known || v.keeping(minOwnPercent).bytesUntilLimit(w.limit) <= 0) {
			return false
		}
	}
	return true
}

// HasOwnRoom reports whether the indexer is frozen for lack of space, and UseShare would end that.
func (w *Watch) HasOwnRoom() bool { return w.lastDecision().ownRoom }

// IsOwnOnly reports whether the share is in use.
func (w *Watch) IsOwnOnly() bool { return w.lastDecision().ownOnly }

// UseShare ends a freeze for lack of space, and lets the indexer fill the share. The caller must have stopped storing the followed
// publishers. The share is kept again once there is ample room for those.
func (w *Watch) UseShare(ctx context.Context) error {
	if !w.startUsingShare() {
		return admin.ErrDiskFull
	}
	w.measure() // it may join a measurement that has started with the old limits
	w.check()
	if w.quota != nil {
		// The store must apply the higher limits first. Otherwise it would only skim the first own advertisements, and retry them late.
		if err := w.quota.store.Refresh(ctx); err != nil {
			return err
		}
	}
	w.mu.Lock()
	defer w.unlock()
	if !w.hasOwnRoom() {
		return admin.ErrDiskFull
	}
	if err := w.unfreeze(); err != nil {
		return err
	}
	w.log.Warn("the indexer is full, and stores only the content of publishers that announce directly")
	return nil
}

// startUsingShare raises the limits of a frozen indexer. It returns false if that would not help.
func (w *Watch) startUsingShare() bool {
	w.mu.Lock()
	defer w.unlock()
	if !w.hasOwnRoom() {
		return false
	}
	w.fullSince, _ = w.store.FrozenSince()
	w.setShare(shareInUse)
	w.updateChainsPaused()
	return true
}

// resumeFollowing implements Unfreeze while the share is in use. If followed content does not fit, it only ends a freeze. The caller
// holds mu.
func (w *Watch) resumeFollowing() error {
	w.setShare(shareKept)
	full := w.checkRoom()
	if full != nil {
		w.setShare(shareInUse)
	}
	if w.store.Frozen() {
		return w.unfreeze()
	}
	return full
}

// updateChainsPaused updates the result of PausesChains. The store enforces the limit for a quota itself. The caller holds mu.
func (w *Watch) updateChainsPaused() {
	paused := w.chainsPaused.Load()
	for _, v := range w.volumes {
		paused = paused || v.known && !v.quota && v.kept > 0 && v.bytesUntilLimit(w.limit) < -v.size()*chainsPercent/100
	}
	w.chainsPaused.Store(w.share == shareInUse || paused && w.store.Frozen())
}

// PausesChains reports whether the indexer must not record the advertisements whose content it skips. The ledger of the followed
// publishers would otherwise fill the share.
func (w *Watch) PausesChains() bool { return w.chainsPaused.Load() }

// describeOwnOnly sets the fields of status that say why an indexer that is not frozen stores only own content.
func (r *report) describeOwnOnly(status *admin.NodeStatus) {
	status.FrozenWhy = "only publishers that announce directly are indexed"
	if v := r.tightest(); v != nil {
		by, usage := v.describe(r.limit)
		status.FrozenBy = by
		status.FrozenWhy += "; " + usage
	}
}
