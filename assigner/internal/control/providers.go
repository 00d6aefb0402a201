package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// This file has the commands that change the pool's policy for a provider.

const (
	maxProviderRules = 10_000 // blocks, and publishers in all delegations
	maxDelegates     = 100    // publishers of one provider
	// deletedWithin is how long running indexers need to delete a provider, and to report that.
	deletedWithin = 6 * time.Second
	// ownRulesWithin limits the calls that change the indexers' own policies.
	ownRulesWithin = 3 * time.Second
)

// ownRules is the part of an indexer's admin API that concerns its own policy.
type ownRules interface {
	admin.Registry
	RemoveProvider(ctx context.Context, provider peer.ID) error
}

// providerRule is a parsed command about a provider.
type providerRule struct {
	provider      peer.ID
	prefix, value string // of the replicated entry; an empty value deletes it
	summary       string
	// applyTo makes the same change in an indexer's own policy.
	applyTo func(context.Context, ownRules) error
}

func parseProviderRule(r *request) providerRule {
	id := r.peer("provider: ", r.value("provider"))
	r.event.Publisher = id
	rule := providerRule{provider: id, prefix: poolpolicy.BlockPrefix}
	switch action := r.value("action"); action {
	case "block":
		rule.value = poolpolicy.Hide
		rule.summary = fmt.Sprintf("blocked %s in the whole pool", id)
		rule.applyTo = func(ctx context.Context, ix ownRules) error { return ix.Block(ctx, id) }
	case "delete":
		rule.value = poolpolicy.Delete
		rule.summary = fmt.Sprintf("blocked %s in the whole pool, and every indexer deletes its content", id)
		rule.applyTo = func(ctx context.Context, ix ownRules) error { return blockAndRemove(ctx, ix, id) }
	case "evict":
		rule.value = poolpolicy.Evict
		rule.summary = fmt.Sprintf("every indexer blocks %s and deletes its content, but --fallback still finds it", id)
		rule.applyTo = func(ctx context.Context, ix ownRules) error { return blockAndRemove(ctx, ix, id) }
	case "allow":
		rule.summary = fmt.Sprintf("allowed %s in the whole pool", id)
		if r.ctl.Requests.Policy().Deletes(id) {
			rule.summary += r.suggest("; to index its deleted content again, run %s", advice.AdResync.With())
		}
		if !r.ctl.Requests.Current().Policy.Allows(id) {
			rule.summary += r.suggest("; as a publisher, it stays denied until you run %s", advice.PoolAllow.With(id))
		}
		rule.applyTo = func(ctx context.Context, ix ownRules) error { return ix.Allow(ctx, id) }
	case "delegate":
		list := admin.PublisherList{Provider: id, Publishers: r.delegates()}
		rule.prefix, rule.value = poolpolicy.DelegatePrefix, poolpolicy.DelegateTo(list.Publishers)
		rule.summary = fmt.Sprintf("provider %s now allows %s to publish on its behalf, in the whole pool",
			id, text.Count(len(list.Publishers), "publisher"))
		rule.applyTo = func(ctx context.Context, ix ownRules) error { return replacePublishers(ctx, ix, id, list) }
	case "undelegate":
		rule.prefix = poolpolicy.DelegatePrefix
		rule.summary = fmt.Sprintf("the default rule decides who may publish for provider %s, in the whole pool", id)
		rule.applyTo = func(ctx context.Context, ix ownRules) error { return replacePublishers(ctx, ix, id) }
	default:
		r.invalid("action=%.40q: want block, delete, evict, allow, delegate or undelegate", action)
	}
	return rule
}

// delegates parses the "publishers" parameter, which is a comma-separated list.
func (r *request) delegates() (ids []peer.ID) {
	for word := range strings.FieldsFuncSeq(r.value("publishers"), func(c rune) bool { return c == ',' }) {
		if len(ids) == maxDelegates {
			r.invalid("want at most %d publishers", maxDelegates)
			return nil
		}
		ids = append(ids, r.peer("publishers: ", word))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// store puts the rule among the replicated values with its prefix.
func (rule providerRule) store(values map[string]string) error {
	key := rule.prefix + rule.provider.String()
	if rule.value == "" {
		delete(values, key)
		return nil
	}
	if rule.prefix == poolpolicy.BlockPrefix {
		rule.value = poolpolicy.AddBlock(values[key], rule.value)
	}
	values[key] = rule.value
	size := 0
	for _, value := range values {
		size += max(strings.Count(value, " "), 1)
	}
	if size > maxProviderRules {
		return fmt.Errorf("%w: the limit of %d rules of this kind is reached: remove some first", admin.ErrRefused, maxProviderRules)
	}
	return nil
}

// changeProvider executes a command about a provider.
func (ctl *Controller) changeProvider(r *request) (Done, error) {
	rule := parseProviderRule(r)
	done := Done{Text: rule.summary, DryRun: r.boolParam("dry-run", true)}
	if r.err != nil || done.DryRun {
		return done, r.err
	}
	if err := ctl.requireApproval(r); err != nil {
		return done, err
	}
	if rule.prefix == poolpolicy.BlockPrefix && rule.value == "" && ctl.Requests.Policy().Deletes(rule.provider) {
		if err := ctl.awaitDeletions(r.Context()); err != nil {
			return done, err
		}
	}
	r.changesIntents = true
	if err := ctl.Requests.ChangeValues(rule.prefix, rule.store); err != nil {
		return done, err
	}
	done.Note = ctl.changeOwnRules(r.Context(), rule)
	return done, nil
}

// awaitDeletions returns an error unless all members have made the deletions of the current policy. If a deletion were lifted earlier,
// a member could return with the content.
func (ctl *Controller) awaitDeletions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, deletedWithin)
	defer cancel()
	var pending []string
	for range wait.Ticks(ctx, 100*time.Millisecond) {
		pending = nil
		for _, m := range ctl.Pool.Registry.Members(time.Now()) {
			if !m.LostDisk && m.Moved == "" && !ignoresPolicy(m) && !hasApplied(m, ctl.Requests.Policy()) {
				pending = append(pending, m.Host())
			}
		}
		if len(pending) == 0 {
			return nil
		}
	}
	return fmt.Errorf("%w: the deleted content may still be on %s, and would come back: start those indexers or remove them from the "+
		"pool, and try again", admin.ErrRefused, listHosts(pending))
}

// ignoresPolicy reports whether a member responds, and does not support the pool's policy, as with storetheindex.
func ignoresPolicy(m pool.Seen) bool { return m.Up && m.Facts.Node.Rules == nil }

// changeOwnRules applies a rule to the indexers' own policies where the replicated entry is not enough: storetheindex ignores the entry,
// and lifting a rule must also lift the indexers' own. It returns a note for the operator, or "". Health reports what it has missed.
func (ctl *Controller) changeOwnRules(ctx context.Context, rule providerRule) (note string) {
	ctx, cancel := context.WithTimeout(ctx, ownRulesWithin)
	defer cancel()
	members := slices.DeleteFunc(ctl.Pool.Registry.Members(time.Now()), func(m pool.Seen) bool {
		return m.LostDisk || m.Moved != "" || rule.value != "" && !ignoresPolicy(m)
	})
	_, errs := fetch.All(members, len(members), func(m pool.Seen) (struct{}, error) {
		ix, ok := m.Client.(ownRules)
		if !ok || !m.Up {
			return struct{}{}, admin.ErrUnavailable
		}
		return struct{}{}, rule.applyTo(ctx, ix)
	})
	var missed []string
	for i, m := range members {
		if errs[i] != nil {
			missed = append(missed, m.Host())
		}
	}
	switch {
	case len(missed) == 0:
		return ""
	case rule.value == "":
		return "a rule that was set only for " + listHosts(missed) + " would stay there; if there is one, repeat the command later"
	}
	return "not applied on " + listHosts(missed) + ", which does not support the pool's policy"
}

func blockAndRemove(ctx context.Context, ix ownRules, provider peer.ID) error {
	if err := ix.Block(ctx, provider); err != nil {
		return err
	}
	if err := ix.RemoveProvider(ctx, provider); !errors.Is(err, admin.ErrNotFound) {
		return err
	}
	return nil
}

// replacePublishers replaces an indexer's own list of publishers for a provider with the given one, if any.
func replacePublishers(ctx context.Context, ix ownRules, provider peer.ID, list ...admin.PublisherList) error {
	own, err := ix.Policy(ctx)
	if err != nil {
		return err
	}
	own.Publishers = slices.DeleteFunc(own.Publishers, func(l admin.PublisherList) bool { return l.Provider == provider })
	own.Publishers = append(own.Publishers, list...)
	return ix.SetPolicy(ctx, own)
}
