package poolapi

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// TestEachPublisherHasItsOwnNotice announces one release during the notice of another. Frontends need the full time to learn of the
// second one. The first is then cancelled, so frontends must be able to rely on that replica again.
func TestEachPublisherHasItsOwnNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n releaseNotice
		first, second := []peer.ID{"first"}, []peer.ID{"second"}
		n.name(first)
		time.Sleep(holdings.ReleaseNoticeDelay)
		if started := n.name(slices.Concat(first, second)); !slices.Equal(started, second) {
			t.Errorf("got new notices for %q, want %q", started, second)
		}
		if got := n.remainingFor(first); got != 0 {
			t.Errorf("the first release must wait for %v, want no wait", got)
		}
		if got := n.remainingFor(second); got != holdings.ReleaseNoticeDelay {
			t.Errorf("the second release must wait for %v, want %v", got, holdings.ReleaseNoticeDelay)
		}

		time.Sleep(holdings.ReportedAfter)
		n.name(second)
		time.Sleep(time.Second)
		if ended := n.expire(); !slices.Equal(ended, first) || n.isNamed(first[0]) || !n.isNamed(second[0]) {
			t.Errorf("the notices for %q have ended, want only %q", ended, first)
		}
	})
}
