package rejected

import "github.com/libp2p/go-libp2p/core/peer"

// Replace sets a publisher's counts to the given numbers of rejections by their reasons. It must not run concurrently with other changes
// to the counts of that publisher.
func (t *Tally) Replace(publisher peer.ID, epoch uint64, reasons map[string]int) {
	fresh := Tally{}
	for reason, n := range reasons {
		fresh.Add(publisher, epoch, reason, n)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chainAt(publisher, epoch)
	t.chains[publisher] = fresh.chainAt(publisher, epoch)
	for provider := range fresh.named {
		if len(t.named) < maxCauses {
			t.named[provider] = publisher
		}
	}
}
