package poolpolicy

import (
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

const (
	relayPrefix = UnselectedPrefix + "relay "
	// Relayed is the value of the entry of a Relay.
	Relayed = "relayed"
)

// Relay is a third party that a followed index lists as the publisher of a provider. Its chain may have advertisements that the provider
// has signed. Unlike a publisher that an operator names, it may not sign for the provider.
type Relay struct{ Publisher, Provider peer.ID }

// Key returns the key of the relay's entry.
func (r Relay) Key() string { return relayPrefix + r.Publisher.String() + " " + r.Provider.String() }

// parseRelay is the inverse of Relay.Key.
func parseRelay(key string) (r Relay, ok bool) {
	ids, ok := strings.CutPrefix(key, relayPrefix)
	if !ok {
		return r, false
	}
	publisher, provider, _ := strings.Cut(ids, " ")
	var publisherErr, providerErr error
	r.Publisher, publisherErr = userinput.StoredPeerID(publisher)
	r.Provider, providerErr = userinput.StoredPeerID(provider)
	return r, publisherErr == nil && providerErr == nil
}

// RelaysIn returns the relays among the values with UnselectedPrefix.
func RelaysIn(values map[string]string) map[Relay]bool {
	relays := make(map[Relay]bool)
	for key, value := range values {
		if r, ok := parseRelay(key); ok && value == Relayed {
			relays[r] = true
		}
	}
	return relays
}

// addRelay applies an entry, and reports whether it is that of a relay.
func (p *Policy) addRelay(key, value string) bool {
	r, ok := parseRelay(key)
	if ok && value == Relayed {
		p.relays[r] = true
	}
	return ok
}

// HasRelay reports whether the pool's follower has recorded a relay.
func (p *Policy) HasRelay(r Relay) bool { return p.relays[r] }
