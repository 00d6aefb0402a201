package factlog

import (
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// queuePlace is the key of an advertisement's row in a queue. The zero value means that it has none.
type queuePlace struct {
	queue    rows.Queue
	position facts.Position
}

func (a *Ad) queuePlace(queue rows.Queue) queuePlace {
	switch {
	case queue == rows.NotQueued:
		return queuePlace{}
	case a.row.Link.IsZero():
		return queuePlace{queue, a.Position}
	}
	return queuePlace{queue, a.row.Link}
}

// QueueOf returns the work that an advertisement needs.
func (t *Tx) QueueOf(a *Ad) rows.Queue {
	if a.row.Superseded != t.IsSuperseded(a) {
		t.refresh(a)
	}
	describes := a.Kind.HasContext() && t.Context(a.Context).Outdated() == a.ID
	return a.neededWork(describes)
}

// neededWork implements QueueOf. describes is true if the advertisement's context is waiting for its metadata.
func (a *Ad) neededWork(describes bool) rows.Queue {
	isLinked := !a.row.Link.IsZero()
	switch {
	case a.Read && isLinked:
		return rows.Misplaced
	case isLinked && !a.EndsWalk(), a.Read && a.Kind == facts.Unverified && a.Waiver == nil:
		return rows.Unread
	case a.Body == nil && (describes && a.Waiver == nil || a.isWanted()):
		return rows.Unread
	case a.isWanted():
		return rows.Unstored
	case a.Waiver != nil && a.Waiver.Outcome == facts.Rejected && len(a.Items) == 0:
		return rows.Refused
	}
	return rows.NotQueued
}

// isWanted reports whether the advertisement is an addition whose multihashes are to be fetched.
func (a *Ad) isWanted() bool {
	return a.Kind == facts.Addition && !a.row.Superseded && (a.row.Refill || a.Waiver == nil && len(a.Items) == 0)
}

// Page selects a part of a queue.
type Page struct {
	NewestFirst bool
	After       facts.Position // where the preceding page has ended; zero for the first page
	Limit       int
}

// Queue returns a page of the advertisements that were in a queue at the last call of Flush, or else when the transaction started. Some
// may no longer belong there, because of later changes or because their context is dirty, so the caller must check QueueOf.
func (t *Tx) Queue(queue rows.Queue, page Page) (ads []*Ad) {
	if t.Head.Queued[queue] == 0 {
		return nil // a scan might have to skip many deleted rows
	}
	if only := t.onlyMember(queue); only != nil && !page.NewestFirst && page.After.Before(only.queued.position) {
		return []*Ad{only} // the usual case of a live advertisement needs no seek
	}
	for _, key := range t.queueKeys(queue, page) {
		ads = append(ads, t.Ad(key.Ad))
	}
	return ads
}

// onlyMember returns the member of a queue of length 1 if the transaction has loaded it, and otherwise nil.
func (t *Tx) onlyMember(queue rows.Queue) *Ad {
	if t.Head.Queued[queue] != 1 {
		return nil
	}
	for _, a := range t.ads.all {
		if a.queued.queue == queue {
			return a
		}
	}
	return nil
}

func (t *Tx) queueKeys(queue rows.Queue, page Page) (keys []rows.LogKeyParts) {
	start := rows.QueuePrefix(t.log.number, queue)
	end := rows.KeyEnd(start)
	scan := engine.Scan
	if page.NewestFirst {
		scan = engine.ScanBack
	}
	if !page.After.IsZero() {
		after := rows.QueueKey(t.log.number, queue, page.After, facts.AdID{})
		after = after[:len(after)-facts.HashBytes]
		if page.NewestFirst {
			end = after
		} else {
			start = rows.KeyEnd(after)
		}
	}
	limit := min(uint64(page.Limit), t.Head.Queued[queue])
	t.Fail(scan(t.reader, start, end, func(k, _ []byte) error {
		key, err := rows.ParseLogKey(k)
		keys = append(keys, key)
		if err == nil && uint64(len(keys)) >= limit {
			return engine.ErrStop
		}
		return err
	}))
	return keys
}

// Loaded returns the advertisements that the transaction has touched so far. Only these can have entered a queue during it.
func (t *Tx) Loaded() []*Ad { return t.ads.all }

// requeue moves an advertisement's row to the queue in which it now belongs.
func (t *Tx) requeue(a *Ad) {
	queue := t.QueueOf(a)
	if queue != a.row.Queue {
		a.row.Queue, a.row.Trouble = queue, rows.Trouble{}
	}
	old, wanted := a.queued, a.queuePlace(queue)
	if wanted == old {
		return
	}
	if old.queue != rows.NotQueued {
		if t.Head.Reading.Awaited == a.ID {
			t.Head.Reading.Awaited = facts.AdID{}
		}
		t.Head.Queued[old.queue]--
		t.Fail(t.Rows.Delete(rows.QueueKey(t.log.number, old.queue, old.position, a.ID)))
	}
	if queue != rows.NotQueued {
		t.Head.Queued[queue]++
		t.Fail(t.Rows.Set(rows.QueueKey(t.log.number, queue, wanted.position, a.ID), nil))
	}
	a.queued = wanted
}
