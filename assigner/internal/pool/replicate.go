package pool

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// stragglerWait is how long Replicate waits for the remaining members after the first member has responded.
const stragglerWait = time.Second

var (
	errNoIntentStore  = errors.New("the indexer cannot store the operators' requests (intents)")
	errForeignIntents = errors.New("the indexer stores the operators' requests (intents) of another pool: " +
		"remove it from one of the two pools")
)

// Replicator replicates the operator settings (intents) between assigners, by storing a copy at each member. On every
// poll, an assigner merges the member's copy into its own, and sends the member the entries that the member is missing.
// Passive assigners do this too. An operator's command triggers the same exchange with all members, before and after it
// changes the settings.
type Replicator struct {
	cfg       *Config
	registry  *Registry
	mapReader *MapReader
	// name identifies this process to the members.
	name string
	// identified ensures that the pool's identity is created at most once.
	identified sync.Once

	// Registry.mu guards the fields below.
	departed   []*Member // the members that left most recently
	departedAt time.Time
}

func newReplicator(cfg *Config, registry *Registry, mapReader *MapReader) *Replicator {
	return &Replicator{cfg: cfg, registry: registry, mapReader: mapReader, name: rand.Text()}
}

// intentsReplica is what the pool knows about a member's copy of the operator settings.
type intentsReplica struct {
	entries poolstate.Set // entries that the member is known to store; it may have more
	digest  string        // digest of the entries
	readAt  time.Time     // start of the last successful read; zero if there was none
	err     error         // error of the last exchange with the member
}

// exchange synchronizes the operator settings with member n, by merging in both directions. It returns nil if n has
// stored all settings.
func (rep *Replicator) exchange(ctx context.Context, n *Member) error {
	ctx, cancel := context.WithTimeout(ctx, rep.cfg.CallTimeout)
	defer cancel()
	rep.registry.mu.Lock()
	r := n.intents
	keeper, ok := n.indexer.(poolstate.Keeper)
	rep.registry.mu.Unlock()
	if ok {
		r.err = rep.exchangeWith(ctx, n, keeper, &r)
	} else {
		r.readAt, r.err = time.Now(), errNoIntentStore
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return r.err // the caller canceled, so do not record a failure of the member
	}
	rep.registry.mu.Lock()
	defer rep.registry.mu.Unlock()
	if !r.readAt.Before(n.intents.readAt) {
		n.intents = r
	}
	if errors.Is(r.err, errNoIntentStore) {
		n.intentsFailure.note(nil)
	} else {
		n.intentsFailure.note(r.err)
	}
	if n.intentsFailure.err != nil {
		rep.cfg.Metrics.mapFailures.Inc()
	}
	return r.err
}

// NoteNoIntentStore records a successful poll of a member that cannot store operator settings.
func (rep *Replicator) NoteNoIntentStore(n *Member) {
	rep.registry.mu.Lock()
	defer rep.registry.mu.Unlock()
	n.intents = intentsReplica{readAt: time.Now(), err: errNoIntentStore}
}

// exchangeWith makes the network calls for Replicator.exchange, and records their results in r.
func (rep *Replicator) exchangeWith(ctx context.Context, n *Member, keeper poolstate.Keeper, r *intentsReplica) error {
	began := time.Now()
	own, digest := rep.cfg.Requests.Entries()
	stored, err := keeper.PollState(ctx, poolstate.Poll{Assigner: rep.name, Have: []string{digest, r.digest}})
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
		accept, err := rep.shouldMerge(n, stored)
		if err != nil {
			return err
		}
		if !accept {
			rep.cfg.Logger.Warn("indexer comes from another pool; replacing the operators' requests that it stores with those "+
				"of this pool", "url", n.url)
			rep.mapReader.ignoreMap(n)
			update.Replace, stored.Entries, stored.Digest = stored.Digest, nil, ""
		}
		if err := rep.cfg.Requests.Merge(stored.Entries); err != nil {
			return err
		}
		r.entries, r.digest = stored.Entries, stored.Digest
	}
	r.readAt = began

	own, digest = rep.cfg.Requests.Entries()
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
func (rep *Replicator) shouldMerge(n *Member, stored poolstate.Copy) (bool, error) {
	if own, _ := rep.cfg.Requests.Entries(); !own.Foreign(stored.Entries) {
		return true, nil
	}
	inUse := stored.UnusedSeconds != nil && *stored.UnusedSeconds < rep.cfg.staleAfter().Seconds()
	if inUse && n.initial && *stored.UnusedSeconds < time.Since(n.since).Seconds() {
		return true, nil
	}
	if active, _ := rep.cfg.Active(); inUse || !active {
		return false, errForeignIntents
	}
	return false, nil
}

// noteDeparted records the members that have just left the pool, if there are any. The caller holds Registry.mu.
func (rep *Replicator) noteDeparted(members []*Member, now time.Time) {
	if len(members) > 0 {
		rep.departed, rep.departedAt = members, now
	}
}

// Replicate exchanges the operator settings with all members that may respond, and returns how many members have stored
// all settings. It includes members that have just left the pool, so that their copies record the removal.
func (rep *Replicator) Replicate(ctx context.Context) (stored int) {
	rep.registry.mu.Lock()
	members := slices.Clone(rep.registry.members)
	if time.Since(rep.departedAt) < rep.cfg.CallTimeout {
		members = append(members, rep.departed...)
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
	rep.registry.mu.Unlock()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		member *Member
		err    error
	}
	results := make(chan result, len(members))
	for _, n := range members {
		go func() { results <- result{n, rep.exchange(ctx, n)} }()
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
func (rep *Replicator) CanReplicate() bool {
	rep.registry.mu.Lock()
	defer rep.registry.mu.Unlock()
	return slices.ContainsFunc(rep.registry.members, func(n *Member) bool {
		return !n.lostDisk && !errors.Is(n.intents.err, errNoIntentStore)
	})
}

// identify creates the pool's random identity, once it is certain that no member already stores one. Saving the
// identity also creates the intents file if it is missing. Without that file, the assigner would conclude at its next
// start that the file was lost.
func (rep *Replicator) identify(now time.Time) {
	rep.registry.mu.Lock()
	unread := func(n *Member) bool {
		if rep.cfg.Requests.Lost() && n.mapRead.oldUnread && !n.isDuplicate() && (n.facts == nil || !n.facts.Plain) {
			return true
		}
		return n.intents.readAt.IsZero() && (n.up() || !n.poll.finishedOnce())
	}
	ready := !rep.mapReader.hasUnmerged() && !rep.registry.lastContact().IsZero() && rep.cfg.Absent(now) == 0 &&
		!slices.ContainsFunc(rep.registry.members, unread)
	rep.registry.mu.Unlock()
	if !ready {
		return
	}
	rep.identified.Do(func() {
		if err := rep.cfg.Requests.Identify(); err != nil {
			rep.cfg.Logger.Warn("cannot write the intents file", "err", err)
		}
	})
}
