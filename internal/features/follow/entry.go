package follow

import (
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// entry is a tracker's state for one publisher.
type entry struct {
	publisher peer.ID
	hint      *hint
	// initial is true if the publisher was in the first provider list, and the local index has not caught up with it
	// yet.
	initial bool
	// heldUpAt is when a freeze last held up an advertisement. It is zero once that backlog is done, or cannot be fetched.
	heldUpAt time.Time
	// unlisted is true if the followed index no longer lists the publisher. The entry is deleted after one more check.
	unlisted bool

	caughtUp     bool      // the local index has all advertisements that the followed index lists
	behindSince  time.Time // when the local index fell behind the followed index
	mark         cid.Cid   // Progress.Mark at the last pass over all publishers
	done         uint64    // Progress.Done at the last pass over all publishers
	addr         string    // Progress.Addr at the last pass over all publishers
	progressedAt time.Time // when the backlog last advanced; initially, the time of the first announce
	surveyed     bool      // the three Progress values above have been recorded
	backlog      backlogWatch

	// unconfirmed is set if the local index has caught up or received the publisher's signed head, but the provider list
	// names a newest advertisement that it lacks. A cache may have served an old head, so the head is fetched again, up
	// to maxRechecks times.
	unconfirmed bool
	rechecks    int

	standing judge.Judgement // the publisher's status at the time judgedAt; zero if no local indexer has the chain
	skipped  int             // Progress.skipped at that time
	leftOut  string          // the result of describeLeftOut at that time
	judgedAt time.Time

	checking  bool      // the publisher's head is being fetched
	checked   bool      // the head was fetched after the last change of hint
	announced cid.Cid   // the head that was announced after the last change of hint, if any
	failures  int       // consecutive failures to fetch the head
	err       string    // why the last fetch of the head failed
	retryAt   time.Time // the earliest time to fetch the head again
}

// backlogWatch tells the work on a backlog from the new advertisements of a chain whose backlog is stuck.
type backlogWatch struct {
	since   time.Time // when the counts were taken
	known   uint64    // done and pending advertisements
	pending int
}

// advanced reports whether fewer advertisements are pending than before, or whether the chain is being read. A walk finds at least one
// advertisement per second, which is more than almost any publisher adds.
func (w *backlogWatch) advanced(done uint64, pending int, now time.Time) bool {
	known, elapsed := done+uint64(pending), now.Sub(w.since)
	advanced := pending < w.pending || known > w.known && known-w.known >= uint64(elapsed.Seconds())
	if advanced || elapsed > rateWindow {
		*w = backlogWatch{now, known, pending}
	}
	return advanced
}

// setHint replaces the followed index's information about the publisher. The publisher's head is then fetched without
// delay, unless the local index already has the listed advertisements.
func (e *entry) setHint(h *hint, now time.Time) {
	if e.caughtUp || e.behindSince.IsZero() {
		e.behindSince = now
	}
	e.hint = h
	e.caughtUp = false
	e.unconfirmed = false
	e.rechecks = 0
	e.checked = false
	e.announced = cid.Undef
	e.retryAt = time.Time{}
}

// observe updates the entry from the local index's progress with the publisher. It returns the number of advertisements
// that the local index has finished since the last call.
func (e *entry) observe(p Progress, now time.Time) (finished uint64) {
	advanced := e.surveyed && p.Mark != e.mark
	done := p.Done - min(uint64(p.skipped()), p.Done)
	if e.surveyed && done > e.done {
		finished = done - e.done
	}
	if e.backlog.advanced(done, p.Pending, now) {
		e.progressedAt = now
	}
	e.mark = p.Mark
	e.done = done
	e.addr = p.Addr
	e.surveyed = true

	hasListed := !slices.ContainsFunc(e.hint.providers, func(l listedProvider) bool { return !p.has(l.ad) })
	// The advertisement in the provider list may be stale or invented. The local index has therefore also caught up if
	// it has applied the signed head that was announced to it.
	//
	// Some local indexes cannot report whether they have applied a given advertisement (p.Passed is nil). In that case,
	// assume that the head is applied once the checkpoint has advanced and no work is left.
	hasSigned := p.has(e.announced) || p.Passed == nil && e.announced.Defined() && advanced && !p.busy() && p.skipped() == 0
	e.caughtUp = e.caughtUp || hasListed || hasSigned
	e.unconfirmed = (e.caughtUp || e.announced.Defined()) && e.lacksNewest(p) && e.rechecks < maxRechecks
	if oldest := now.Add(-p.Lag); advanced && oldest.After(e.behindSince) {
		// The local index is making progress. Move the start of the lag forward, so that the lag equals the time for
		// which ads have been pending. Otherwise the lag would grow forever for a busy publisher that the index never
		// fully catches up with.
		e.behindSince = oldest
	}
	return finished
}

// judge updates the publisher's status from the reports of the local indexers.
func (e *entry) judge(p Progress, site Site, now time.Time) {
	e.standing, e.judgedAt = judge.Judgement{}, now
	e.skipped = p.skipped()
	e.leftOut = describeLeftOut(e.publisher, e.hint, p, site)
	if len(p.Readings) > 0 {
		e.standing = judge.Publisher(p.Readings, p.Unreported, e.admission(p))
	}
}

// noteFreeze updates heldUpAt. problem is why the sync fails, or "".
func (e *entry) noteFreeze(frozen bool, problem string, now time.Time) {
	switch {
	case e.caughtUp && e.skipped == 0 && e.standing.State != judge.Waiting:
		e.heldUpAt = time.Time{}
	case frozen, e.skipped > 0 && problem == "" && !e.standing.Unreachable:
		e.heldUpAt = now
	case (problem != "" || e.standing.Unreachable) && now.Sub(e.heldUpAt) > rateWindow: // an earlier error may be due to the freeze
		e.heldUpAt = time.Time{}
	}
}

// admission returns what the follower adds to the indexers' reports. It omits the follower's own error if the local index
// has reached the publisher anyway, for example after a direct announce.
func (e *entry) admission(p Progress) judge.Admission {
	a := judge.Admission{Listed: true}
	if !e.caughtUp && !p.busy() {
		a.Error = e.err
	}
	return a
}

// lacksNewest reports whether the followed index lists a newest advertisement that the local index has neither applied
// nor received as an announce. A checkpoint does not advance past a broken part of a chain, so listed heads take
// precedence.
func (e *entry) lacksNewest(p Progress) bool {
	lacks := func(ad cid.Cid) bool { return ad.Defined() && ad != e.announced && !p.has(ad) }
	if len(e.hint.heads) > 0 {
		return slices.ContainsFunc(e.hint.heads, lacks)
	}
	return slices.ContainsFunc(e.hint.providers, func(l listedProvider) bool { return lacks(l.ad) })
}

func (e *entry) mayCheck(now time.Time) bool { return !e.checking && !now.Before(e.retryAt) }

// needsCheck reports whether the publisher's head should be fetched and announced now.
func (e *entry) needsCheck(p Progress, now time.Time) bool {
	switch {
	case !e.mayCheck(now):
		return false
	case e.unlisted:
		// Fetch the head one last time. The publisher may have left the list because it removed all of its content, and
		// the local index needs those removals too.
		return true
	case e.caughtUp:
		moved := len(e.hint.addrs) > 0 && !slices.Contains(e.hint.addrs, e.addr)
		return e.unconfirmed || moved && (!e.checked || e.failures > 0)
	}
	return e.unconfirmed || !e.announced.Defined() || !p.busy() // repeat an announce that had no effect
}

// probablyDead reports whether the publisher is probably dead.
func (e *entry) probablyDead() bool { return e.failures > 0 || e.hint.failing }

// urgency returns the priority of checking this publisher's head; higher values go first. New changes in the followed
// index have the highest priority. Publishers from the initial sync come next, and publishers that are probably dead
// come last.
func (e *entry) urgency() int {
	switch {
	case e.probablyDead():
		return 0
	case e.initial:
		return 1
	}
	return 2
}

// server returns the host and port part of the publisher's first address. It identifies the server that is contacted
// first.
func (e *entry) server() string {
	addrs := e.hint.addrs
	if len(addrs) == 0 {
		addrs = e.hint.providerAddrs
	}
	if len(addrs) == 0 {
		return e.addr
	}
	addr := addrs[0]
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
