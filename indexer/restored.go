package indexer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
)

// restoredFile is an empty marker file in the data directory. signpost restore creates it, and the indexer removes it
// when it has caught up. The name must match that in package store/snapshot.
const restoredFile = "restored"

// restoreTracker tracks the catch-up of an indexer whose data directory was restored from a snapshot. The indexer may
// have reported content as indexed after the snapshot was taken, and that content is now missing. A lookup that finds
// nothing is therefore inconclusive until the indexer has caught up with all publishers. A restart resets the tracking,
// because the indexer then fetches all heads again.
type restoreTracker struct {
	ix   *Indexer
	path string
	all  []peer.ID // the publishers in the store when it was opened
	// heads holds the first head that was fetched from each publisher. Only updateWaiting uses it.
	heads map[peer.ID]cid.Cid
	// waiting lists the publishers with which the indexer has not caught up yet, or is nil if there are none. The slice
	// is sorted and immutable.
	waiting atomic.Pointer[[]peer.ID]

	since time.Time // when the directory was restored
	// replicated is the set of publishers for which another pool member has an up-to-date replica.
	replicated sync.Map
}

// openRestored starts tracking the catch-up if the data directory was restored.
func openRestored(ix *Indexer) *restoreTracker {
	r := &restoreTracker{ix: ix, path: filepath.Join(ix.cfg.DataDir, restoredFile), heads: make(map[peer.ID]cid.Cid)}
	file, err := os.Stat(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return r
	}
	if err == nil {
		r.since = wait.Past(file.ModTime(), time.Now())
	}
	for _, a := range ix.store.Assignments() { // includes publishers that were never fetched
		r.all = append(r.all, a.Publisher)
	}
	for id, st := range ix.liveness.Snapshot() {
		r.all = append(r.all, id)
		if err == nil && st.Phase == store.PhaseActive && st.Contact.Before(file.ModTime()) {
			ix.liveness.Assigned(id) // do not count the time since the snapshot against the publisher
		}
	}
	slices.Sort(r.all)
	r.all = slices.Compact(r.all)
	r.waiting.Store(&r.all)
	r.updateWaiting()
	return r
}

// updateWaiting updates the list of publishers with which the indexer has not caught up.
func (r *restoreTracker) updateWaiting() {
	before := r.waiting.Load()
	if before == nil {
		return
	}
	states := r.ix.liveness.Snapshot()
	left := slices.DeleteFunc(slices.Clone(r.all), func(id peer.ID) bool { return r.caughtUp(id, states[id].Phase) })
	if len(left) == 0 {
		r.end("the indexer has caught up with all publishers")
		return
	}
	r.waiting.CompareAndSwap(before, &left) // does nothing if an operator has just ended the catch-up
}

// caughtUp reports whether the indexer has caught up with a publisher, or no longer needs to.
func (r *restoreTracker) caughtUp(id peer.ID, phase store.Phase) bool {
	if _, ok := r.replicated.Load(id); ok {
		return true
	}
	st := r.ix.store
	a, _ := st.Assignment(id)
	if r.ix.policy.Admit(id) != nil || a.Role == store.RoleHolder || phase == store.PhaseInactive || phase == store.PhaseRemoved {
		return true
	}
	status, _ := r.ix.ingester.Status(id)
	mark := st.DurableProgressSummary(id).Mark
	head, none := headOf(status)
	if !head.Defined() {
		return none && !mark.Ad.Defined()
	}
	if !r.heads[id].Defined() {
		r.heads[id] = head
	}
	if _, again, err := st.Revisit(id); err != nil || again || phase == store.PhaseReturning {
		return false // ads before the checkpoint are still missing
	}
	// It is enough to reach the first head that was fetched. If a chain grows continuously, the indexer may never reach
	// its latest head.
	first, known, err := st.AdState(r.heads[id])
	return mark.Ad == head || err == nil && known && first.Publisher == id && first.Pos <= mark.Pos
}

// headOf returns the most recent head that was fetched since the indexer started. emptyChain is true if the publisher
// responded that it has no head.
func headOf(s ingest.SyncStatus) (head cid.Cid, emptyChain bool) {
	runs := s.ScanHistory
	if s.Scan != nil {
		runs = append([]ingest.ScanRun{*s.Scan}, runs...)
	}
	for _, run := range runs {
		if head, err := cid.Decode(run.HeadAd); err == nil {
			return head, false
		}
	}
	return cid.Undef, len(s.ScanHistory) > 0 && s.ScanHistory[0].Error == "" && s.NextTry.IsZero()
}

// end finishes the catch-up. Afterwards, a miss is reported as a plain "not found" again.
func (r *restoreTracker) end(why string) {
	if r.waiting.Swap(nil) == nil {
		return
	}
	r.ix.log.Info("recovery from a snapshot has ended: lookups without results report a normal miss again", "why", why)
	if err := os.Remove(r.path); err != nil {
		r.ix.log.Warn("cannot record the end of the recovery; the next start waits for all publishers again", "err", err)
	}
}

// missError returns the error for a lookup that found nothing. It is nil unless the indexer is catching up.
func (r *restoreTracker) missError() error {
	if r.waiting.Load() == nil {
		return nil
	}
	return inconclusiveError("publishers since the restored snapshot")
}

// inconclusiveError returns the error for a lookup that found nothing while content may be missing. Frontends treat it
// as a partial result instead of a failure, and continue to query the indexer.
func inconclusiveError(missing string) error {
	return &find.PartialError{Missing: []string{"(" + missing + ")"}}
}

// namedWaiting is the maximum number of publishers that the health condition of a restored indexer names.
const namedWaiting = 5

// text returns the detail of the health condition, or "" if the indexer has caught up.
func (r *restoreTracker) text() string {
	waiting := r.waiting.Load()
	if waiting == nil {
		return ""
	}
	return fmt.Sprintf("restored from a snapshot, and not caught up yet with %s: %s; signpost store mark-whole ends the wait",
		text.Count(len(*waiting), "publisher"), text.Some(*waiting, namedWaiting, ", "))
}
