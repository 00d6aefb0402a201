package policy

import (
	"maps"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// isRelay reports whether a follower has recorded id as the publisher of provider.
func (p *policy) isRelay(id, provider peer.ID) bool {
	relay := poolpolicy.Relay{Publisher: id, Provider: provider}
	return p.relays[relay] || p.pool.HasRelay(relay)
}

// acceptsRelays reports whether only the default rule applies to third parties that publish for provider. Any other rule is the
// operator's, and takes precedence over a relay.
func (p *policy) acceptsRelays(provider peer.ID) bool {
	_, hasList := p.publishers[provider]
	return !hasList && !p.rules.Publish
}

// MaySign reports whether id may sign the advertisements of provider. Unlike MayPublish, it is false for a poolpolicy.Relay.
func (k *Keeper) MaySign(id, provider peer.ID) bool { return k.current.Load().maySign(id, provider) }

// MayFollow reports whether MayPublish is true, or would be if a follower recorded the two peers as a poolpolicy.Relay.
func (k *Keeper) MayFollow(publisher, provider peer.ID) bool {
	p := k.current.Load()
	return p.allowed(publisher) && p.allowed(provider) && (p.authorized(publisher, provider) || p.acceptsRelays(provider))
}

// SetRelays replaces the relays of the indexer's own follower, which apply in addition to those in the pool's policy. They are not
// stored. The caller must not modify the map afterwards.
func (k *Keeper) SetRelays(relays map[poolpolicy.Relay]bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.current.Load()
	if !maps.Equal(before.relays, relays) {
		after := *before
		after.relays = relays
		k.current.Store(&after)
		k.cfg.Changed(Change{before, &after})
	}
}
