package indexer

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/store"
)

const (
	// unselectedFile, in the data directory of a standalone indexer, has the follower's decisions.
	unselectedFile = "unselected.json"
	// selectionWithin limits the wait for those decisions, because the followed index may be down.
	selectionWithin = time.Minute
)

// followOnly stops the publishers that Config.FollowOnly excludes. It implements follow.Enforcer for a standalone indexer; a member of
// a pool gets the decisions with the pool's policy.
//
// The decisions need the followed index's list. At the first start with a new selection, both kinds of indexer therefore suspend all
// stored publishers that it does not name, until the decisions arrive.
type followOnly struct {
	store  *store.Store
	policy *policy.Keeper
	path   string
	digest string

	mu        wait.Mutex
	decisions map[string]string
	suspended []peer.ID
}

func (ix *Indexer) openFollowOnly() *followOnly {
	only := ix.cfg.FollowOnly
	f := &followOnly{
		store: ix.store, policy: ix.policy, path: filepath.Join(ix.cfg.DataDir, unselectedFile), digest: poolpolicy.SelectionDigest(only),
	}
	if !ix.cfg.AssignedOnly {
		if err := durable.ReadJSON(f.path, &f.decisions); err != nil {
			ix.log.Warn("cannot read which publishers --follow-only has stopped; deciding again", "err", err)
		}
	}
	if len(only) > 0 && !f.isDecided() {
		f.suspended = slices.DeleteFunc(slices.Clone(ix.store.Publishers()), func(id peer.ID) bool { return slices.Contains(only, id) })
	}
	f.apply()
	return f
}

func (f *followOnly) isDecided() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.decisions[poolpolicy.SelectionKey] == f.digest || f.policy.Pool().Selection() == f.digest
}

// apply passes the decisions and the suspended publishers to the policy. The caller holds mu.
func (f *followOnly) apply() {
	f.suspended = slices.DeleteFunc(f.suspended, func(id peer.ID) bool {
		return f.decisions[poolpolicy.UnselectedPrefix+id.String()] != ""
	})
	f.policy.SetStopped(append(follow.StoppedIn(f.decisions), f.suspended...))
	f.policy.SetRelays(poolpolicy.RelaysIn(f.decisions))
}

// awaitDecisions ends the suspension of the undecided publishers when the decisions have arrived.
func (f *followOnly) awaitDecisions(ctx context.Context) error {
	for start := time.Now(); !f.isDecided() && time.Since(start) < selectionWithin; {
		if !wait.For(ctx, 100*time.Millisecond) {
			return nil
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.suspended = nil
	f.apply()
	return nil
}

// ChangeDecisions implements follow.Enforcer.
func (f *followOnly) ChangeDecisions(change func(map[string]string)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := make(map[string]string)
	maps.Copy(next, f.decisions)
	change(next)
	if maps.Equal(next, f.decisions) {
		return nil
	}
	if err := durable.ReplaceJSON(f.path, next); err != nil {
		return err
	}
	f.decisions = next
	f.apply()
	return nil
}

// Stops implements follow.Enforcer.
func (f *followOnly) Stops(publisher peer.ID) bool { return f.policy.Stops(publisher) }

// HasPublisher implements follow.Enforcer.
func (f *followOnly) HasPublisher(publisher peer.ID) bool {
	return len(f.store.PublisherAddrs(publisher)) > 0
}

// KnowsPublishers implements follow.Enforcer.
func (*followOnly) KnowsPublishers() bool { return true }

// MayHaveProvider implements follow.Enforcer.
func (f *followOnly) MayHaveProvider(provider peer.ID) bool {
	_, _, registered, err := f.store.ProviderEntry(provider)
	return registered || err != nil
}
