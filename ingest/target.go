package ingest

import (
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multiaddr"
)

// maxNotices bounds the announces one sync answers for; of more, the oldest are
// reported as failed, so that they can be made again.
const maxNotices = 64

// notice is one announce, as Notify got it.
type notice struct {
	addrs []multiaddr.Multiaddr
	head  cid.Cid
	at    time.Time
}

// String is the announced CID, for the log.
func (n notice) String() string { return n.head.String() }

// target is what announces and operators ask of a worker: to reach the publisher's signed head. The
// worker merges waiting targets and never replaces one, so that a forged announce cannot displace a
// real one.
type target struct {
	addrs    []multiaddr.Multiaddr // of all announces, each once, newest first
	notices  []notice
	since    time.Time // when the oldest of it was asked for
	asked    time.Time // when the newest of it was asked for
	depth    int
	explicit bool
	// lagging is true if the last attempt found that the signed head lags, and no announce has come since.
	lagging bool
	// unchecked is true if the addresses still have to be checked; see session.checkFallbacks.
	unchecked bool
}

// merge adds a newer target to t and returns the announces there is no room for.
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
	}
	return over
}
