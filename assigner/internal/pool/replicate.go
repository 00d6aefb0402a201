package pool

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// This file replicates the operator settings (intents) between assigners, by storing a copy at each member. On every
// poll, an assigner merges the member's copy into its own, and sends the member the entries that the member is missing.
// Passive assigners do this too. An operator's command triggers the same exchange with all members, before and after it
// changes the settings.

// stragglerWait is how long Replicate waits for the remaining members after the first member has responded.
const stragglerWait = time.Second

var (
	errNoIntentStore  = errors.New("the indexer cannot store the operators' requests (intents)")
	errForeignIntents = errors.New("the indexer stores the operators' requests (intents) of another pool: " +
		"remove it from one of the two pools")
)

// intentsReplica is what the pool knows about a member's copy of the operator settings.
type intentsReplica struct {
	entries poolstate.Set // entries that the member is known to store; it may have more
	digest  string        // digest of the entries
	readAt  time.Time     // start of the last successful read; zero if there was none
	err     error         // error of the last exchange with the member
}

// exchange synchronizes the operator settings with member n, by merging in both directions. It returns nil if n has
// stored all settings.
func (p *Pool) exchange(ctx context.Context, n *Member) error {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
	defer cancel()
	p.mu.Lock()
	r := n.intents
	keeper, ok := n.indexer.(poolstate.Keeper)
	p.mu.Unlock()
	if ok {
		r.err = p.exchangeWith(ctx, n, keeper, &r)
	} else {
		r.readAt, r.err = time.Now(), errNoIntentStore
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return r.err // the caller canceled, so do not record a failure of the member
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !r.readAt.Before(n.intents.readAt) {
		n.intents = r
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

// noteNoIntentStore records a successful poll of a member that cannot store operator settings.
func (p *Pool) noteNoIntentStore(n *Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.intents = intentsReplica{readAt: time.Now(), err: errNoIntentStore}
}

// exchangeWith makes the network calls for Pool.exchange, and records their results in r.
func (p *Pool) exchangeWith(ctx context.Context, n *Member, keeper poolstate.Keeper, r *intentsReplica) error {
	began := time.Now()
	own, digest := p.cfg.Requests.Entries()
	stored, err := keeper.PollState(ctx, poolstate.Poll{Assigner: p.name, Have: []string{digest, r.digest}})
	if isUnsupported(err) {
		*r = intentsReplica{readAt: began}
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
		accept, err := p.shouldMerge(n, stored)
		if err != nil {
			return err
		}
		if !accept {
			p.cfg.Logger.Warn("indexer comes from another pool; replacing the operators' requests that it stores with those "+
				"of this pool", "url", n.url)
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

// shouldMerge reports whether the operator settings that member n stores should be merged into this assigner's
// settings. If it returns false without an error, the member's settings should be overwritten instead.
//
// Settings with a different pool identity are normally not merged, because an indexer that was moved from another pool
// must not bring that pool's members with it.
//
// There is one exception, because the two assigners of one pool can end up with different identities. An assigner
// creates a new identity if it has lost its disk and finds only empty indexers. Settings with a different identity are
// therefore merged if another assigner is still using them, and n has been a member since this assigner started.
func (p *Pool) shouldMerge(n *Member, stored poolstate.Copy) (bool, error) {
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

// Replicate exchanges the operator settings with all members that may respond, and returns how many members have stored
// all settings. It includes members that have just left the pool, so that their copies record the removal.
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
	// awaited holds the healthy members. Replicate waits for all of these. It waits for an unhealthy member only as
	// long as no member has stored the settings.
	awaited := make(map[*Member]bool)
	for _, n := range members {
		if n.up() && !n.poll.slow(time.Now()) {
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

// CanReplicate reports whether any member supports storing operator settings. A member that has not responded yet is
// assumed to support it.
func (p *Pool) CanReplicate() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.members, func(n *Member) bool { return !n.lostDisk && !errors.Is(n.intents.err, errNoIntentStore) })
}

// NeedsMap reports whether the pool has a Signpost indexer that is too old to store operator settings. Such an indexer
// stores only the added members and the drains, as part of the pool map.
func (p *Pool) NeedsMap() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.members, func(n *Member) bool {
		return n.up() && !n.facts.Plain && errors.Is(n.intents.err, errNoIntentStore)
	})
}

// identify creates the pool's random identity, once it is certain that no member already stores one. Saving the
// identity also creates the intents file if it is missing. Without that file, the assigner would conclude at its next
// start that the file was lost.
func (p *Pool) identify(now time.Time) {
	p.mu.Lock()
	unread := func(n *Member) bool {
		if p.cfg.Requests.Lost() && n.poolMap.oldUnread && !n.isDuplicate() && (n.facts == nil || !n.facts.Plain) {
			return true
		}
		return n.intents.readAt.IsZero() && (n.up() || !n.poll.finishedOnce())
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
