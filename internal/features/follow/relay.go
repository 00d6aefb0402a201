package follow

// This file admits the providers whose advertisements a third party publishes.
//
// By default, only a provider's own chain may have its advertisements, because the signature omits the context ID, and anyone could replay
// an advertisement with another one. A follower relies on the followed index for one thing: which publisher has a provider's chain. It
// records the pair as a poolpolicy.Relay, and the provider must still have signed each advertisement. A provider that has a chain of its
// own at the local index gets no relay, so the followed index cannot expose its content to a replay.

import (
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/content/rejected"
)

// maxRelays limits the stored relays. Further providers are left out.
const maxRelays = 10_000

var (
	errRelaysSpreading = errors.New("its providers were just admitted, which may not have reached all indexers yet")
	errChainsUnknown   = errors.New("it is not known yet whether its providers have chains of their own")
)

// missingRelays returns the relays for a publisher's providers that the policy allows, and that are not stored.
func (s *selector) missingRelays(publisher peer.ID, h *hint) (missing []poolpolicy.Relay) {
	if s.enforcer == nil {
		return nil
	}
	stored := *s.relays.Load()
	for _, p := range h.providers {
		relay := poolpolicy.Relay{Publisher: publisher, Provider: p.id}
		if p.id != publisher && !stored[relay] && len(stored)+len(missing) < maxRelays && s.site.Allows(publisher, p.id) {
			missing = append(missing, relay)
		}
	}
	return missing
}

// admitRelays stores the relays of a publisher that has served a signed head. It reports whether it has added any.
func (s *selector) admitRelays(publisher peer.ID, h *hint) (added bool, err error) {
	missing := s.missingRelays(publisher, h)
	if len(missing) == 0 {
		return false, nil
	}
	if !s.enforcer.KnowsPublishers() {
		return false, errChainsUnknown
	}
	progressOf := s.site.Progress()
	missing = slices.DeleteFunc(missing, func(r poolpolicy.Relay) bool {
		own := progressOf(r.Provider)
		return own.Done > 0 || own.Pending > 0
	})
	err = s.change(func(values map[string]string) {
		room := maxRelays - len(*s.relays.Load())
		for _, relay := range missing[:max(min(len(missing), room), 0)] {
			added = added || values[relay.Key()] == ""
			values[relay.Key()] = poolpolicy.Relayed
		}
	})
	return added && err == nil, err
}

// staleRelays returns the relays whose publishers neither a followed index nor the local index has any more.
func (s *selector) staleRelays(isListed func(publisher peer.ID) bool) (stale []poolpolicy.Relay) {
	if !s.enforcer.KnowsPublishers() {
		return nil
	}
	for relay := range *s.relays.Load() {
		if !isListed(relay.Publisher) && !s.enforcer.HasPublisher(relay.Publisher) {
			stale = append(stale, relay)
		}
	}
	return stale
}

// describeLeftOut names a listed provider whose advertisements the policy has rejected, although no rule of the operator excludes it. It
// returns "" if there is none.
func describeLeftOut(publisher peer.ID, h *hint, p Progress, site Site) string {
	for i := range p.Readings {
		o := &p.Readings[i].Obstacles
		if !o.ByPolicy {
			continue
		}
		cause := rejected.CauseOf(o.Reason) // the most frequent one, which may name no provider
		for _, listed := range h.providers {
			switch {
			case cause.Policy && cause.Provider != listed.id, !site.Allows(publisher, listed.id):
			case cause.IsSigner:
				return fmt.Sprintf("%s signs for provider %s", cause.Actor, listed.id)
			case cause.Policy || listed.id != publisher:
				return fmt.Sprintf("%s publishes for provider %s", publisher, listed.id)
			}
		}
	}
	return ""
}
