package policy

import (
	"fmt"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// policy decides which publishers may publish for which providers. It is immutable; a change creates a new policy.
type policy struct {
	rules         admin.Policy // in effect
	own           admin.Policy // the part of rules that is stored at this indexer
	pool          *poolpolicy.Policy
	stopped       map[peer.ID]bool          // see Keeper.SetStopped
	relays        map[poolpolicy.Relay]bool // see Keeper.SetRelays
	allowExcept   map[peer.ID]bool
	ownExcept     map[peer.ID]bool // own.AllowExcept
	publishExcept map[peer.ID]bool
	publishers    map[peer.ID]publisherSet // by provider
	digest        func() string
}

// publisherSet defines which peers may publish for one provider. If allowByDefault is true, all peers except the listed
// ones may publish. Otherwise only the listed peers may.
type publisherSet struct {
	allowByDefault bool
	listed         map[peer.ID]bool
}

// combine returns the policy of an indexer with the given rules of its own, in a pool with the given policy.
func combine(own admin.Policy, pool *poolpolicy.Policy) (*policy, error) {
	if _, err := newPolicy(own); err != nil { // the pool's rules could mask an invalid one
		return nil, err
	}
	p, err := newPolicy(poolpolicy.Combine(own, pool.Blocked(), pool.Delegations()))
	if err != nil {
		return nil, err
	}
	p.own, p.ownExcept, p.pool = own, peerSet(own.AllowExcept), pool
	return p, nil
}

// newPolicy validates rules and indexes them for lookups.
func newPolicy(rules admin.Policy) (*policy, error) {
	p := &policy{
		rules:       rules,
		own:         rules,
		ownExcept:   peerSet(rules.AllowExcept),
		pool:        new(poolpolicy.Policy),
		allowExcept: peerSet(rules.AllowExcept), publishExcept: peerSet(rules.PublishExcept),
		publishers: make(map[peer.ID]publisherSet),
	}
	p.digest = sync.OnceValue(p.computeDigest)
	all := [][]peer.ID{rules.AllowExcept, rules.PublishExcept}
	for _, l := range rules.Publishers {
		if _, repeated := p.publishers[l.Provider]; repeated {
			return nil, fmt.Errorf("%w: two lists of publishers for provider %s", admin.ErrBadRequest, l.Provider)
		}
		if l.Anyone && len(l.Publishers) > 0 || !l.Anyone && len(l.Except) > 0 {
			return nil, fmt.Errorf("%w: provider %s: give either Publishers, or Anyone with Except", admin.ErrBadRequest, l.Provider)
		}
		listed := slices.Concat(l.Publishers, l.Except)
		p.publishers[l.Provider] = publisherSet{allowByDefault: l.Anyone, listed: peerSet(listed)}
		all = append(all, []peer.ID{l.Provider}, listed)
	}
	for _, ids := range all {
		if slices.ContainsFunc(ids, func(id peer.ID) bool { return id.Validate() != nil }) {
			return nil, fmt.Errorf("%w: policy with an empty peer ID", admin.ErrBadRequest)
		}
	}
	return p, nil
}

// checkSize returns an error if a policy that arrives over HTTP lists too many peers. The limit does not apply to an
// imported policy, or to adding a single peer.
func checkSize(rules admin.Policy) error {
	n := len(rules.AllowExcept) + len(rules.PublishExcept)
	for _, l := range rules.Publishers {
		n += 1 + len(l.Publishers) + len(l.Except)
	}
	if n > admin.MaxPolicyEntries {
		return fmt.Errorf("%w: the policy lists %d peers, want at most %d", admin.ErrBadRequest, n, admin.MaxPolicyEntries)
	}
	return nil
}

func peerSet(ids []peer.ID) map[peer.ID]bool {
	set := make(map[peer.ID]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// allowed reports whether a peer is accepted as a publisher or provider.
func (p *policy) allowed(id peer.ID) bool {
	if p.allowExcept[id] {
		return !p.rules.Allow
	}
	return p.rules.Allow
}

// fetches reports whether the indexer may fetch from a publisher.
func (p *policy) fetches(id peer.ID) bool {
	return p.allowed(id) && !p.pool.Denies(id) && !p.stopped[id]
}

// mayPublish reports whether the chain of id may have advertisements of provider.
func (p *policy) mayPublish(id, provider peer.ID) bool {
	return p.allowed(id) && p.allowed(provider) && p.delegated(id, provider)
}

// maySign reports whether id may sign the advertisements of provider.
func (p *policy) maySign(id, provider peer.ID) bool {
	return p.allowed(id) && p.allowed(provider) && p.authorized(id, provider)
}

// delegated is like mayPublish, but ignores blocks.
func (p *policy) delegated(id, provider peer.ID) bool {
	return p.authorized(id, provider) || p.isRelay(id, provider) && p.acceptsRelays(provider)
}

// authorized is like maySign, but ignores blocks.
func (p *policy) authorized(id, provider peer.ID) bool {
	if id == provider {
		return true
	}
	if set, ok := p.publishers[provider]; ok {
		return set.allowByDefault != set.listed[id]
	}
	if p.publishExcept[id] {
		return !p.rules.Publish
	}
	return p.rules.Publish
}

// withAllowed returns a copy of rules in which id is allowed or blocked.
func withAllowed(rules admin.Policy, id peer.ID, allow bool) admin.Policy {
	except := slices.DeleteFunc(slices.Clone(rules.AllowExcept), func(e peer.ID) bool { return e == id })
	if allow != rules.Allow {
		except = append(except, id)
	}
	rules.AllowExcept = except
	return rules
}
