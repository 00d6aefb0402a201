package rejected

import (
	"bytes"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Chain is the part of a Tally that concerns one publisher, in a form that can be stored.
type Chain struct {
	Publisher []byte
	Epoch     uint64
	Reasons   map[string]int // the number of advertisements for each cause, by an example of its reasons
	GivenUp   [][]byte       // ledger keys
}

// Export returns the content of the Tally, sorted by publisher. ok is false if Import could not restore it exactly, because the Tally is
// incomplete or has reached one of its limits.
func (t *Tally) Export() (chains []Chain, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if !t.complete {
		return nil, false
	}
	for _, publisher := range slices.Sorted(maps.Keys(t.chains)) {
		exported, ok := t.chains[publisher].export(publisher)
		if !ok {
			return nil, false
		}
		if len(exported.Reasons) > 0 {
			chains = append(chains, exported)
		}
	}
	return chains, true
}

func (c *chain) export(publisher peer.ID) (exported Chain, ok bool) {
	exported = Chain{Publisher: []byte(publisher), Epoch: c.epoch, Reasons: make(map[string]int)}
	for cause, count := range c.counts {
		if count.Ads == 0 {
			continue
		}
		if count.Ads < 0 || CauseOf(count.Reason) != cause {
			return Chain{}, false
		}
		exported.Reasons[count.Reason] = count.Ads
	}
	for key := range c.givenUp.keys {
		exported.GivenUp = append(exported.GivenUp, []byte(key))
	}
	slices.SortFunc(exported.GivenUp, bytes.Compare)
	return exported, !c.givenUp.overflowed
}

// Import replaces the content of the Tally with a result of Export.
func (t *Tally) Import(chains []Chain) {
	t.Reset()
	for _, c := range chains {
		for reason, ads := range c.Reasons {
			t.Add(peer.ID(c.Publisher), c.Epoch, reason, ads)
		}
		for _, key := range c.GivenUp {
			t.AddKey(peer.ID(c.Publisher), c.Epoch, key, GivenUp, 1)
		}
	}
	t.SetComplete()
}
