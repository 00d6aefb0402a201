package conflict

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/pool"
)

const (
	// reportAfter is how long a difference must stay the same, while none of its indexers copies or merges anything. They try a merge
	// after 15 seconds, and then every 30.
	reportAfter = 2 * time.Minute
	// rememberFor is how long a discard affects the choice of the next one.
	rememberFor = 7 * 24 * time.Hour
)

// Conflict is a lasting difference between the replicas of a publisher.
type Conflict struct {
	Publisher peer.ID
	Discard   string // the host of the indexer whose replica should be discarded
}

// difference is a Conflict that may not have lasted long enough yet.
type difference struct {
	Conflict
	progress map[peer.ID]progress // by indexer
	since    time.Time
}

// Watch finds conflicts. The zero value is ready for use, and is safe for concurrent use.
type Watch struct {
	mu          sync.Mutex
	members     []pool.Seen // at the last update
	differences map[peer.ID]difference
	discarded   map[peer.ID]time.Time // by publisher
}

// NoteDiscard records that an operator has discarded a replica of the publisher.
func (w *Watch) NoteDiscard(publisher peer.ID, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.discarded == nil {
		w.discarded = make(map[peer.ID]time.Time)
	}
	w.discarded[publisher] = now
	delete(w.differences, publisher) // the new replica needs time to catch up
}

// Update returns the current conflicts, sorted by publisher. wanted returns the number of replicas that a publisher should have.
func (w *Watch) Update(members []pool.Seen, wanted func(peer.ID) int, now time.Time) (conflicts []Conflict) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.discarded, func(_ peer.ID, at time.Time) bool { return now.Sub(at) > rememberFor })
	differences := make(map[peer.ID]difference)
	for _, publisher := range w.publishersToExamine(members) {
		replicas := replicasOf(members, publisher)
		chosen, found := choose(replicas, wanted(publisher), w.discarded[publisher])
		if !found {
			continue
		}
		d := difference{Conflict{publisher, chosen.member.Host()}, make(map[peer.ID]progress), now}
		copying := false
		for _, r := range replicas {
			d.progress[r.member.ID()] = r.progress()
			copying = copying || len(r.member.Facts.Node.Copies) > 0
		}
		if before := w.differences[publisher]; maps.Equal(before.progress, d.progress) {
			// A copy postpones the report, but does not withdraw it, because it is probably for another publisher.
			if !copying || now.Sub(before.since) >= reportAfter {
				d.since = before.since
			}
		}
		differences[publisher] = d
		if now.Sub(d.since) >= reportAfter {
			conflicts = append(conflicts, d.Conflict)
		}
	}
	w.members, w.differences = members, differences
	return conflicts
}

// publishersToExamine returns the publishers that can have a difference, sorted.
func (w *Watch) publishersToExamine(members []pool.Seen) []peer.ID {
	publishers, all := pool.Changed(w.members, members)
	for _, m := range members {
		for i := 0; all && i < m.Publishers(); i++ {
			if role := m.Facts.Roles[i]; failsToFetch(role) {
				publishers = append(publishers, role.Publisher)
			}
		}
	}
	publishers = slices.AppendSeq(publishers, maps.Keys(w.differences))
	slices.Sort(publishers)
	return slices.Compact(publishers)
}
