// Package restore tracks how an indexer catches up after its data directory was restored from a snapshot.
package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/store"
)

// MarkerFile is an empty marker file in the data directory. signpost restore creates it, and the indexer removes it
// when it has caught up.
const MarkerFile = backupfile.Restored

// Config holds the settings and components that a Tracker uses.
type Config struct {
	DataDir  string
	Store    *store.Store
	Policy   *policy.Keeper
	Liveness *liveness.Tracker
	Ingester *ingest.Ingester
	OwnOnly  func() bool         // see diskwatch.Watch.IsOwnOnly
	Member   *replication.Member // nil unless the indexer shares its logs with a pool
	Log      *slog.Logger
}

// Tracker tracks the catch-up of an indexer whose data directory was restored from a snapshot. The indexer may
// have reported content as indexed after the snapshot was taken, and that content is now missing. A lookup that finds
// nothing is therefore inconclusive until the indexer has caught up with all publishers. A restart resets the tracking,
// because the indexer then fetches all heads again.
type Tracker struct {
	cfg  Config
	path string
	all  []peer.ID // the publishers in the store when it was opened
	// heads holds the first head that was fetched from each publisher.
	heads sync.Map
	// waiting lists the publishers with which the indexer has not caught up yet, or is nil if there are none. The slice
	// is sorted and immutable.
	waiting atomic.Pointer[[]peer.ID]

	since time.Time // when the directory was restored
	// replicated is the set of publishers for which another pool member has an up-to-date replica.
	replicated sync.Map
	// complete has the checkpoints of the logs of which the pool had all items at the last call of CatchUp, or is nil.
	complete atomic.Pointer[map[peer.ID]store.AdRef]
	// continued is the set of publishers of which the indexer has become a holder, and for which it no longer waits; see catchup.go.
	continued sync.Map
	// dismissed is the set of publishers that were passed to Dismiss.
	dismissed sync.Map

	// The following fields are used if the whole pool was restored; see unobtainable.go.
	wholePool    bool
	walked       map[peer.ID]bool // publishers whose chains have been read as far as possible; only CatchUp uses it
	failingSince sync.Map         // for each publisher, since when only failing work has been left
}

// Open starts tracking the catch-up if the data directory was restored.
func Open(cfg Config) *Tracker {
	r := &Tracker{cfg: cfg, path: filepath.Join(cfg.DataDir, MarkerFile), walked: make(map[peer.ID]bool)}
	file, err := os.Stat(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return r
	}
	if err == nil && (file.IsDir() || file.Size() > int64(len("\n"))) {
		cfg.Log.Warn("ignoring a file that is not the empty marker of a restore", "file", r.path)
		return r
	}
	if err == nil {
		r.since = wait.Past(file.ModTime(), time.Now())
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, backupfile.PoolRestored)); err == nil {
		r.wholePool = true
	}
	for _, a := range r.cfg.Store.Assignments() { // includes publishers that were never fetched
		r.all = append(r.all, a.Publisher)
	}
	for id, st := range r.cfg.Liveness.Snapshot() {
		r.all = append(r.all, id)
		if err == nil && st.Phase == store.PhaseActive && st.Contact.Before(file.ModTime()) {
			r.cfg.Liveness.SetSilence(id, 0) // do not count the time since the snapshot against the publisher
		}
	}
	slices.Sort(r.all)
	r.all = slices.Compact(r.all)
	r.waiting.Store(&r.all)
	r.UpdateWaiting()
	return r
}

// UpdateWaiting updates the list of publishers with which the indexer has not caught up.
func (r *Tracker) UpdateWaiting() {
	before := r.waiting.Load()
	if before == nil {
		return
	}
	states := r.cfg.Liveness.Snapshot()
	left := slices.DeleteFunc(slices.Clone(r.all), func(id peer.ID) bool { return r.caughtUp(id, states[id].Phase) })
	if len(left) == 0 {
		r.End("the indexer has caught up with all publishers")
		return
	}
	if len(left) != len(*before) {
		defer r.cfg.Store.ChangeLog.Note(*before...)
	}
	r.waiting.CompareAndSwap(before, &left) // does nothing if an operator has just ended the catch-up
}

// caughtUp reports whether the indexer has caught up with a publisher, or no longer needs to.
func (r *Tracker) caughtUp(id peer.ID, phase store.Phase) bool {
	if _, isDismissed := r.dismissed.Load(id); isDismissed || r.Replicated(id) || r.restIsUnobtainable(id) {
		return true
	}
	st := r.cfg.Store
	a, _ := st.Assignment(id)
	if r.cfg.Policy.Admit(id) != nil || phase == store.PhaseInactive || phase == store.PhaseRemoved {
		return true
	}
	mark, ok := r.checkpoint(id)
	if !ok {
		return false
	}
	if a.Role == store.RoleHolder {
		return !r.awaitsSuccessor(a)
	}
	status, _ := r.cfg.Ingester.Status(id)
	head, none := headOf(status)
	if !head.Defined() {
		return none && !mark.Ad.Defined()
	}
	firstHead := r.firstHead(id, head)
	if _, again, err := st.Revisit(id); err != nil || again || phase == store.PhaseReturning {
		return false // ads before the checkpoint are still missing
	}
	// It is enough to reach the first head that was fetched. If a chain grows continuously, the indexer may never reach
	// its latest head.
	first, known, err := st.AdState(firstHead)
	return mark.Ad == head || err == nil && known && first.Publisher == id && first.Pos <= mark.Pos
}

// Dismiss ends the wait for publishers that the pool has forgotten since the snapshot. They are new if they return.
func (r *Tracker) Dismiss(publishers []peer.ID) {
	for _, id := range publishers {
		if r.Waiting(id) {
			r.dismissed.Store(id, true)
		}
	}
}

// firstHead returns the first head that was fetched from a publisher, given the most recent one.
func (r *Tracker) firstHead(id peer.ID, head cid.Cid) cid.Cid {
	first, _ := r.heads.LoadOrStore(id, head)
	return first.(cid.Cid)
}

// headOf returns the most recent head that was fetched since the indexer started. emptyChain is true if the publisher
// responded that it has no head.
func headOf(s ingest.SyncStatus) (head cid.Cid, emptyChain bool) {
	runs := s.ScanHistory
	if s.Scan != nil {
		runs = append([]ingest.ScanRun{*s.Scan}, runs...)
	}
	for _, run := range runs {
		if head, err := userinput.CID(run.HeadAd); err == nil {
			return head, false
		}
	}
	return cid.Undef, len(s.ScanHistory) > 0 && s.ScanHistory[0].Error == "" && s.NextTry.IsZero()
}

// End finishes the catch-up. Afterwards, a miss is reported as a plain "not found" again.
func (r *Tracker) End(why string) {
	if r.waiting.Swap(nil) == nil {
		return
	}
	r.cfg.Store.ChangeLog.NoteAll()
	r.cfg.Log.Info("recovery from a snapshot has ended: lookups without results report a normal miss again", "why", why)
	err := os.Remove(r.path)
	if err == nil && r.wholePool {
		err = os.Remove(filepath.Join(r.cfg.DataDir, backupfile.PoolRestored))
	}
	if err != nil {
		r.cfg.Log.Warn("cannot record the end of the recovery; the next start waits for all publishers again", "err", err)
	}
}

// MissError returns the error for a lookup that found nothing. It is nil unless the indexer is catching up.
func (r *Tracker) MissError() error {
	if r.waiting.Load() == nil {
		return nil
	}
	return InconclusiveError("publishers since the restored snapshot")
}

// InconclusiveError returns the error for a lookup that found nothing while content may be missing. Frontends treat it
// as a partial result instead of a failure, and continue to query the indexer.
func InconclusiveError(missing string) error {
	return &find.PartialError{Missing: []string{"(" + missing + ")"}}
}

// namedWaiting is the maximum number of publishers that the health condition of a restored indexer names.
const namedWaiting = 5

// Detail returns the detail of the health condition, or "" if the indexer has caught up.
func (r *Tracker) Detail() string {
	waiting := r.waiting.Load()
	if waiting == nil {
		return ""
	}
	return fmt.Sprintf("restored from a snapshot, and not caught up yet with %s: %s",
		text.Count(len(*waiting), "publisher"), text.Some(*waiting, namedWaiting, ", "))
}

// Waiting reports whether the indexer has yet to catch up with a publisher.
func (r *Tracker) Waiting(id peer.ID) bool {
	waiting := r.waiting.Load()
	if waiting == nil {
		return false
	}
	_, found := slices.BinarySearch(*waiting, id)
	return found
}

// Replicated reports whether CatchUp has found an up-to-date replica of a publisher's chain at another pool member.
func (r *Tracker) Replicated(id peer.ID) bool {
	_, ok := r.replicated.Load(id)
	return ok
}
