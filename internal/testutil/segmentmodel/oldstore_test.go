package segmentmodel

import (
	"fmt"
	"slices"
)

// progress is what an old store has done with a run of advertisements.
type progress int

const (
	finished   progress = iota
	unfinished          // pending, in a gap, or not yet reached by a backlog
	frozen
	rejecting
)

// oldStore returns a store that has walked from the given heads, in that order. The result of an old store does not depend on the order in
// which it has applied advertisements, so this applies them from the oldest to the newest.
func (w *world) oldStore(heads []AdID, progressOf func(AdID) progress) OldStore {
	var order []AdID
	for _, head := range heads {
		walked := len(order)
		for id := head; id != 0 && !slices.Contains(order, id); id = w.pub.ads[id].Previous {
			order = slices.Insert(order, walked, id)
		}
	}
	s := OldStore{Ledger: Ledger{}, LastWrite: w.now}
	metadata := map[int]AdID{}
	hole := 0 // the local position of the newest unfinished advertisement
	for i, id := range order {
		ad, row, state := w.pub.ads[id], Row{Applied, i + 1}, progressOf(id)
		switch {
		case state == unfinished:
			hole = row.Local
			continue
		case ad.Kind == Remove:
			s.Records = slices.DeleteFunc(s.Records, func(r Record) bool { return r.Context == ad.Context })
		case ad.Kind == Add && state == frozen:
			row.Outcome = Skipped
		case ad.Kind == Add && state == rejecting:
			row.Outcome = Rejected
		case ad.Kind == Add:
			j := slices.IndexFunc(s.Records, func(r Record) bool { return r.Context == ad.Context && r.Last > hole })
			if j < 0 {
				j, s.Records = len(s.Records), append(s.Records, Record{Context: ad.Context, First: row.Local})
			}
			content := append(slices.Clone(w.digests[s.Records[j].Digest]), id)
			s.Records[j].Digest, s.Records[j].Last = fmt.Sprint(content), row.Local
			w.digests[s.Records[j].Digest] = content
		}
		if ad.Kind != Remove {
			metadata[ad.Context] = id
		}
		if hole == 0 {
			s.Checkpoint = id
		}
		s.Ledger[id] = row
	}
	for i, r := range s.Records {
		s.Records[i].Metadata = metadata[r.Context]
	}
	return s
}

// randomOldStore returns a store that may lag behind the head, and may have followed an abandoned branch before.
func (w *world) randomOldStore() OldStore {
	head := w.pub.head
	for range pick(w, []int{0, 0, 1, 3, 6}) {
		head = w.pub.ads[head].Previous
	}
	state, troubled := finished, w.rand.IntN(3) > 0
	return w.oldStore([]AdID{AdID(w.rand.IntN(int(head) + 1)), head}, func(AdID) progress {
		if troubled && w.rand.IntN(3) == 0 {
			state = pick(w, []progress{finished, finished, unfinished, frozen, rejecting})
		}
		return state
	})
}

// startFromOldStores publishes a chain, and converts some or all of the members from stores that have read it.
func (w *world) startFromOldStores() {
	for range 4 + w.rand.IntN(16) {
		if w.rand.IntN(12) == 0 {
			w.pub.head = w.pub.ads[w.pub.ads[w.pub.head].Previous].Previous
		}
		w.publish()
	}
	var stores []OldStore
	for range 1 + w.rand.IntN(len(w.members)) {
		stores = append(stores, w.randomOldStore())
	}
	w.late = append(w.late, stores[0], w.randomOldStore())
	w.convert(stores, w.members[:len(stores)])
	w.pub.dead = w.rand.IntN(4) == 0
	w.now += 100
}

func (w *world) convert(stores []OldStore, members []*member) {
	for _, m := range members {
		w.replaceDisk(m, NewDisk())
	}
	Convert(stores, machines(members, nil))
	for _, m := range members {
		for name := range m.Items {
			w.lastWrite[name] = stores[0].LastWrite
		}
	}
}

// content returns the additions whose multihashes an item really has.
func (w *world) content(item Entry) []AdID {
	if item.Migrated() {
		return w.digests[item.Migration.Source.Digest]
	}
	return []AdID{item.Ad.ID}
}
