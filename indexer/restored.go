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

// restoredFile is empty. signpost restore leaves it in the data directory (package
// store/snapshot has the same name), and the indexer removes it when it has caught up.
const restoredFile = "restored"

// restored are the publishers whose chains may have gone on since the snapshot that the data
// directory was restored from. The indexer had indexed what it does not know now, so a lookup
// that finds nothing is undecided until the indexer has caught up with all of them. A restart
// begins anew, as the indexer then fetches all heads again.
type restored struct {
	ix      *Indexer
	path    string
	all     []peer.ID                 // in the store when it was opened
	heads   map[peer.ID]cid.Cid       // the first that was fetched of each; of look only
	waiting atomic.Pointer[[]peer.ID] // for these, in ascending order; not to be changed; nil: for none

	since      time.Time // when the directory was restored
	replicated sync.Map  // its keys are the publishers of which another member has a current replica
}

// openRestored looks whether the data directory was restored.
func openRestored(ix *Indexer) *restored {
	r := &restored{ix: ix, path: filepath.Join(ix.cfg.DataDir, restoredFile), heads: make(map[peer.ID]cid.Cid)}
	file, err := os.Stat(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return r
	}
	if err == nil {
		r.since = wait.Past(file.ModTime(), time.Now())
	}
	for _, a := range ix.store.Assignments() { // also those never fetched
		r.all = append(r.all, a.Publisher)
	}
	for id, st := range ix.book.snapshot() {
		r.all = append(r.all, id)
		if err == nil && st.Phase == store.PhaseActive && st.Contact.Before(file.ModTime()) {
			ix.book.assigned(id) // no poll since the snapshot, so that time is no silence
		}
	}
	slices.Sort(r.all)
	r.all = slices.Compact(r.all)
	r.waiting.Store(&r.all)
	r.look()
	return r
}

// look finds out which publishers the indexer still waits for.
func (r *restored) look() {
	before := r.waiting.Load()
	if before == nil {
		return
	}
	states := r.ix.book.snapshot()
	left := slices.DeleteFunc(slices.Clone(r.all), func(id peer.ID) bool { return r.settled(id, states[id].Phase) })
	if len(left) == 0 {
		r.end("it has caught up with all publishers")
		return
	}
	r.waiting.CompareAndSwap(before, &left) // unless an operator has ended the wait
}

// settled tells whether a publisher's chain has nothing that the indexer lacks, or is no concern
// of the indexer any more.
func (r *restored) settled(id peer.ID, phase store.Phase) bool {
	if _, ok := r.replicated.Load(id); ok {
		return true
	}
	st := r.ix.store
	a, _ := st.Assignment(id)
	if r.ix.allow(id) != nil || a.Role == store.RoleHolder || phase == store.PhaseInactive || phase == store.PhaseRemoved {
		return true
	}
	status, _ := r.ix.ingester.Status(id)
	mark := st.DurableProgress(id).Mark
	head, none := headOf(status)
	if !head.Defined() {
		return none && !mark.Ad.Defined()
	}
	if !r.heads[id].Defined() {
		r.heads[id] = head
	}
	if _, again, err := st.Revisit(id); err != nil || again || phase == store.PhaseReturning {
		return false // ads below the mark are not here
	}
	// A chain that grows all the time is never done up to its last head.
	first, known, err := st.AdState(r.heads[id])
	return mark.Ad == head || err == nil && known && first.Publisher == id && first.Pos <= mark.Pos
}

// headOf returns the head that was fetched last since the indexer started. none: the publisher
// answered that it has no head.
func headOf(s ingest.SyncStatus) (head cid.Cid, none bool) {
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

// end has lookups that find nothing say so.
func (r *restored) end(why string) {
	if r.waiting.Swap(nil) == nil {
		return
	}
	r.ix.log.Info("restored from a snapshot: what is not found is a miss again", "why", why)
	if err := os.Remove(r.path); err != nil {
		r.ix.log.Warn("the next start waits for all publishers again", "err", err)
	}
}

// miss is the error, if any, of a lookup that found nothing.
func (r *restored) miss() error {
	if r.waiting.Load() == nil {
		return nil
	}
	return undecided("publishers since the restored snapshot")
}

// undecided is the error of a lookup that found nothing where something may be missing. It is no
// failure: frontends go on asking the indexer for what it has.
func undecided(missing string) error {
	return &find.PartialError{Missing: []string{"(" + missing + ")"}}
}

// namedWaiting bounds the publishers that the health condition names.
const namedWaiting = 5

// text names the publishers that the indexer waits for.
func (r *restored) text() string {
	waiting := r.waiting.Load()
	if waiting == nil {
		return ""
	}
	return fmt.Sprintf("restored from a snapshot, and not caught up yet with %s: %s; signpost store mark-whole ends the wait",
		text.Count(len(*waiting), "publisher"), text.Some(*waiting, namedWaiting, ", "))
}
