// Package rejected counts the rejected advertisements of each publisher by cause.
//
// The store's ledger has the outcome of every advertisement, but is keyed by CID. A Tally is an in-memory summary of the
// ledger by publisher, which the store rebuilds when it opens. It needs no stored data of its own, so it is also correct
// for stores of earlier releases, and for restored snapshots.
package rejected

import (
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
	maxCauses      = 100_000
	maxChainCauses = 1024
)

// Tally holds the counts of one store. The zero value is empty. It is safe for concurrent use.
type Tally struct {
	mu       sync.RWMutex
	chains   map[peer.ID]*chain
	named    map[peer.ID]peer.ID // for each provider in a cause, the publisher of its latest rejection
	causes   int                 // never decreases, so that a rejection is subtracted from the count that it was added to
	givenUp  int                 // number of keys in all chains
	complete bool
}

type chain struct {
	epoch    uint64
	counts   map[Cause]Count
	byPolicy int // sum of the counts that the policy caused
	givenUp  givenUpSet
}

// Reset discards all counts, and marks the Tally as incomplete.
func (t *Tally) Reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chains, t.named, t.causes, t.complete = nil, nil, 0, false
	t.givenUp = 0
}

// SetComplete records that the whole ledger has been counted.
func (t *Tally) SetComplete() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.complete = true
}

// Complete reports whether the whole ledger has been counted. Until then, counts may be too low.
func (t *Tally) Complete() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.complete
}

// StartEpoch discards a publisher's counts because its progress was reset. Add then ignores earlier epochs.
func (t *Tally) StartEpoch(publisher peer.ID, epoch uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chainAt(publisher, epoch)
}

// Forget drops the epoch of a publisher whose chain has had no advertisements since StartEpoch. The next chain may start at epoch 0.
func (t *Tally) Forget(publisher peer.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.chains, publisher)
}

func (t *Tally) chainAt(publisher peer.ID, epoch uint64) *chain {
	if t.chains == nil {
		t.chains = make(map[peer.ID]*chain)
		t.named = make(map[peer.ID]peer.ID)
	}
	if c := t.chains[publisher]; c == nil || c.epoch < epoch {
		if c != nil {
			t.givenUp -= len(c.givenUp.keys)
		}
		t.chains[publisher] = &chain{epoch: epoch, counts: make(map[Cause]Count)}
	}
	return t.chains[publisher]
}

// Add changes a count by delta. Calls commute, so the ledger can be counted while it changes.
func (t *Tally) Add(publisher peer.ID, epoch uint64, reason string, delta int) {
	cause := CauseOf(reason)
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.chainAt(publisher, epoch)
	if epoch < c.epoch {
		return
	}
	if cause.Policy {
		c.byPolicy += delta
	}
	if _, known := c.counts[cause]; !known && cause.Policy {
		if t.causes < maxCauses && len(c.counts) < maxChainCauses {
			t.causes++
		} else {
			cause.Actor, cause.Provider = "", ""
		}
	}
	count := c.counts[cause]
	count.Ads += delta
	if delta > 0 {
		count.Cause, count.Reason = cause, reason
		t.named[cause.Provider] = publisher
	}
	c.counts[cause] = count
}

// Counts returns a publisher's positive counts, in no particular order.
func (t *Tally) Counts(publisher peer.ID) (counts []Count) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if c := t.chains[publisher]; c != nil {
		for _, count := range c.counts {
			if count.Ads > 0 {
				counts = append(counts, count)
			}
		}
	}
	return counts
}

// Publishers returns the publishers that may have rejected advertisements.
func (t *Tally) Publishers() (ids []peer.ID) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for id, c := range t.chains {
		if len(c.counts) > 0 {
			ids = append(ids, id)
		}
	}
	return ids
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

// MayReadmit reports whether a change of the policy could still admit an old advertisement of the publisher.
func (t *Tally) MayReadmit(publisher peer.ID) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	c := t.chains[publisher]
	return !t.complete || c != nil && c.byPolicy > 0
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
