package indexer

import (
	"errors"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
)

// TestClosedPublisherCanWithdrawButNotAdd stops a publisher as --follow-only does. A denied one is treated alike.
func TestClosedPublisherCanWithdrawButNotAdd(t *testing.T) {
	t.Parallel()
	n, a := startNode(t, nil), newAuthor(t)
	a.publish("withdrawn", "metadata")
	a.publish("kept", "metadata")
	a.index(n)

	n.ix.policy.SetStopped([]peer.ID{a.info.ID})
	a.publish("new", "metadata")
	a.publish("withdrawn", "")
	_, err := n.ix.intake.TakeAnnounce(t.Context(), message.Announce{Publisher: a.info, Head: a.head})
	if !errors.Is(err, message.ErrNotAllowed) {
		t.Errorf("an announce returned %v, want a refusal", err)
	}
	n.ix.liveness.Sync(peer.AddrInfo{ID: a.info.ID})
	n.eventually("the removal is applied", func() bool {
		found, _ := n.lookUpContext("withdrawn")
		return !found
	})
	n.wantFound(map[string]string{"kept": "metadata"}, "withdrawn", "kept", "new")

	n.ix.policy.SetStopped(nil)
	a.index(n)
	n.wantFound(map[string]string{"kept": "metadata", "new": "metadata"}, "withdrawn", "kept", "new")
}
