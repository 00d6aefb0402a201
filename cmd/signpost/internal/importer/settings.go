package importer

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/configconv"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/store"
)

// carrySettings carries over the settings of storetheindex that decide which content is accepted, shown and kept. Each
// setting is written to the store, added as a flag to the printed start command, or reported in a note.
func (im *Import) carrySettings(r *Result, known storetheindex.Registry) error {
	cfg := im.from.Config
	if cfg.Discovery.UseAssigner {
		r.Flags = append(r.Flags, "--"+cliflag.AssignedOnly)
	}
	for _, s := range configconv.PollSettings(cfg.Discovery) {
		if s.Value != s.Default {
			r.Flags = append(r.Flags, "--"+s.Flag, s.Value.String())
		}
	}
	if err := im.carryPolicy(r); err != nil {
		return err
	}
	if err := im.carryPollOverrides(r, known); err != nil {
		return err
	}

	private := 0
	for _, p := range known.Providers {
		if im.publisher[p.ID] != "" && slices.ContainsFunc(slices.Concat(p.Addrs, p.PublisherAddrs), isPrivateAddr) {
			private++
		}
	}
	r.note(private > 0 && !cfg.Discovery.FilterIPs, text.Count(private, "provider")+" with private or loopback addresses: "+
		"unlike storetheindex, the indexer returns and contacts such addresses only with --"+cliflag.AllowPrivate)
	r.note(cfg.Indexer.VSNoNewMH, "Indexer.VSNoNewMH is set: multihashes that storetheindex wrote only to its dhstore are missing")
	lostWrites := "if storetheindex was ever killed, or a relayx before v1.2.0 was stopped, it lost its last writes"
	if cfg.Indexer.PebbleDisableWAL || cfg.Indexer.DisableWAL {
		lostWrites = "storetheindex ran without a write-ahead log, so it may have lost its last writes at each stop"
	}
	r.note(true, lostWrites+", and its data does not show which writes were lost: "+
		advice.AdResync.With("PEERID").String()+" restores a publisher's content")
	r.note(true, "signpost config import converts the other settings, such as listen addresses, gossip peers and the mirror")
	return nil
}

func isPrivateAddr(addr string) bool {
	parsed, err := multiaddr.NewMultiaddr(addr)
	return err == nil && !manet.IsPublicAddr(parsed)
}

// carryPolicy writes the policy of storetheindex to the new store. The caller must first set r.AnyPublisher if any
// publisher has published for another provider.
func (im *Import) carryPolicy(r *Result) error {
	policy := im.from.Config.Discovery.Policy
	rules := configconv.StoredRules(policy)
	r.AnyPublisher = r.AnyPublisher && policy.Publish
	if policy.Publish && !rules.Publish {
		r.note(r.AnyPublisher,
			"some publishers publish for other providers, which needs --"+cliflag.AnyPublisher+", or "+advice.PolicyPublish.With().String())
		r.note(!r.AnyPublisher, "storetheindex let any publisher publish for other providers, but no publisher did so; "+
			"the indexer allows this only with --"+cliflag.AnyPublisher)
	}
	blocked := 0
	for provider := range im.publisher {
		if !policy.Contains(provider) {
			blocked++
		}
	}
	r.note(blocked > 0, "the policy blocks "+text.Count(blocked, "provider")+", whose content is imported but not returned by lookups")
	r.note(!configconv.IsDefaultPolicy(rules), "the policy applies to this indexer only: "+advice.PolicyShow.With().String()+" prints it, "+
		"and doc/manual/policy.md says how to copy it to other indexers")
	encoded, err := json.Marshal(rules)
	if err != nil {
		return err
	}
	return im.to.SetPolicy(encoded)
}

// carryPollOverrides carries over the polling times that storetheindex has for individual providers. Signpost polls
// publishers, so the times are applied to each provider's publisher. If several providers share a publisher, the
// shortest times are used.
func (im *Import) carryPollOverrides(r *Result, known storetheindex.Registry) error {
	discovery := im.from.Config.Discovery
	overrides := make(map[peer.ID]storetheindex.PollOverride)
	for _, o := range discovery.PollOverrides {
		overrides[o.ProviderID] = o // storetheindex uses the last entry.
	}
	var skipped, otherDeadlines []peer.ID
	for provider, o := range overrides {
		if o.StopAfter != discovery.PollStopAfter || o.DeactivateAfter != discovery.DeactivateAfter {
			otherDeadlines = append(otherDeadlines, provider)
		}
		publisher := im.publisher[provider]
		if !known.Publishers[publisher].Reached {
			skipped = append(skipped, provider)
			continue
		}
		_, err := im.to.UpdatePublisherState(publisher, func(st *store.PublisherState) {
			st.PollInterval = shortestSet(st.PollInterval, time.Duration(o.Interval))
			st.PollRetry = shortestSet(st.PollRetry, time.Duration(o.RetryAfter))
		})
		if err != nil {
			return fmt.Errorf("set the polling times of publisher %s: %w", publisher, err)
		}
	}
	slices.Sort(skipped)
	slices.Sort(otherDeadlines)
	const named = 10
	r.note(len(skipped) > 0, "Discovery.PollOverrides is not carried over for providers that are not in this import "+
		"or whose publisher has no address: "+text.Some(skipped, named, ", "))
	r.note(len(otherDeadlines) > 0, "StopAfter and DeactivateAfter in Discovery.PollOverrides are not carried over; --"+cliflag.RemoveAfter+
		" and --"+cliflag.DeactivateAfter+" also apply to "+text.Some(otherDeadlines, named, ", "))
	return nil
}

// shortestSet returns the shorter of two durations. If the first is zero, which means unset, it returns the second.
func shortestSet(current, next time.Duration) time.Duration {
	if current == 0 {
		return next
	}
	return min(current, next)
}
