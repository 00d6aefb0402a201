package indexer

import "github.com/libp2p/go-libp2p/core/peer"

// isClosed reports whether the policy denies or has stopped a publisher whose content lookups still return. The indexer keeps polling such
// a publisher, so that its removals and its expiry apply, but it stores nothing new and refuses its announces.
func (ix *Indexer) isClosed(publisher peer.ID) bool {
	if ix.policy.Fetches(publisher) {
		return false
	}
	return ix.policy.Allowed(publisher) && ix.policy.Responsible(publisher) && ix.store.Reader.HasLog(publisher)
}

// admitPoll returns an error if the indexer must not contact a publisher at all.
func (ix *Indexer) admitPoll(publisher peer.ID) error {
	if ix.isClosed(publisher) {
		return nil
	}
	return ix.policy.Admit(publisher)
}
