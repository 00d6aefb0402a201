package follow

import (
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// entry is a tracker's state for one publisher.
type entry struct {
	publisher peer.ID
	hint      *hint
	initial   bool // it was in the first list, and the site has not caught up with it yet
	unlisted  bool // the index has dropped it; the entry is deleted after one more check

	caughtUp bool      // the site has everything that the hint names
	since    time.Time // since when the site has been behind
	mark     cid.Cid   // the site's mark at the last survey
	done     uint64    // the site's Progress.Done at the last survey
	addr     string    // the site's Progress.Addr at the last survey
	moving   time.Time // when done last grew, or else when the publisher was first announced
	surveyed bool      // mark, done and addr are set

	checking  bool      // a check is running
	checked   bool      // a check has finished since the hint last changed
	announced cid.Cid   // the head that was announced for the current hint, if any
	failures  int       // consecutive failed checks
	err       string    // why the last check failed
	retryAt   time.Time // the earliest time of the next check
}

// setHint replaces the hint. The publisher is then checked without delay, unless the site already has its news.
func (e *entry) setHint(h *hint, now time.Time) {
	if e.caughtUp || e.since.IsZero() {
		e.since = now
	}
	e.hint = h
	e.caughtUp = false
	e.checked = false
	e.announced = cid.Undef
	e.retryAt = time.Time{}
}

// observe updates the entry from the site's progress, and returns the number of advertisements that the site has
// finished since the last call.
func (e *entry) observe(p Progress, now time.Time) (finished uint64) {
	advanced := e.surveyed && p.Mark != e.mark
	if e.surveyed && p.Done > e.done {
		finished = p.Done - e.done
		e.moving = now
	}
	e.mark = p.Mark
	e.done = p.Done
	e.addr = p.Addr
	e.surveyed = true

	hasListed := !slices.ContainsFunc(e.hint.providers, func(l listedProvider) bool { return !p.has(l.ad) })
	// The listed advertisement may be stale or invented, so the signed head is sufficient too. A site that cannot tell
	// whether it has passed that head has done so if it has advanced and has no work left.
	hasSigned := p.has(e.announced) || p.Passed == nil && e.announced.Defined() && advanced && !p.busy()
	e.caughtUp = e.caughtUp || hasListed || hasSigned
	if oldest := now.Add(-p.Lag); advanced && oldest.After(e.since) {
		e.since = oldest // a busy publisher is always slightly ahead, which is not a growing lag
	}
	return finished
}

// needsCheck reports whether the publisher's head should be fetched and announced now.
func (e *entry) needsCheck(p Progress, now time.Time) bool {
	switch {
	case e.checking || now.Before(e.retryAt):
		return false
	case e.unlisted:
		return true // the index may have dropped it because it removed all of its content
	case e.caughtUp:
		moved := len(e.hint.addrs) > 0 && !slices.Contains(e.hint.addrs, e.addr)
		return moved && !e.checked
	}
	return !e.announced.Defined() || !p.busy() // an announce that had no effect is repeated
}

// doubtful reports whether the publisher is probably dead.
func (e *entry) doubtful() bool { return e.failures > 0 || e.hint.failing }

// urgency orders checks. Changes come before the backlog of the first list, and doubtful publishers come last.
func (e *entry) urgency() int {
	switch {
	case e.doubtful():
		return 0
	case e.initial:
		return 1
	}
	return 2
}

// server identifies the server that a check contacts first, by the host and port at the start of its address.
func (e *entry) server() string {
	if len(e.hint.addrs) == 0 {
		return e.addr
	}
	addr := e.hint.addrs[0]
	slashes := 0
	for n := range len(addr) {
		if addr[n] == '/' {
			slashes++
		}
		if slashes == 5 {
			return addr[:n]
		}
	}
	return addr
}
