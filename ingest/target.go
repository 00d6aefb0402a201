package ingest

import (
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multiaddr"
)

// maxNotices limits the announces that one target tracks. Beyond it, the oldest are reported to Config.Failed, so
// that they are accepted if they are announced again.
const maxNotices = 64

// notice is one announce, as passed to Notify.
type notice struct {
	addrs []multiaddr.Multiaddr
	head  cid.Cid
	at    time.Time
}

// String returns the announced CID, for logging.
func (n notice) String() string { return n.head.String() }

// target is a request, from announces or an operator, that a worker sync up to the publisher's signed head. The
// worker merges waiting targets and never replaces one, so that a forged announce cannot displace a real one.
type target struct {
	addrs    []multiaddr.Multiaddr // from all announces, deduplicated, newest first
	notices  []notice
	since    time.Time // time of the oldest merged request
	asked    time.Time // time of the newest merged request
	depth    int
	limit    depthLimit
	explicit bool
	// lagging is true if the last attempt found that the signed head lags behind the announce, and no announce has
	// arrived since.
	lagging bool
	// unchecked is true if the addresses still have to be checked; see session.checkFallbacks.
	unchecked bool
}

// depthLimit ends a walk after depth ads, counting from a given ad. The zero value is no limit.
type depthLimit struct {
	from  cid.Cid
	depth int
}

// merge adds a newer target to t, and returns the oldest announces if there are more than maxNotices.
func (t *target) merge(newer target) (over []notice) {
	t.addrs = mergeAddrs(newer.addrs, t.addrs)
	t.addrs = t.addrs[:min(len(t.addrs), maxAnnouncedAddrs)]
	t.notices = slices.DeleteFunc(t.notices, func(old notice) bool {
		return slices.ContainsFunc(newer.notices, func(n notice) bool { return n.head == old.head })
	})
	t.notices = append(t.notices, newer.notices...)
	t.lagging = t.lagging && len(newer.notices) == 0
	if n := len(t.notices) - maxNotices; n > 0 {
		over, t.notices = t.notices[:n:n], t.notices[n:]
	}
	if t.since.IsZero() {
		t.since = newer.since
	}
	if newer.asked.After(t.asked) {
		t.asked = newer.asked
	}
	if newer.explicit {
		t.explicit, t.depth = true, newer.depth
		t.limit = newer.limit
	}
	return over
}
