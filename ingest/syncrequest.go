package ingest

import (
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multiaddr"
)

// maxNotices limits the number of announces that one sync request tracks. Beyond the limit, the oldest announces are
// dropped. They are reported to Config.Failed, so that the caller does not discard them as duplicates if they are sent
// again.
const maxNotices = 64

// notice is one announce, as passed to Notify.
type notice struct {
	addrs []multiaddr.Multiaddr
	head  cid.Cid
	at    time.Time
	// missedAt is the first signed head that did not include the ad, or nil.
	missedAt *cid.Cid
}

// String returns the announced CID, for logging.
func (n notice) String() string { return n.head.String() }

// syncRequest is a request to sync a publisher up to its signed head. It comes from announces or from an operator.
// Waiting requests are merged, never replaced, so that a forged announce cannot displace a real one.
type syncRequest struct {
	addrs    []multiaddr.Multiaddr // from all announces, deduplicated, newest first
	notices  []notice
	since    time.Time // time of the oldest merged request
	asked    time.Time // time of the newest merged request
	depth    int
	limit    depthLimit
	explicit bool
	again    bool // the walk applies known ads again, up to its limit
	// lagging is true if the last attempt found that the signed head does not include the announced ad yet. A new
	// announce resets it.
	lagging bool
	// unchecked is true if the fallback addresses still have to be checked; see session.checkFallbacks.
	unchecked bool
}

// merge adds a newer sync request to t. If t then has more than maxNotices announces, merge removes the oldest ones and
// returns them.
func (t *syncRequest) merge(newer syncRequest) (over []notice) {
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
		t.explicit, t.depth, t.again = true, newer.depth, newer.again
		t.limit = newer.limit
	}
	return over
}

// announcedAt returns the time from which the latency of a head counts. That is now if the request only retries announces of other ads,
// because those may not exist.
func (t *syncRequest) announcedAt(head cid.Cid) time.Time {
	mayConcernHead := func(n notice) bool { return n.head == head || n.missedAt == nil }
	if len(t.notices) > 0 && !slices.ContainsFunc(t.notices, mayConcernHead) {
		return time.Now()
	}
	return t.since
}
