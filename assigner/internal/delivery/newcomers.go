package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/features/newcomers"
)

// This file limits what publishers that have never served an advertisement can cost the pool; package newcomers has the policy.
//
// To try such a publisher, the pool must assign it, which involves plans, the pool map and the disks of its owners. Until its trial
// starts, a newcomer is therefore only an entry in the table, which Table.Publishers omits.

const (
	// reviewInterval is the interval at which the table learns the results of trials, starts further ones, and forgets newcomers.
	reviewInterval = time.Second
	// maxDismissals limits the publishers that one review asks the pool to release. An indexer syncs its disk for each, so a call with
	// hundreds could time out, and the pool would then suspend all steps for that indexer.
	maxDismissals = 16
)

// isNewcomer reports whether no indexer has an advertisement of the publisher.
func (t *Table) isNewcomer(publisher peer.ID, assigned bool) bool {
	return !assigned || t.cfg.Pool.Trials([]peer.ID{publisher})[0] != pool.TrialPassed
}

// addNewcomer records the announce of a newcomer, and starts its trial if there is room. The caller holds mu.
func (t *Table) addNewcomer(e *entry, assigned bool) {
	id := e.Publisher.ID
	t.newcomers.Add(id, newcomers.HostOf(e.Publisher.Addrs), e.at)
	if assigned {
		t.newcomers.Started(id)
	} else {
		t.newcomers.TryStart(id, e.at)
	}
}

// makeRoomAmongUnassigned is like makeRoom for the partition of unassigned publishers. It also evicts recent announces, from hosts that
// have more newcomers than the given one. The caller holds mu.
func (t *Table) makeRoomAmongUnassigned(host string, e *entry, size int, now time.Time) bool {
	isUnassigned := func(id peer.ID) bool { return t.by[id].partition == &t.unassigned }
	for !t.makeRoom(&t.unassigned, e, size, now) {
		victim, ok := t.newcomers.Victim(host, isUnassigned)
		if !ok {
			return false
		}
		t.drop(t.by[victim])
	}
	return true
}

func (t *Table) runReviews(ctx context.Context) {
	for wait.For(ctx, reviewInterval) {
		t.reviewNewcomers(time.Now())
	}
}

// reviewNewcomers records the results of the trials, forgets the expired newcomers, and starts further trials.
func (t *Table) reviewNewcomers(now time.Time) {
	ids := t.newcomers.Publishers()
	var unproven []peer.ID
	for n, result := range t.cfg.Pool.Trials(ids) {
		switch result {
		case pool.TrialPassed:
			t.newcomers.Worked(ids[n], now)
			continue
		case pool.TrialFailed:
			t.newcomers.Failed(ids[n])
		}
		unproven = append(unproven, ids[n])
	}
	if dismissed := t.forgetNewcomers(unproven, now); len(dismissed) > 0 {
		t.cfg.Pool.Dismiss(dismissed)
	}
	if t.newcomers.StartWaiting(now) {
		t.cfg.Pool.Want()
	}
}

// forgetNewcomers drops the announces of a crowd, and those of the given newcomers that were delivered but are older than
// pool.StaleAfter. It returns the publishers among them that may have an owner.
func (t *Table) forgetNewcomers(unproven []peer.ID, now time.Time) (dismissed []peer.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	isCurrent := func(id peer.ID) bool {
		e := t.by[id]
		return e == nil || e.partition != &t.delivered || now.Sub(e.at) <= pool.StaleAfter
	}
	forgotten := append(slices.DeleteFunc(unproven, isCurrent), t.newcomers.Surplus(now)...)
	for _, id := range forgotten {
		e := t.by[id]
		if e == nil {
			continue // listed twice
		}
		if !t.newcomers.Waits(id) {
			if len(dismissed) == maxDismissals {
				continue
			}
			dismissed = append(dismissed, id)
		}
		t.drop(e)
	}
	if len(forgotten) > 0 {
		for _, q := range t.outside {
			q.prune()
		}
	}
	return dismissed
}
