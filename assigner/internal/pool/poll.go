package pool

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// maxPollBackoff limits the pause between polls of an unreachable indexer. With jitter, the assigner notices the
	// indexer's return within five seconds. A failed poll costs almost nothing.
	maxPollBackoff = 4 * time.Second
	// slowPoll is how long a poll may run before its indexer stops getting new steps. Without it, a hung indexer would
	// be detected only after the call timeout.
	slowPoll = time.Second
	// pollCheckInterval is how often a caller that waits for a poll checks whether it has finished.
	pollCheckInterval = 10 * time.Millisecond
)

// Poller polls the members, stores the reported Facts in them, and tells the other components what each poll has shown. No other
// component calls it. Its state for each member is Member.poll.
type Poller struct {
	cfg        *Config
	reader     *factsReader
	registry   *Registry
	history    *History
	freshness  *Freshness
	lost       *LostMembers
	mapReader  *MapReader
	replicator *Replicator
	executor   *Executor
}

// pollProgress tracks the polls of one member. At most one of them is in progress at a time.
type pollProgress struct {
	count uint64    // number of polls started, which is also the latest poll's sequence number
	start time.Time // start of the poll in progress; zero if there is none

	lastStart    time.Time // start of the last finished poll, successful or not
	err          error     // error of the last poll
	failures     int       // consecutive failed polls
	failingSince time.Time // when the polls started to fail; zero if the last poll succeeded

	lastSuccessSeq uint64    // sequence number of the last successful poll; 0 if there was none
	lastSuccess    time.Time // end of the last successful poll

	wake chan struct{} // capacity 1; triggers an immediate poll
}

// finishedOnce reports whether a poll has finished, successfully or not.
func (p *pollProgress) finishedOnce() bool { return p.lastSuccessSeq > 0 || p.err != nil }

// slow reports whether the current poll has been running for at least slowPoll.
func (p *pollProgress) slow(now time.Time) bool {
	return !p.start.IsZero() && now.Sub(p.start) >= slowPoll
}

// finished reports whether the poll with the given sequence number has finished.
func (p *pollProgress) finished(seq uint64) bool {
	return p.count > seq || p.count == seq && p.start.IsZero()
}

// finish records the result of the poll in progress, whose sequence number is seq.
func (p *pollProgress) finish(seq uint64, err error, now time.Time) {
	p.err = err
	p.lastStart = p.start
	p.start = time.Time{}
	if err != nil {
		p.failures++
		if p.failingSince.IsZero() {
			p.failingSince = now
		}
		return
	}
	p.failures = 0
	p.failingSince = time.Time{}
	p.lastSuccess = now
	p.lastSuccessSeq = seq
}

// pollLoop polls n once per poll interval and after steps, with backoff while the polls fail.
func (p *Poller) pollLoop(ctx context.Context, n *Member) {
	for ctx.Err() == nil {
		wait.Or(ctx, p.Poll(ctx, n), n.poll.wake)
	}
}

// PollNow polls the member with the given admin URL, and waits for the result for at most slowPoll. It does nothing if there is no
// such member, or if the member's current poll is already slow. It is no evidence that the member works.
func (p *Poller) PollNow(ctx context.Context, adminURL string) {
	p.registry.mu.Lock()
	i := slices.IndexFunc(p.registry.members, func(n *Member) bool { return !n.lostDisk && text.Host(n.Admin) == text.Host(adminURL) })
	if i < 0 || !p.registry.members[i].started || p.registry.members[i].poll.slow(time.Now()) {
		p.registry.mu.Unlock()
		return
	}
	n := p.registry.members[i]
	next := n.poll.count + 1
	wait.Wake(n.poll.wake)
	p.registry.mu.Unlock()

	finished := func() bool {
		p.registry.mu.Lock()
		defer p.registry.mu.Unlock()
		return n.poll.finished(next)
	}
	ctx, cancel := context.WithTimeout(ctx, slowPoll)
	defer cancel()
	for !finished() && wait.For(ctx, pollCheckInterval) {
	}
}

// Poll polls n once, and returns the time until the next poll.
func (p *Poller) Poll(ctx context.Context, n *Member) time.Duration {
	started := time.Now()
	seq, ix, old, mapped := p.StartPoll(n, started)
	f, err := p.reader.read(ctx, ix, old)
	if ctx.Err() != nil {
		return 0
	}
	if err == nil {
		p.readShared(ctx, n, ix, old, f, mapped)
	}
	if err == nil && !f.Plain {
		p.executor.announceReleases(ctx, ix, f.ID)
	}
	if err == nil {
		for _, announce := range newlyReturned(old, f) {
			p.cfg.OnReturned(announce)
		}
	}
	now := time.Now()
	p.cfg.Metrics.pollSeconds.Observe(now.Sub(started).Seconds())
	return p.FinishPoll(n, seq, f, err, now)
}

// readShared reads the data that assigners store at member n: the operator settings and the pool map. It takes the same
// arguments as readMap.
func (p *Poller) readShared(ctx context.Context, n *Member, ix Client, old, f *Facts, oldMapUnread bool) {
	if f.Plain {
		p.replicator.NoteNoIntentStore(n)
		return
	}
	if errors.Is(p.replicator.exchange(ctx, n), errForeignIntents) {
		p.mapReader.ignoreMap(n)
		return
	}
	if old == nil {
		p.lost.cancelGiveUp(n, f.ID)
	}
	p.mapReader.readMap(ctx, n, ix, old, f, oldMapUnread)
}

// StartPoll records the start of a poll of member n. It returns:
//
//   - the poll's sequence number,
//   - the member's client,
//   - the result of the previous poll, or nil, and
//   - whether the member may store a pool map that has not been read yet.
func (p *Poller) StartPoll(n *Member, now time.Time) (seq uint64, ix Client, old *Facts, mapped bool) {
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	n.poll.count++
	n.poll.start = now
	if n.fromMap {
		return n.poll.count, n.indexer, nil, n.mapRead.oldUnread
	}
	return n.poll.count, n.indexer, n.facts, n.mapRead.oldUnread
}

// FinishPoll records the result of a poll and returns the time until the next poll. It ignores the result if the member
// left the pool during the poll. The pool may have replaced that member with a placeholder for its content, and
// recording the result would remove the placeholder.
func (p *Poller) FinishPoll(n *Member, seq uint64, f *Facts, err error, now time.Time) time.Duration {
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	if n.membership.Err() != nil {
		return p.cfg.PollInterval
	}
	defer p.history.recordEvents(n, now)
	if err == nil {
		err = p.claimID(n, f, now)
	}
	wasUp := n.up()
	if err == nil {
		p.history.noteRecovery(n, now)
	}
	if err == nil && n.facts != nil && !n.fromMap && !f.Node.Started.Equal(n.facts.Node.Started) && !n.facts.Node.Started.IsZero() {
		p.history.noteRestart(n, now)
	}
	if err == nil {
		p.history.noteTransfers(n, f)
		p.freshness.notePolled(n.poll.start, now)
	}
	n.poll.finish(seq, err, now)
	if err != nil {
		if n.poll.failures == 1 {
			p.registry.requestPlan()
		}
		p.history.noteOutage(n, now)
		p.cfg.Metrics.pollFailures.Inc()
		return wait.Backoff(n.poll.failures, p.cfg.PollInterval, max(p.cfg.PollInterval, maxPollBackoff))
	}
	if !wasUp {
		n.steps.backoffUntil = time.Time{}
	}
	n.movedID = ""
	if p.updateFacts(n, seq, f, now) || !wasUp {
		p.registry.noteChange()
	}
	return p.cfg.PollInterval
}

// updateFacts stores f, the result of a poll of member n, and resolves the member's steps in progress. It reports
// whether the next plan may differ from the previous plan. The caller holds Registry.mu.
func (p *Poller) updateFacts(n *Member, seq uint64, f *Facts, now time.Time) bool {
	old := n.facts
	if old != nil && old.ID != f.ID {
		p.cfg.Logger.Warn("indexer has a new identity", "indexer", f.ID, "was", old.ID, "url", n.Admin)
		if p.cfg.Requests.Current().Drained(old.ID) {
			p.cfg.Logger.Warn("the drain of the old identity does not apply to the new one; to retire the indexer, drain it again",
				"indexer", f.ID, "was", old.ID, "url", n.Admin)
		}
		n.forget()
		p.lost.add(old, now)
		old = nil
	}
	known := new(roleSet)
	if old != nil && !n.fromMap {
		known = &old.roleSet
	}
	for _, id := range f.changedSince(known) {
		if f.Role(id) != nil && (n.fromMap || !n.has(id)) {
			// Send n the publisher's stored announce. Do this even if the pool map already showed that n has the
			// publisher, because an announce that arrived before the map was read has not been sent to n.
			p.registry.notifyAssigned(n, id)
		}
		if f.Role(id) == nil && known.Role(id).Obstacles.Inactive {
			p.cfg.OnForgotten(id)
		}
	}
	restarted := old != nil && !n.fromMap && !f.Node.Started.Equal(old.Node.Started)
	if n.fromMap {
		f.dateEmptyRoles(nil, now)
	} else {
		f.dateEmptyRoles(old, now)
	}
	n.facts, n.fromMap = f, false
	if restarted {
		p.lost.trackRestoreLoss(n, old, f, now)
	}
	n.writeOutage.observe(f.Node.Unwritable, now)
	n.growth.add(now, f.Node.StoredBytes)
	resolved := p.executor.resolveSteps(n, seq)
	return resolved || old == nil || !old.Same(f)
}

// claimID ensures that no two members have the same peer ID, after a poll of member n returned f. If another member has
// the ID and is up, claimID returns errDuplicate. If the other member is down, the indexer has moved to a new URL, and
// n takes over the ID.
func (p *Poller) claimID(n *Member, f *Facts, now time.Time) error {
	for _, other := range p.registry.members {
		if other == n || other.facts == nil || other.facts.ID != f.ID {
			continue
		}
		if other.up() {
			return fmt.Errorf("indexer %s is already in the pool, at %s: %w", f.ID, other.Admin, errDuplicate)
		}
		if !other.fromMap {
			p.lost.trackRestoreLoss(other, other.facts, f, now)
		}
		if other.lostDisk { // the indexer was not lost after all; it has a new address
			p.registry.remove(other)
			continue
		}
		other.forget()
		other.movedID = f.ID
	}
	return nil
}

// errDuplicate means that two members of the pool are the same indexer.
var errDuplicate = errors.New("remove one of the two entries")
