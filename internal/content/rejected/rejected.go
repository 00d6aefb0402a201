// Package rejected counts the rejected advertisements of each publisher by cause.
//
// A Tally is an in-memory summary of the rejections in a store's logs, which the store rebuilds when it opens.
package rejected

import (
	"maps"
	"slices"
	"sync"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// ByPolicy stands for all advertisements that the policy had rejected and now allows, in the list of advertisements of a
// reprocessing request. It is not the CID of any advertisement.
var ByPolicy = cid.NewCidV1(cid.Raw, []byte("\x00\x06policy")) // an identity multihash

// Cause is a class of rejections.
type Cause struct {
	// Policy is true if the policy did not let Actor, the signer or the publisher, publish for Provider. Both are empty
	// if the Tally had no room for another cause.
	Policy          bool
	Actor, Provider peer.ID
	IsSigner        bool // Actor is the signer
	NoContent       bool // the advertisements are removals or metadata updates
}

// Lifted reports whether the policy caused the rejections in a publisher's chain, and is known to allow them now.
func (c Cause) Lifted(publisher peer.ID, mayPublish, maySign func(id, provider peer.ID) bool) bool {
	mayAct := mayPublish
	if c.IsSigner {
		mayAct = maySign
	}
	return c.Provider != "" && mayAct(c.Actor, c.Provider) && mayPublish(publisher, c.Provider)
}

// Count is the number of a publisher's advertisements that were rejected for one cause.
type Count struct {
	Cause
	Ads    int
	Reason string // an example
}

// Limits on the causes that name a provider, because publishers choose those names.
const (
	maxProviders   = 100_000
	maxChainCauses = 1024
)

// Tally holds the counts of one store. The zero value is empty. It is safe for concurrent use.
type Tally struct {
	mu       sync.RWMutex
	chains   map[peer.ID]map[Cause]Count
	named    map[peer.ID]peer.ID // for each provider in a cause, the publisher that was last counted with it
	complete bool
}

// Reset discards all counts, and marks the Tally as incomplete.
func (t *Tally) Reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chains, t.named, t.complete = nil, nil, false
}

// SetComplete records that all logs have been counted.
func (t *Tally) SetComplete() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.complete = true
}

// Complete reports whether all logs have been counted. Until then, counts may be too low.
func (t *Tally) Complete() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.complete
}

// Forget discards a publisher's counts.
func (t *Tally) Forget(publisher peer.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.chains, publisher)
}

// Replace sets a publisher's counts. reasons has the positive number of its rejections for each stored reason.
func (t *Tally) Replace(publisher peer.ID, reasons map[string]int) {
	counts := countByCause(reasons)
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(counts) == 0 {
		delete(t.chains, publisher)
		return
	}
	if t.chains == nil {
		t.chains = make(map[peer.ID]map[Cause]Count)
		t.named = make(map[peer.ID]peer.ID)
	}
	t.chains[publisher] = counts
	for cause := range counts {
		if len(t.named) < maxProviders {
			t.named[cause.Provider] = publisher
		}
	}
}

func countByCause(reasons map[string]int) map[Cause]Count {
	counts := make(map[Cause]Count)
	for reason, ads := range reasons {
		cause := CauseOf(reason)
		if _, known := counts[cause]; !known && len(counts) >= maxChainCauses {
			cause.Actor, cause.Provider = "", ""
		}
		counts[cause] = Count{Cause: cause, Ads: counts[cause].Ads + ads, Reason: reason}
	}
	return counts
}

// Counts returns a publisher's counts, in no particular order.
func (t *Tally) Counts(publisher peer.ID) []Count {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.chains[publisher]))
}

// Publishers returns the publishers that have rejected advertisements.
func (t *Tally) Publishers() []peer.ID {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Keys(t.chains))
}

// PublisherFor returns a publisher whose advertisements for the provider are rejected by the policy, or "".
func (t *Tally) PublisherFor(provider peer.ID) peer.ID {
	t.mu.RLock()
	publisher := t.named[provider]
	t.mu.RUnlock()
	if !slices.ContainsFunc(t.Counts(publisher), func(c Count) bool { return c.Provider == provider }) {
		return ""
	}
	return publisher
}

// Lifted returns the number of a publisher's advertisements that the policy had rejected and now allows. exact is false
// if there may be more.
func (t *Tally) Lifted(publisher peer.ID, mayPublish, maySign func(id, provider peer.ID) bool) (ads int, exact bool) {
	exact = t.Complete()
	for _, count := range t.Counts(publisher) {
		if count.Lifted(publisher, mayPublish, maySign) {
			ads += count.Ads
		} else if count.Policy && count.Provider == "" {
			exact = false
		}
	}
	return ads, exact
}
