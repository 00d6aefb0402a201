package pool

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// This file replicates the intents through the members. On every poll, an active or passive assigner merges the
// member's copy into its own, and sends the member the entries that it is missing. A command does the same with all
// members before and after it changes the intents.

// stragglerWait is how long a command waits for the other members after the first one has responded.
const stragglerWait = time.Second

var (
	errNoIntentStore  = errors.New("it cannot store intents")
	errForeignIntents = errors.New("it stores the intents of another pool: remove it from one of the two pools")
)

// replica is what the pool knows about a member's copy of the intents.
type replica struct {
	entries poolstate.Set // the member has at least these
	digest  string        // of entries
	readAt  time.Time     // when the last successful read began; zero if there was none
	err     error         // of the last exchange
}

// exchange merges n's copy of the intents into the local one, and the local one into n's. It returns nil if n has
// stored all intents.
func (p *Pool) exchange(ctx context.Context, n *Member) error {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
	defer cancel()
	p.mu.Lock()
	r := n.replica
	keeper, ok := n.indexer.(poolstate.Keeper)
	p.mu.Unlock()
	if ok {
		r.err = p.exchangeWith(ctx, n, keeper, &r)
	} else {
		r.readAt, r.err = time.Now(), errNoIntentStore
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return r.err // not the member's fault
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !r.readAt.Before(n.replica.readAt) {
		n.replica = r
	}
	if errors.Is(r.err, errNoIntentStore) {
		n.intentsFailure.note(nil)
	} else {
		n.intentsFailure.note(r.err)
	}
	if n.intentsFailure.err != nil {
		p.cfg.Metrics.mapFailures.Inc()
	}
	return r.err
}

// noteNoIntentStore records a successful poll of a member that cannot store intents.
func (p *Pool) noteNoIntentStore(n *Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.replica = replica{readAt: time.Now(), err: errNoIntentStore}
}

// exchangeWith does the calls of an exchange, and records their results in r.
func (p *Pool) exchangeWith(ctx context.Context, n *Member, keeper poolstate.Keeper, r *replica) error {
	began := time.Now()
	own, digest := p.cfg.Requests.Entries()
	stored, err := keeper.PollState(ctx, poolstate.Poll{Assigner: p.name, Have: []string{digest, r.digest}})
	if isUnsupported(err) {
		*r = replica{readAt: began}
		return errNoIntentStore
	}
	if err != nil {
		return fmt.Errorf("read intents: %w", WithCause(err))
	}
	var update poolstate.Update
	switch stored.Digest {
	case digest:
		r.entries, r.digest = own, digest
	case r.digest:
	default:
		accept, err := p.acceptable(n, stored)
		if err != nil {
			return err
		}
		if !accept {
			p.cfg.Logger.Warn("indexer comes from another pool; replacing its copy of the intents", "url", n.url)
			p.ignoreMap(n)
			update.Replace, stored.Entries, stored.Digest = stored.Digest, nil, ""
		}
		if err := p.cfg.Requests.Merge(stored.Entries); err != nil {
			return err
		}
		r.entries, r.digest = stored.Entries, stored.Digest
	}
	r.readAt = began

	own, digest = p.cfg.Requests.Entries()
	if digest == r.digest {
		return nil
	}
	update.Entries = own.Newer(r.entries)
	if err := keeper.UpdateState(ctx, update); err != nil {
		return fmt.Errorf("write intents: %w", WithCause(err))
	}
	r.entries, r.digest = own, digest
	return nil
}

// acceptable reports whether n's copy should be merged. If it returns false without an error, the copy should be
// replaced.
//
// An indexer that was moved from another pool must not bring that pool's members and intents with it. However, a
// different pool identity does not prove that: an assigner that has lost its disk and finds only empty indexers also
// creates a new identity. A running assigner that shares one of this assigner's initial members is therefore considered
// to belong to the same pool.
func (p *Pool) acceptable(n *Member, stored poolstate.Copy) (bool, error) {
	if own, _ := p.cfg.Requests.Entries(); !own.Foreign(stored.Entries) {
		return true, nil
	}
	inUse := stored.UnusedSeconds != nil && *stored.UnusedSeconds < p.staleAfter().Seconds()
	if inUse && n.initial && *stored.UnusedSeconds < time.Since(n.since).Seconds() {
		return true, nil
	}
	if active, _ := p.cfg.Active(); inUse || !active {
		return false, errForeignIntents
	}
	return false, nil
}

// Replicate exchanges the intents with all members that may respond, and returns how many of them have stored all
// intents. Members that have just left are included, so that their copies record the removal.
func (p *Pool) Replicate(ctx context.Context) (stored int) {
	p.mu.Lock()
	members := slices.Clone(p.members)
	if time.Since(p.departedAt) < p.cfg.CallTimeout {
		members = append(members, p.departed...)
	}
	members = slices.DeleteFunc(members, func(n *Member) bool {
		_, ok := n.indexer.(poolstate.Keeper)
		return !ok || n.isDuplicate() || n.facts != nil && n.facts.Plain
	})
	awaited := make(map[*Member]bool) // healthy members; the others are awaited only until the first success
	for _, n := range members {
		if n.up() && !n.slow(time.Now()) {
			awaited[n] = true
		}
	}
	p.mu.Unlock()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		member *Member
		err    error
	}
	results := make(chan result, len(members))
	for _, n := range members {
		go func() { results <- result{n, p.exchange(ctx, n)} }()
	}
	var giveUp <-chan time.Time
	for range members {
		select {
		case <-giveUp:
			return stored
		case r := <-results:
			delete(awaited, r.member)
			if r.err == nil {
				stored++
			}
			if stored > 0 && len(awaited) == 0 {
				return stored
			}
			if giveUp == nil && (r.err == nil || errors.Is(r.err, errNoIntentStore)) {
				giveUp = time.After(stragglerWait)
			}
		}
	}
	return stored
}

// CanReplicate reports whether any member stores intents, or may do so when it responds.
func (p *Pool) CanReplicate() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.members, func(n *Member) bool { return !n.isLostDisk() && !errors.Is(n.replica.err, errNoIntentStore) })
}

// NeedsMap reports whether a Signpost indexer of the pool is too old to store intents. Such an indexer only has the
// added members and drains in the pool map.
func (p *Pool) NeedsMap() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.members, func(n *Member) bool {
		return n.up() && !n.facts.Plain && errors.Is(n.replica.err, errNoIntentStore)
	})
}

// identify creates the pool's identity once it is certain that no member already stores one. This also creates a
// missing intents file, so that the next process does not conclude that the intents were lost.
func (p *Pool) identify(now time.Time) {
	p.mu.Lock()
	unread := func(n *Member) bool {
		if p.cfg.Requests.Lost() && n.oldMapUnread && !n.isDuplicate() && (n.facts == nil || !n.facts.Plain) {
			return true
		}
		return n.replica.readAt.IsZero() && (n.up() || !n.wasPolled())
	}
	ready := p.unmergedMap == nil && !p.lastContact().IsZero() && p.cfg.Absent(now) == 0 && !slices.ContainsFunc(p.members, unread)
	p.mu.Unlock()
	if !ready {
		return
	}
	p.identified.Do(func() {
		if err := p.cfg.Requests.Identify(); err != nil {
			p.cfg.Logger.Warn("cannot write the intents file", "err", err)
		}
	})
}
