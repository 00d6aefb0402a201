package peersync

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/store"
)

const (
	// failingFor is how long a pending advertisement must have failed before other members hear of it. That leaves time for a
	// repair from recent blocks, which is much cheaper than a copy.
	failingFor = 30 * time.Second
	// maxRetried limits the pending advertisements of one publisher that are examined, oldest first.
	maxRetried = 1024
)

// failureFeed publishes which advertisements this indexer could not fetch.
type failureFeed struct {
	store     *store.Store
	downSince func(publisher peer.ID) time.Time // see ingest.Ingester.DownSince
	started   time.Time
	// candidates are the assigned publishers that have given up advertisements, or know some beyond the checkpoint. Only update
	// uses them.
	candidates *changetrack.Subset

	mu      sync.Mutex
	current failures
	changed chan struct{}
	extra   map[peer.ID]extraList
}

func newFailureFeed(st *store.Store, downSince func(peer.ID) time.Time) *failureFeed {
	candidates := changetrack.NewSubset(st.ChangeLog, st.Publishers, func(id peer.ID) bool {
		_, assigned := st.Assignment(id)
		if !assigned {
			return false
		}
		return st.Rejections.Digest(id) != "" || st.Inventory.Unfinished(id) || st.ProgressSummary(id).AppliedCount > 0
	})
	return &failureFeed{store: st, downSince: downSince, started: time.Now(), candidates: candidates, extra: make(map[peer.ID]extraList)}
}

// get returns the current failures, and a channel that is closed when they change.
func (f *failureFeed) get() (failures, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.changed == nil {
		f.changed = make(chan struct{})
	}
	return f.current, f.changed
}

// update reads the failures from the store. After an error, the previous ones stay in effect.
func (f *failureFeed) update() error {
	tally := f.store.Rejections
	if !tally.Complete() {
		return nil
	}
	var all []failure
	publishers := slices.Concat(f.candidates.Current(), f.publishersWithExtra())
	slices.Sort(publishers)
	for _, id := range slices.Compact(publishers) {
		retried, err := f.retriedAds(id)
		if err != nil {
			return err
		}
		role, _ := f.store.Assignment(id)
		one := failure{Publisher: id, GivenUp: tally.Digest(id), Retried: digestOf(retried), Extra: f.extraOf(role).digest}
		one.Stuck = role.Role == store.RoleOwner && (len(retried) > 0 || f.hasLastingGap(id))
		one.Divided = len(retried) > 0 && f.store.Bulk.IsDivided(id)
		if one != (failure{Publisher: id}) {
			all = append(all, one)
		}
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.current.Version > 0 && slices.Equal(all, f.current.Publishers) {
		return nil
	}
	f.current = failures{Version: f.current.Version + 1, Publishers: all}
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
	return nil
}

// retriedAds returns the ledger keys of a publisher's pending advertisements that have been failing for a while. If the publisher
// has been down for that long, they include those that the indexer has not attempted.
func (f *failureFeed) retriedAds(publisher peer.ID) (keys [][]byte, err error) {
	if time.Since(f.started) < failingFor {
		return nil, nil // the failures may be from before a long outage
	}
	if role, _ := f.store.Assignment(publisher); role.Role == store.RoleHolder {
		return nil, nil // it would not store their content
	}
	down := f.isDown(publisher)
	backlog, err := f.backlog(publisher)
	for _, ad := range backlog {
		if down || keepsFailing(ad.Trouble) {
			keys = append(keys, f.store.Bulk.LedgerKey(ad.Ad))
		}
	}
	return keys, err
}

// hasLastingGap reports whether the indexer has been unable to read a section of a publisher's chain for a while.
func (f *failureFeed) hasLastingGap(publisher peer.ID) bool {
	return slices.ContainsFunc(f.store.ProgressSummary(publisher).Scans, func(scan store.Scan) bool {
		return keepsFailing(scan.Trouble) || f.isDown(publisher)
	})
}

// isDown reports whether a publisher has been unreachable for at least failingFor.
func (f *failureFeed) isDown(publisher peer.ID) bool {
	since := f.downSince(publisher)
	return !since.IsZero() && time.Since(since) >= failingFor
}

func keepsFailing(t store.Trouble) bool { return t.Attempts > 0 && time.Since(t.Since) >= failingFor }

// setExtra publishes a list of extra advertisements with the next update.
func (f *failureFeed) setExtra(publisher peer.ID, list extraList) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.extra[publisher] = list
}

// extraOf returns the list of extra advertisements for a role, or the zero value if there is none.
func (f *failureFeed) extraOf(role store.Assignment) extraList {
	f.mu.Lock()
	defer f.mu.Unlock()
	if list := f.extra[role.Publisher]; list.role.Equal(role.Time) {
		return list
	}
	return extraList{}
}

// publishersWithExtra returns the publishers that have a list of extra advertisements. It deletes the lists of roles that have ended.
func (f *failureFeed) publishersWithExtra() []peer.ID {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.extra, func(id peer.ID, list extraList) bool {
		role, _ := f.store.Assignment(id)
		return !list.role.Equal(role.Time)
	})
	return slices.Collect(maps.Keys(f.extra))
}

// backlog returns a publisher's oldest pending advertisements, including those that this indexer has skipped while it was frozen or a
// holder. They are in the order of the chain, so that replicas compute the same digest.
func (f *failureFeed) backlog(publisher peer.ID) ([]store.PendingAd, error) {
	pending, err := f.store.Backlog(publisher, 0, maxRetried)
	if err != nil {
		return nil, err
	}
	request, _, err := f.store.Revisit(publisher)
	if err != nil || !request.Skipped || request.All || request.Fill || request.Follow {
		return pending, err
	}
	skipped, err := f.store.AgainBacklog(publisher, request.Floor.Pos, maxRetried-len(pending))
	all := slices.Concat(skipped, pending)
	slices.SortFunc(all, func(a, b store.PendingAd) int { return cmp.Compare(a.Pos, b.Pos) })
	return all, err
}

// list returns all of a publisher's advertisements that this indexer could not fetch, and its extra advertisements if they are listed.
func (f *failureFeed) list(publisher peer.ID) (failedAds, error) {
	keys, digest := f.store.Rejections.GivenUp(publisher)
	retried, err := f.retriedAds(publisher)
	list := failedAds{GivenUp: digest, Retried: digestOf(retried), Keys: append(keys, retried...)}
	role, _ := f.store.Assignment(publisher)
	if extra := f.extraOf(role); extra.digest != "" {
		list.Extra = &extra.ads
	}
	return list, err
}

// digestOf returns the digest of the ledger keys of advertisements, or "" if there are none.
func digestOf(keys [][]byte) string {
	if len(keys) == 0 {
		return ""
	}
	sum := sha256.Sum256(bytes.Join(keys, nil))
	return hex.EncodeToString(sum[:8])
}

// Retried returns the value of admin.PublisherRole.Retried.
func (r *Repairer) Retried(role store.RoleState) string {
	if role.Pending == 0 || role.Pending > maxRetried || role.Walks > 0 || role.Uncounted() || role.Filling {
		return ""
	}
	if role.LastError == "" && !r.cfg.Policy.Pool().Denies(role.Publisher) {
		return ""
	}
	keys, err := r.failed.retriedAds(role.Publisher)
	if err != nil || len(keys) != role.Pending { // health reports an unreadable store
		return ""
	}
	return digestOf(keys)
}
