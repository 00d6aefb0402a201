package segmentmodel

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
)

// publisher is a chain that forks, loses blocks, dies, and is sometimes behind a cache.
type publisher struct {
	ads                  []Ad // by ID, from 1
	head                 AdID
	behind               int // the number of advertisements by which the next head is stale
	dead                 bool
	lostAds, lostEntries map[AdID]bool
}

func (p *publisher) Head() (AdID, bool) {
	head := p.head
	for range p.behind {
		head = p.ads[head].Previous
	}
	return head, !p.dead
}
func (p *publisher) Ad(id AdID) (Ad, bool) { return p.ads[id], !p.dead && !p.lostAds[id] }
func (p *publisher) Entries(id AdID) bool  { return !p.dead && !p.lostEntries[id] }

// precedes reports whether a is b, or an ancestor of b.
func (p *publisher) precedes(a, b AdID) bool {
	for b > a {
		b = p.ads[b].Previous
	}
	return a == b
}

// removals reports whether the context of an addition has a removal that matches.
func (p *publisher) removals(id AdID, match func(removal AdID) bool) bool {
	return slices.ContainsFunc(p.ads[1:], func(ad Ad) bool {
		return ad.Kind == Remove && ad.Context == p.ads[id].Context && match(ad.ID)
	})
}

type member struct {
	*Machine
	id             int
	side           int // machines reach each other if they are on the same side
	down, draining bool
	backup         *Disk
}

type world struct {
	rand     *rand.Rand
	now      Time
	replicas int
	pub      *publisher
	members  []*member
	steps    []Step // sent by assigners, and not yet delivered

	unreliableOrder bool // heads can be stale, and clocks differ
	reverted        bool // the publisher has returned to a branch that it had abandoned
	forgotten       Time
	seen            map[AdID]bool // the advertisements that some machine has read
	destroyed       map[AdID]int  // the number of disks that were lost with an item of each advertisement
	misordered      int           // items of the current branch that an older removal has killed
	purged          map[AdID]bool // the advertisements whose items an operator has killed
	violation       error         // found in the middle of a step

	late       []OldStore        // old stores and snapshots that can be converted at any time
	overlapped bool              // an old store was still running after the start, so it may have seen a head later than the pool
	digests    map[string][]AdID // the additions in each old record
	lastWrite  map[Name]Time     // for each migrated item
}

func emptyWorld(random *rand.Rand) *world {
	return &world{
		rand: random, now: 1000, pub: &publisher{ads: []Ad{{}}, lostAds: map[AdID]bool{}, lostEntries: map[AdID]bool{}},
		seen: map[AdID]bool{}, destroyed: map[AdID]int{}, digests: map[string][]AdID{}, lastWrite: map[Name]Time{},
		purged: map[AdID]bool{},
	}
}

func newWorld(seed uint64) *world {
	w := emptyWorld(rand.New(rand.NewPCG(seed, 0)))
	w.replicas, w.unreliableOrder = []int{1, 2, 2, 2, 3}[w.rand.IntN(5)], w.rand.IntN(2) == 0
	for range w.replicas + w.rand.IntN(2) {
		w.addMachine()
	}
	if w.rand.IntN(2) == 0 {
		w.startFromOldStores()
	}
	return w
}

func (w *world) addMachine() {
	var skew Time
	if w.unreliableOrder {
		skew = Time(w.rand.IntN(20_000))
	}
	m := &Machine{Disk: NewDisk(), Capacity: segmentItems + w.rand.IntN(6), Random: w.rand.Int}
	m.Now = func() Time { return w.now + skew }
	w.members = append(w.members, &member{Machine: m, id: len(w.members)})
}

func cloneDisk(d Disk) Disk {
	d.Log = maps.Clone(d.Log)
	for s := range d.Log {
		d.Log[s] = slices.Clone(d.Log[s])
	}
	d.Items, d.Metadata, d.Leaving = maps.Clone(d.Items), maps.Clone(d.Metadata), maps.Clone(d.Leaving)
	d.Have, d.Applied = maps.Clone(d.Have), maps.Clone(d.Applied)
	return d
}

func pick[T any](w *world, from []T) T { return from[w.rand.IntN(len(from))] }

// reachable returns the running machines on m's side, including m.
func (w *world) reachable(m *member) []*member {
	return slices.DeleteFunc(slices.Clone(w.members), func(o *member) bool { return o.down || o.side != m.side })
}

func machines(members []*member, except *member) (all []*Machine) {
	for _, m := range members {
		if m != except {
			all = append(all, m.Machine)
		}
	}
	return all
}

func reports(members []*member) (all []Report) {
	for _, m := range members {
		all = append(all, m.Report(m.id, m.draining))
	}
	return all
}

func (w *world) publish() {
	kind := pick(w, []Kind{Add, Add, Add, Add, Update, Remove, Remove})
	ad := Ad{AdID(len(w.pub.ads)), w.pub.head, kind, w.rand.IntN(5)}
	w.pub.ads, w.pub.head = append(w.pub.ads, ad), ad.ID
}

// read lets a machine write one entry. Any owner may read at any time, so several readers are the normal case here.
func (w *world) read(m *member) bool {
	work := m.Work(w.pub, machines(w.reachable(m), nil), w.replicas)
	if len(work) > 0 {
		e := pick(w, work)
		if e.Op == Stored {
			w.violation = cmp.Or(w.violation, w.checkStore(m, e.Ad.ID))
		}
		m.write(e)
		w.seen[e.Ad.ID] = true
	}
	return len(work) > 0
}

// plan runs an assigner that considers all machines lost that it does not reach.
func (w *world) plan(at *member) []Step {
	members := w.reachable(at)
	for _, m := range members {
		m.Missing = map[Name]bool{}
		for name := range m.fold().Items {
			m.Missing[name] = !slices.ContainsFunc(members, func(o *member) bool { return o.Have[name.Segment] >= name.N })
		}
	}
	return Plan(reports(members), w.replicas)
}

func (w *world) deliver(step Step) {
	m, source := w.members[step.Machine], w.members[step.Source]
	if m.down {
		return
	}
	switch step.Verb {
	case Own:
		m.Owner = true
	case Disown:
		m.WithdrawLog()
	case Copy:
		if slices.Contains(w.reachable(m), source) {
			m.Copy(source.Machine, step.Segment)
		}
	case Drop:
		m.Withdraw(step.Segment)
	}
}

func (w *world) catchUp(m *member) {
	for _, owner := range w.reachable(m) {
		m.Follow(owner.Machine, 1<<30)
	}
}

// work takes one step of the protocol at a random machine.
func (w *world) work() {
	m := pick(w, w.members)
	if m.down {
		return
	}
	peer := pick(w, w.reachable(m))
	switch n := w.rand.IntN(100); {
	case n < 40:
		if w.unreliableOrder && w.rand.IntN(4) == 0 {
			w.pub.behind = 1 + w.rand.IntN(4)
		}
		w.read(m)
		w.pub.behind = 0
	case n < 55:
		m.Follow(peer.Machine, 1+w.rand.IntN(6))
	case n < 59:
		w.catchUp(m)
	case n < 60:
		m.Adopt(peer.Machine)
	case n < 66 && len(peer.Have) > 0 && m.Owner:
		m.Copy(peer.Machine, slices.MaxFunc(segments(peer.Have), Segment.Compare))
	case n < 71:
		steps := w.plan(m)
		if slices.Contains(steps, Step{Verb: Grow}) && len(w.members) < 7 {
			w.addMachine()
		}
		w.steps = append(w.steps, steps...)
	case n < 72 && len(m.Have) > 0: // even a wrong request must be safe
		w.steps = append(w.steps, Step{Verb: Drop, Machine: m.id, Segment: pick(w, segments(m.Have))})
	case n < 88 && len(w.steps) > 0:
		for range min(3, len(w.steps)) {
			i := w.rand.IntN(len(w.steps))
			w.deliver(w.steps[i])
			w.steps = slices.Delete(w.steps, i, i+1)
		}
	case n < 95:
		m.Ask(machines(w.reachable(m), m), w.replicas)
	default:
		m.Delete()
	}
}

// disturb injects a fault, ends one, or runs an operator's command. Faults overlap freely.
func (w *world) disturb() {
	m, p := pick(w, w.members), w.pub
	some := AdID(w.rand.IntN(len(p.ads)))
	switch w.rand.IntN(22) {
	case 0:
		m.down, m.Memory = true, Memory{}
	case 1, 2:
		m.down, m.side, m.Memory = false, 0, Memory{}
	case 3, 4:
		m.side = 1 - m.side
	case 5:
		for _, o := range w.members {
			o.down, o.side = false, 0
		}
	case 6, 7:
		backup := cloneDisk(m.Disk)
		m.backup = &backup
	case 8: // nobody tells the machine that its disk is older
		if m.backup != nil {
			w.replaceDisk(m, cloneDisk(*m.backup))
		}
	case 9:
		if w.rand.IntN(2) == 0 {
			w.replaceDisk(m, NewDisk())
		}
	case 10:
		m.draining = !m.draining
	case 11:
		w.reverted = w.reverted || !p.precedes(some, p.head)
		p.head = some
		w.publish()
	case 12:
		p.lostAds[some] = true
	case 13:
		p.lostEntries[some] = true
	case 14:
		p.dead = !p.dead
	case 15, 16:
		p.dead = false
		clear(p.lostAds)
		clear(p.lostEntries)
	case 17: // all members vote, and the expiry is later than all of their clocks
		if p.dead && len(w.reachable(m)) == len(w.members) {
			for _, o := range w.members {
				w.forgotten = max(w.forgotten, o.tick())
			}
			for _, o := range w.members {
				o.Forget(w.forgotten)
			}
		}
	case 18:
		if m.Owner && !m.LogLeaving && w.rand.IntN(2) == 0 {
			m.write(Entry{Op: Reset})
		}
	case 19: // a late store joins, or a snapshot replaces a disk
		switch n := w.rand.IntN(6); {
		case n == 0:
			w.late, w.overlapped = append(w.late, w.randomOldStore()), true
		case n == 1 && len(w.late) > 0:
			w.convert([]OldStore{pick(w, w.late)}, []*member{m})
		case n == 2 && len(w.late) > 0:
			w.addMachine()
			w.convert([]OldStore{pick(w, w.late)}, w.members[len(w.members)-1:])
		}
	case 20:
		if m.Owner && !m.LogLeaving {
			w.waive(m, some, w.rand.IntN(2) == 0)
		}
	case 21:
		if waived := w.waived(m); len(waived) > 0 && !m.LogLeaving {
			m.write(Entry{Op: Requeued, Ad: Ad{ID: pick(w, waived)}})
		}
	}
}

// waive skips an advertisement. If purge is set, it also kills its items, as the removal of a provider does.
func (w *world) waive(m *member, id AdID, purge bool) {
	m.write(Entry{Op: Waived, Ad: Ad{ID: id}})
	items := m.fold().Items
	for _, name := range names(items) {
		if purge && !items[name].Migrated() && items[name].Ad.ID == id {
			m.write(Entry{Op: Killed, Item: name})
			w.purged[id] = true
		}
	}
}

// waived returns the advertisements that a machine knows to be waived. It replays the log, and so is independent of Fold.
func (w *world) waived(m *member) []AdID {
	entries := slices.Concat(slices.Collect(maps.Values(m.Log))...)
	entries = slices.DeleteFunc(entries, func(e Entry) bool { return e.Op != Waived && e.Op != Requeued && e.Op != Reset })
	slices.SortFunc(entries, Entry.compare)
	waived := map[AdID]bool{}
	var reset Time
	for _, e := range entries {
		switch {
		case e.Op == Reset:
			clear(waived)
			reset = e.Time
		case e.Op == Waived && e.Time > reset:
			waived[e.Ad.ID] = true
		default:
			delete(waived, e.Ad.ID)
		}
	}
	return slices.Sorted(maps.Keys(waived))
}

func (w *world) replaceDisk(m *member, d Disk) {
	for name, item := range m.Items {
		if _, kept := d.Items[name]; !kept || d.Leaving[name.Segment] {
			for _, id := range w.content(item) {
				w.destroyed[id]++
			}
		}
	}
	m.Disk, m.Memory = d, Memory{}
}
