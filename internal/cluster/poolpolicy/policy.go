// Package poolpolicy interprets the replicated intents that form a pool's policy: which publishers it denies, which providers it blocks
// or deletes, and who may publish for a provider.
//
// The policy has no storage of its own. It consists of these entries of the pool state (package poolstate):
//
//	key                 value
//	policy              "policy deny", if publishers are denied by default
//	except PUBLISHER    the key; under "policy deny", followed by " (allowed)"
//	block PROVIDER      "hide", "delete" or "evict"
//	delegate PROVIDER   "to", followed by the publishers
//	unselected ...      see UnselectedPrefix
//	expired PUBLISHER   see ExpiredPrefix
//
// The last four kinds are not lines of the intents file.
//
// Assigners send the entries to the indexers, which apply them. An indexer can miss a change, so frontends also remove blocked providers
// from all results (see [Tracker]). A block is therefore in effect at a frontend if any daemon that it reaches knows of the block.
package poolpolicy

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// The keys and values of the entries.
const (
	defaultKey    = "policy"
	denyByDefault = "policy deny"
	exceptPrefix  = "except "
	allowedSuffix = " (allowed)"

	BlockPrefix = "block "
	Hide        = "hide"
	Delete      = "delete"
	Evict       = "evict" // like Delete, but only to free space

	DelegatePrefix = "delegate "
	delegateWord   = "to" // keeps an empty list from being a tombstone
)

// DelegateTo returns the value of an entry with DelegatePrefix.
func DelegateTo(publishers []peer.ID) string {
	return strings.Join(append([]string{delegateWord}, text.All(publishers)...), " ")
}

// Policy is an immutable version of a pool's policy. The zero value restricts nothing.
type Policy struct {
	entries poolstate.Set // includes tombstones, and the pool's identity
	digest  string

	lacksFollowed bool
	denyByDefault bool
	except        map[peer.ID]bool
	blocks        map[peer.ID]string // Hide, Delete or Evict
	stopped       map[peer.ID]bool
	relays        map[Relay]bool
	expired       map[peer.ID]segment.Time
	delegations   []admin.PublisherList

	encode  sync.Once
	encoded []byte // see Handler
}

// Of returns the policy in a pool state. It ignores invalid entries.
func Of(state poolstate.Set) *Policy {
	p := &Policy{
		entries:       make(poolstate.Set),
		denyByDefault: state[defaultKey].Value == denyByDefault,
		except:        make(map[peer.ID]bool),
		stopped:       make(map[peer.ID]bool),
		relays:        make(map[Relay]bool),
		expired:       make(map[peer.ID]segment.Time),
		blocks:        make(map[peer.ID]string),
	}
	for key, e := range state {
		if key == defaultKey || key == SelectionKey || key == SyncKey || p.addRelay(key, e.Value) || p.addRule(key, e.Value) {
			p.entries[key] = e
		}
	}
	p.lacksFollowed = state[SyncKey].Value == Lacking
	slices.SortFunc(p.delegations, func(a, b admin.PublisherList) int { return cmp.Compare(a.Provider, b.Provider) })
	if len(p.entries) > 0 {
		p.digest = p.entries.Digest()
	}
	for key := range state.Values(poolstate.PoolPrefix) {
		p.entries[key] = state[key]
	}
	return p
}

// addRule applies an entry about one peer, and reports whether its key belongs to the policy.
func (p *Policy) addRule(key, value string) bool {
	kind, subject, _ := strings.Cut(key, " ")
	prefix := kind + " "
	if !slices.Contains([]string{exceptPrefix, BlockPrefix, DelegatePrefix, UnselectedPrefix, ExpiredPrefix}, prefix) {
		return false
	}
	id, err := userinput.StoredPeerID(subject)
	if err != nil || id.String() != subject { // no command could delete an entry with another form of the ID
		return false
	}
	switch {
	case value == "":
	case prefix == UnselectedPrefix:
		if value == Stopped {
			p.stopped[id] = true
		}
	case prefix == ExpiredPrefix:
		p.expired[id] = parseExpiry(value)
	case prefix == BlockPrefix:
		p.blocks[id] = value
	case prefix == DelegatePrefix:
		list := admin.PublisherList{Provider: id}
		for word := range strings.FieldsSeq(strings.TrimPrefix(value, delegateWord)) {
			if publisher, err := userinput.StoredPeerID(word); err == nil {
				list.Publishers = append(list.Publishers, publisher)
			}
		}
		p.delegations = append(p.delegations, list)
	case strings.HasSuffix(value, allowedSuffix) == p.denyByDefault:
		p.except[id] = true
	}
	return true
}

// Digest identifies the version of the policy. It is empty if the pool has never had a rule.
func (p *Policy) Digest() string { return p.digest }

// IsEmpty reports whether the policy has no rule.
func (p *Policy) IsEmpty() bool {
	return !p.denyByDefault && len(p.except)+len(p.blocks)+len(p.delegations)+len(p.stopped) == 0
}

// Denies reports whether the pool must fetch nothing from a publisher, because it is denied, blocked or stopped.
func (p *Policy) Denies(publisher peer.ID) bool {
	return p.denyByDefault != p.except[publisher] || p.Blocks(publisher) || p.Stops(publisher)
}

// Blocks reports whether lookups must omit a provider.
func (p *Policy) Blocks(provider peer.ID) bool { return p.blocks[provider] != "" }

// Deletes reports whether indexers must delete a provider's content. Such a provider is also blocked.
func (p *Policy) Deletes(provider peer.ID) bool {
	return p.blocks[provider] == Delete || p.blocks[provider] == Evict
}

// Bans reports whether lookups must omit a provider even from the results of another index.
func (p *Policy) Bans(provider peer.ID) bool {
	return p.Blocks(provider) && p.blocks[provider] != Evict
}

// AddBlock returns the value of an entry with BlockPrefix after a further command. A command neither lifts a ban, nor cancels a deletion
// that an absent indexer has yet to make.
func AddBlock(current, added string) string {
	if current == "" || current == added {
		return added
	}
	return Delete
}

// Named returns the peers that are denied, allowed, blocked or stopped individually, in any order and possibly twice.
func (p *Policy) Named() []peer.ID {
	named := slices.AppendSeq(slices.Collect(maps.Keys(p.except)), maps.Keys(p.blocks))
	return slices.AppendSeq(named, maps.Keys(p.stopped))
}

// Admission returns whether publishers are denied by default, and the exceptions to that default in sorted order.
func (p *Policy) Admission() (deny bool, except []peer.ID) {
	return p.denyByDefault, slices.Sorted(maps.Keys(p.except))
}

// Blocked returns the blocked providers in sorted order.
func (p *Policy) Blocked() []peer.ID { return slices.Sorted(maps.Keys(p.blocks)) }

// Deleted returns the deleted providers in sorted order.
func (p *Policy) Deleted() []peer.ID {
	return slices.DeleteFunc(p.Blocked(), func(id peer.ID) bool { return !p.Deletes(id) })
}

// Delegations returns who may publish for which providers. The caller must not modify the result.
func (p *Policy) Delegations() []admin.PublisherList { return p.delegations }

// Forbids reports whether the pool has a list of publishers for the provider, and it omits the given third party.
func (p *Policy) Forbids(publisher, provider peer.ID) bool {
	n, found := slices.BinarySearchFunc(p.delegations, provider, func(l admin.PublisherList, id peer.ID) int {
		return cmp.Compare(l.Provider, id)
	})
	return found && publisher != provider && !slices.Contains(p.delegations[n].Publishers, publisher)
}

// HasDelegated reports whether the pool has a list of publishers for a provider, or had one earlier.
func (p *Policy) HasDelegated(provider peer.ID) bool {
	return p.entries[DelegatePrefix+provider.String()].Stamp > 0
}

// Combine returns the rules that are in effect at an indexer, given its own and the pool's. A peer is blocked if either blocks it. The
// pool's list of publishers for a provider replaces the indexer's.
func Combine(own admin.Policy, blocked []peer.ID, delegations []admin.PublisherList) admin.Policy {
	isBlocked, isDelegated := make(map[peer.ID]bool), make(map[peer.ID]bool)
	for _, id := range blocked {
		isBlocked[id] = true
	}
	for _, list := range delegations {
		isDelegated[list.Provider] = true
	}
	rules := own
	rules.AllowExcept = slices.DeleteFunc(slices.Clone(own.AllowExcept), func(id peer.ID) bool { return isBlocked[id] })
	if own.Allow {
		rules.AllowExcept = append(rules.AllowExcept, blocked...)
	}
	rules.Publishers = slices.DeleteFunc(slices.Clone(own.Publishers), func(l admin.PublisherList) bool { return isDelegated[l.Provider] })
	rules.Publishers = append(rules.Publishers, delegations...)
	return rules
}
