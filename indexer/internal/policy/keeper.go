// Package policy decides which publishers an indexer accepts, and for which providers they may publish.
//
// A member of a pool combines its own rules with the pool's policy (package poolpolicy). It treats a publisher that the pool denies
// like one that is unreachable, except that its content never expires: replicas are copied between indexers, so that drains
// finish and a block can be lifted without loss.
//
// The rules are an immutable value behind an atomic pointer, so lookups read them without a lock. A change is stored
// before it takes effect.
package policy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/store"
)

// Store is the part of the store that a Keeper needs.
type Store interface {
	Policy() ([]byte, error)
	SetPolicy([]byte) error
	Assignment(publisher peer.ID) (store.Assignment, bool)
}

// Config configures a Keeper.
type Config struct {
	Store Store
	// AnyPublisher sets the Publish field of the rules to true, regardless of the stored policy.
	AnyPublisher bool
	// AssignedOnly restricts the indexer to the publishers that are assigned to it.
	AssignedOnly bool
	// Pool is the pool's policy at the start. It may be nil.
	Pool *poolpolicy.Policy
	// Changed is called after each change has taken effect, and before the next change starts.
	Changed func(Change)
	Log     *slog.Logger
}

// Keeper holds the current policy. It is safe for concurrent use.
type Keeper struct {
	cfg     Config
	current atomic.Pointer[policy] // never nil
	mu      wait.Mutex             // serializes changes, including their writes to disk
	// overridden has the stored rules if Config.AnyPublisher has replaced their fields Publish and PublishExcept. Otherwise it is nil.
	overridden *admin.Policy
}

// Open loads the stored policy, or the default if there is none.
func Open(cfg Config) (*Keeper, error) {
	b, err := cfg.Store.Policy()
	if err != nil {
		return nil, err
	}
	rules := admin.Policy{Allow: true} // every peer may publish, but only for itself (doc/engineers/decisions)
	if b != nil {
		rules = admin.Policy{}
		if err := json.Unmarshal(b, &rules); err != nil {
			return nil, fmt.Errorf("read policy: %w: %w", store.ErrCorrupt, err)
		}
	}
	k := &Keeper{cfg: cfg}
	if cfg.AnyPublisher && !rules.Publish {
		k.overridden = new(rules)
		// PublishExcept lists the exceptions to Publish. While Publish is false, those are the peers that may publish
		// for others. With Publish set to true, the list would ban exactly those peers, so clear it.
		rules.Publish = true
		rules.PublishExcept = nil
	}
	p, err := combine(rules, cmp.Or(cfg.Pool, new(poolpolicy.Policy)))
	if err != nil {
		return nil, fmt.Errorf("read policy: %w", err)
	}
	k.current.Store(p)
	return k, nil
}

// Allowed reports whether the rules accept a peer as a publisher or provider.
func (k *Keeper) Allowed(id peer.ID) bool { return k.current.Load().allowed(id) }

// AllowedFromFallback reports whether lookups may return a provider that another index has found.
func (k *Keeper) AllowedFromFallback(provider peer.ID) bool {
	p := k.current.Load()
	return p.own.Allow != p.ownExcept[provider] && !p.pool.Bans(provider)
}

// MayPublish reports whether id, the publisher of a chain or the signer of an ad, may publish for provider.
func (k *Keeper) MayPublish(id, provider peer.ID) bool {
	return k.current.Load().mayPublish(id, provider)
}

// Fetches reports whether the rules let the indexer fetch from a publisher.
func (k *Keeper) Fetches(publisher peer.ID) bool { return k.current.Load().fetches(publisher) }

// Replicates reports whether the indexer accepts a peer's content from other indexers. It does not if the block is only its own,
// because it would then hide content that the pool expects it to serve.
func (k *Keeper) Replicates(id peer.ID) bool {
	p := k.current.Load()
	return p.allowed(id) || p.pool.Blocks(id)
}

// MayTakeOver is like MayPublish, for a provider that a frozen indexer hands off. The pool's list of publishers does not apply to it,
// because it was ingested before the list changed.
func (k *Keeper) MayTakeOver(publisher, provider peer.ID) bool {
	p := k.current.Load()
	return k.Replicates(publisher) && k.Replicates(provider) && (p.delegated(publisher, provider) || p.pool.HasDelegated(provider))
}

// Responsible reports whether the indexer is responsible for a publisher, regardless of the rules. A standalone indexer
// is responsible for all publishers. A member of a pool is responsible only for its assigned publishers.
func (k *Keeper) Responsible(publisher peer.ID) bool {
	if !k.cfg.AssignedOnly {
		return true
	}
	_, assigned := k.cfg.Store.Assignment(publisher)
	return assigned
}

// Admit returns message.ErrNotAllowed if the rules or the assignments exclude the publisher.
func (k *Keeper) Admit(publisher peer.ID) error {
	if !k.Fetches(publisher) || !k.Responsible(publisher) {
		return message.ErrNotAllowed
	}
	return nil
}

// Rules returns the rules in effect, including the pool's. The caller must not modify their slices.
func (k *Keeper) Rules() admin.Policy { return k.current.Load().rules }

// OwnRules is like Rules, but omits the pool's rules.
func (k *Keeper) OwnRules() admin.Policy { return k.current.Load().own }

// Pool returns the pool's policy, which is empty if the indexer has never been in a pool.
func (k *Keeper) Pool() *poolpolicy.Policy { return k.current.Load().pool }

// setPool replaces the pool's policy.
func (k *Keeper) setPool(pool *poolpolicy.Policy) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.current.Load()
	if pool.Digest() == before.pool.Digest() {
		return
	}
	after, _ := combine(before.own, pool) // both have been validated
	after.stopped = before.stopped
	k.current.Store(after)
	k.cfg.Changed(Change{before, after})
	k.cfg.Log.Info("the pool's policy has changed", "blocked", len(pool.Blocked()), "delegations", len(pool.Delegations()))
}

// SetStopped replaces the publishers from which the indexer fetches nothing because of --follow-only, apart from those in the pool's
// policy. Their content stays visible. The list is not stored.
func (k *Keeper) SetStopped(publishers []peer.ID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.current.Load()
	after := *before
	after.stopped = peerSet(publishers)
	if !maps.Equal(before.stopped, after.stopped) {
		k.current.Store(&after)
		k.cfg.Changed(Change{before, &after})
	}
}

// Stops reports whether the last call of SetStopped included a publisher.
func (k *Keeper) Stops(publisher peer.ID) bool { return k.current.Load().stopped[publisher] }

// SetRules replaces the indexer's own rules. It rejects rules with more than admin.MaxPolicyEntries peers.
func (k *Keeper) SetRules(rules admin.Policy) error {
	if err := checkSize(rules); err != nil {
		return err
	}
	return k.update(func(admin.Policy) admin.Policy { return rules })
}

// SetAllowed allows or blocks one peer.
func (k *Keeper) SetAllowed(id peer.ID, allow bool) error {
	return k.update(func(rules admin.Policy) admin.Policy { return withAllowed(rules, id, allow) })
}

// update applies a change to the rules, and then stores and activates the result.
func (k *Keeper) update(edit func(admin.Policy) admin.Policy) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.current.Load()
	rules := edit(before.own)
	if k.cfg.AnyPublisher && !rules.Publish {
		return fmt.Errorf("%w: this indexer runs with --any-publisher, so Publish must be true", admin.ErrBadRequest)
	}
	after, err := combine(rules, before.pool)
	if err != nil {
		return err
	}
	b, err := json.Marshal(k.storable(rules))
	if err != nil {
		return err
	}
	if err := k.cfg.Store.SetPolicy(b); err != nil {
		return err
	}
	after.stopped = before.stopped
	k.current.Store(after)
	k.cfg.Changed(Change{before, after})
	k.cfg.Log.Warn("policy changed on request", "policy", string(b[:min(len(b), 1000)]))
	return nil
}

// storable returns rules without the effect of Config.AnyPublisher, which must end with that setting. The exceptions that were added in
// the meantime are banned peers. They need not be stored as exceptions, but must not stay in the list of allowed ones.
func (k *Keeper) storable(rules admin.Policy) admin.Policy {
	if k.overridden != nil {
		isBanned := func(id peer.ID) bool { return slices.Contains(rules.PublishExcept, id) }
		rules.PublishExcept = slices.DeleteFunc(slices.Clone(k.overridden.PublishExcept), isBanned)
		rules.Publish = false
	}
	return rules
}

// Change describes one change of the rules.
type Change struct{ before, after *policy }

// Blocked returns the peers that were allowed before the change and are blocked or denied after it. It checks the known
// publishers, and also the peers in the new rules' AllowExcept list, because such a peer may be in its first sync and
// not known yet. The result may contain duplicates.
func (c Change) Blocked(known iter.Seq[peer.ID]) []peer.ID {
	candidates := slices.AppendSeq(slices.Collect(known), maps.Keys(c.after.allowExcept))
	return slices.DeleteFunc(candidates, func(id peer.ID) bool { return !c.before.fetches(id) || c.after.fetches(id) })
}

// Unblocked is like Blocked, but returns the peers that were blocked before the change and are allowed after it.
func (c Change) Unblocked(known iter.Seq[peer.ID]) []peer.ID {
	return Change{before: c.after, after: c.before}.Blocked(known)
}
