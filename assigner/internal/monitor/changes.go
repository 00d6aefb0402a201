package monitor

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// This file keeps the periodic health checks, charts and metrics from examining the publishers that have not changed.

// poolState is the state of the pool that a check has examined. The zero value differs from all others.
type poolState struct {
	members []pool.Seen
	version uint64
}

func stateOf(p *pool.Pool, now time.Time) poolState {
	version := p.Registry.Version() // read first, so that a concurrent change is noticed next time
	return poolState{p.Registry.Members(now), version}
}

// changedSince is like pool.Changed. It also sets all after a change of the assignments or the operator settings.
func (s poolState) changedSince(before poolState) (publishers []peer.ID, all bool) {
	if len(before.members) == 0 || s.version != before.version {
		return nil, true
	}
	return pool.Changed(before.members, s.members)
}

// currentShortfalls returns the result of shortfalls. The caller must hold the lock of w.last.
func (w *ReplicaWatch) currentShortfalls(now time.Time) map[peer.ID]shortfall {
	ctl := w.controller
	state := stateOf(ctl.Pool, now)
	members := state.members
	if changed, all := state.changedSince(w.counted); !all {
		members = pool.Only(members, slices.AppendSeq(changed, maps.Keys(w.firstSeen)))
	}
	w.counted = state
	return shortfalls(members, ctl.Pool.Replicas(), ctl.Requests.Current())
}

// publisherWatch holds the last evaluation of each publisher. The zero value is ready for use, and is safe for concurrent use.
type publisherWatch struct {
	mu     sync.Mutex
	state  poolState
	judged map[peer.ID]*judgedPublisher
}

// summary returns what summarizePublishers returns for all publishers.
func (w *publisherWatch) summary(state poolState, admission func(peer.ID) judge.Admission) publisherSummary {
	w.mu.Lock()
	defer w.mu.Unlock()
	everyone := func(peer.ID, string) bool { return true }
	changed, all := state.changedSince(w.state)
	w.state = state
	if all {
		w.judged = judgePublishers(state.members, admission, everyone)
		return summarize(state.members, w.judged)
	}
	for id, p := range w.judged {
		if p.admission != admission(id) {
			changed = append(changed, id)
		}
	}
	for _, id := range changed {
		delete(w.judged, id)
	}
	maps.Copy(w.judged, judgePublishers(pool.Only(state.members, changed), admission, everyone))
	return summarize(state.members, w.judged)
}

// survivalWatch holds the last judgement of survival, and its inputs. The zero value is ready for use.
type survivalWatch struct {
	state   poolState
	cursors cursorWatch
	behind  []laggard
	result  survival
}

// update returns what judge returns for all publishers, but reuses the last result if the changes cannot affect it.
func (w *survivalWatch) update(state poolState, now time.Time, judge func([]pool.Seen, []laggard) survival) survival {
	before, members := w.state.members, state.members
	changed, all := state.changedSince(w.state)
	var behind []laggard
	if all {
		behind = w.cursors.update(members, now)
	} else {
		behind = w.cursors.updateChanged(members, changed, now)
	}
	// A publisher that is safe does not affect the result, so it is judged like no publisher at all.
	changedAreSafe := func(members []pool.Seen) bool {
		return judge(pool.Only(members, changed), behind) == judge(pool.Only(members, nil), behind)
	}
	// The result may show the progress of copies.
	copies := func(m pool.Seen) bool { return m.Facts != nil && len(m.Facts.Node.Copies) > 0 || m.Incoming.Bytes > 0 }
	if all || !slices.Equal(behind, w.behind) || slices.ContainsFunc(slices.Concat(before, members), copies) ||
		!changedAreSafe(before) || !changedAreSafe(members) {
		w.result = judge(members, behind)
	}
	w.state, w.behind = state, behind
	return w.result
}
