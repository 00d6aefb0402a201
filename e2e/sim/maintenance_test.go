package sim

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
)

// This file has the steps in which an operator makes the pool process content again, or removes a machine that it can spare.

// resync tells each indexer to reprocess a publisher's advertisements. That must restore the content that an operator has deleted.
func (w *world) resync(p *publisher) {
	for _, m := range w.running(indexerKind) {
		w.logResult("resync at "+m.name, m.admin().Sync(w.ctx, p.id, admin.SyncOptions{Resync: true, Depth: -1}))
	}
	w.locked(func() {
		for _, r := range w.records {
			if r.publisher == p && r.deleted && !p.blocked && p.host != nil {
				r.resynced = true
			}
		}
	})
}

// completeResyncs makes the model expect the deleted records again that a resync has restored. The caller must hold world.mu.
func (w *world) completeResyncs() {
	for _, r := range w.records {
		if r.resynced && r.publisher.serves(r.added) {
			r.unspecified, r.deleted = false, false
		}
		r.resynced = false
	}
}

// requeue tells each indexer to retry an advertisement.
func (w *world) requeue(a *ad) {
	for _, m := range w.running(indexerKind) {
		w.logResult("requeue at "+m.name, m.admin().Requeue(w.ctx, a.cid))
	}
}

// changeTask applies a change such as "pause" to the newest re-index, if there is one.
func (w *world) changeTask(c *assigner.Client, change string) {
	page, _ := c.Tasks(w.ctx) // the page is empty after an error
	for _, task := range page.Tasks {
		if task.Kind == assigner.TaskReindex && task.State != assigner.TaskDone && task.State != assigner.TaskEnded {
			w.logResult(c.ChangeTask(w.ctx, task.ID, change, "", assigner.Wish{}))
		}
	}
}

// retire drains and removes a running member. The operator first adds a machine of its size if it is the last one in its zone. Unless it
// is already being drained, the operator also does so if the others may not have room for its content.
func (w *world) retire(m *machine) {
	var isRunning, fits bool
	w.locked(func() { isRunning, fits = m.member && m.hasOpenStore(), w.hasAmpleRoomWithout(m) })
	if !isRunning {
		return
	}
	keepsZone := slices.ContainsFunc(w.usableIndexers(), func(other *machine) bool { return other != m && other.zone() == m.zone() })
	if !keepsZone || !m.draining && !(fits && w.canSpare(m)) {
		w.addMachine(m.sizeKiB, m.zone())
		time.Sleep(noticeWithin)
	}
	w.finishDrain(m)
}

// entriesPerLoggedAd is about the number of entries that use as much space as an advertisement does in a log.
const entriesPerLoggedAd = 5

// hasAmpleRoomWithout reports whether the live content would fill less than half of the other machines, even if each replica could use
// only the smallest of them. With zones, it considers only the machine's zone. The caller must hold world.mu.
func (w *world) hasAmpleRoomWithout(m *machine) bool {
	var room []int
	for _, other := range w.usableIndexers() {
		if other != m && other.zone() == m.zone() {
			room = append(room, entriesThatFit(other.sizeKiB))
		}
	}
	slices.Sort(room)
	if m.zone() == "" {
		room = room[:len(room)/w.shape.replicas]
	}
	for _, p := range w.publishers {
		if len(room) > 0 && len(p.chain)*entriesPerLoggedAd > slices.Max(room)/2 {
			return false // a log must fit on one machine
		}
	}
	left := 0
	for _, entries := range room {
		left += entries / 2
	}
	for _, r := range w.keptRecords() {
		left -= len(r.multihashes)
	}
	return len(room) > 0 && left >= 0
}
