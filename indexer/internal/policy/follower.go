package policy

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

const (
	// A starting indexer asks up to maxAsked members for the pool's policy, and waits for membersWithin.
	maxAsked      = 8
	membersWithin = time.Second
	// assignerWithin is how long it then waits for an assigner, if no member has answered. That is the longest interval at which an
	// assigner polls an indexer that was down.
	assignerWithin = 5 * time.Second
)

// Follower applies the pool's policy to a Keeper. It is safe for concurrent use.
//
// The policy comes from the indexer's copy of the intents. That copy may be outdated after a start, and the assigners may be down, so
// the Follower first asks other members. It keeps their answers only in memory, because only assigners may write the intents.
type Follower struct {
	keeper *Keeper
	state  *poolstate.Store

	asked   chan struct{} // closed when the other members have been asked
	settled chan struct{} // closed when Start returns
	synced  chan struct{} // capacity 1; signals that an assigner has sent or confirmed the intents

	mu      wait.Mutex      // guards the fields below; held while the policy changes
	heard   []poolstate.Set // the answers of other members
	applied string          // digest of the intents at the last update
}

// Follow returns a Follower that applies each change of state.
func Follow(keeper *Keeper, state *poolstate.Store) *Follower {
	f := &Follower{keeper: keeper, state: state, asked: make(chan struct{}), settled: make(chan struct{}), synced: make(chan struct{}, 1)}
	state.Synced = func() {
		f.update(nil)
		wait.Wake(f.synced)
	}
	return f
}

// update applies the stored intents and the answers of other members, to which it adds the given ones.
func (f *Follower) update(answers []poolstate.Set) {
	f.mu.Lock()
	defer f.mu.Unlock()
	entries, digest := f.state.Entries()
	if digest == f.applied && len(answers) == 0 {
		return
	}
	f.applied = digest
	f.heard = slices.DeleteFunc(append(f.heard, answers...), func(answer poolstate.Set) bool {
		return entries.Foreign(answer) || len(answer.Newer(entries)) == 0
	})
	for _, answer := range f.heard {
		entries = entries.Merge(answer)
	}
	f.keeper.setPool(poolpolicy.Of(entries))
}

// Start learns of the changes that the indexer has missed while it was down. members has the find URLs of the other indexers. If no
// daemon responds in time, the stored policy stays in effect. Start must be called once.
func (f *Follower) Start(ctx context.Context, members map[peer.ID]string, hc *http.Client) {
	defer close(f.settled)
	answers := askMembers(ctx, slices.Collect(maps.Values(members)), hc)
	f.update(answers)
	close(f.asked)
	if entries, _ := f.state.Entries(); len(answers) == 0 && len(entries) > 0 {
		wait.Or(ctx, assignerWithin, f.synced)
	}
}

// askMembers returns the policies of the members that respond.
func askMembers(ctx context.Context, urls []string, hc *http.Client) (answers []poolstate.Set) {
	defer hc.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, membersWithin)
	defer cancel()
	copies, errs := fetch.All(urls[:min(len(urls), maxAsked)], maxAsked, func(url string) (poolstate.Copy, error) {
		server, err := fetch.At(url, hc, "")
		if err != nil {
			return poolstate.Copy{}, err
		}
		return poolpolicy.Fetch(ctx, server)
	})
	for i, c := range copies {
		if errs[i] == nil {
			answers = append(answers, c.Entries)
		}
	}
	return answers
}

// Await waits until Start has returned. It returns immediately if f is nil.
func (f *Follower) Await() {
	if f != nil {
		<-f.settled
	}
}

// Gate delays the requests to next until the other members have been asked. It returns next if f is nil.
func (f *Follower) Gate(next http.Handler) http.Handler {
	if f == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-f.asked: // unlike a blocking receive, this takes no lock
		default:
			<-f.asked
		}
		next.ServeHTTP(w, r)
	})
}
