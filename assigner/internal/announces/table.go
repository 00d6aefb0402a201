package announces

import (
	"cmp"
	"container/list"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/singleflight"

	"github.com/signpost-index/signpost/announce/message"
)

const (
	// keepUntaken is how long an announce that no owner has taken keeps its space, although
	// another announce needs it. Publishers that every indexer refuses would fill the table
	// for good otherwise. keepJournalled is that time for announces in the journal, as their
	// senders count on them.
	keepUntaken    = 10 * time.Minute
	keepJournalled = 24 * time.Hour
	// takenBytes bounds the announces that an owner has taken. They are for indexers that get
	// the publisher later.
	takenBytes = 96 << 20
	// seenAnnounces is how many announces are remembered so as to drop repetitions.
	seenAnnounces = 4096
	// gossipEcho is how long after an announce a repetition on gossip is taken for a copy of it.
	gossipEcho = time.Minute
	// maxAddrBytes is how much of the addresses of an announce is kept: several dozens.
	// Indexers try the first addresses only.
	maxAddrBytes = 4 << 10
)

// Table has the newest announce of each publisher. It is safe for concurrent use.
type Table struct {
	cfg     Config
	log     *slog.Logger
	outside []*queue           // to receivers outside the pool
	primary *queue             // to the assigner that this one stands by for; nil: there is none
	passing singleflight.Group // announces on their way to the other assigner
	probes  chan struct{}      // one element each that is running
	seen    *message.Seen
	journal *journal // nil: announces are in memory only
	closed  sync.Once

	mu     sync.Mutex // guards all below, and the queues
	by     map[peer.ID]*entry
	seq    uint64 // of the newest announce
	queues map[Indexer]*queue
	// Announces that no owner has taken wait in one of two parts, so that a flood of forged
	// announces cannot displace real ones.
	strangers part // of publishers that no indexer has
	waiting   part // of others
	taken     part // an owner has taken them

	records []byte        // for the journal
	onDisk  uint64        // the journal has all announces up to this one
	synced  chan struct{} // closed, and replaced, when onDisk grows; nil without a journal
}

// entry is the newest announce of a publisher.
type entry struct {
	message.Announce
	seq    uint64 // grows with every announce, of any publisher
	at     time.Time
	since  time.Time // arrival of the publisher's oldest announce that no owner has accepted
	record []byte    // as the journal has it; nil without a journal, and once an owner has taken the announce
	size   int       // of the record in the journal
	part   *part
	place  *list.Element
	// takenSeq is the newest announce of the publisher that an owner has taken since the
	// start; 0: none. Changed is closed when it grows; nil: nothing waits for that.
	takenSeq uint64
	changed  chan struct{}
}

// part is a bounded part of the table.
type part struct {
	most, bytes int
	list        list.List // of *entry, the oldest first
}

func (p *part) add(e *entry) {
	if e.part != nil {
		e.part.remove(e)
	}
	e.part, e.place = p, p.list.PushBack(e)
	p.bytes += e.size
}

func (p *part) remove(e *entry) {
	p.list.Remove(e.place)
	p.bytes -= e.size
	e.part = nil
}

// Open returns a table with the announces that the journal has. The caller must call Close.
func Open(cfg Config) (*Table, error) {
	room := cmp.Or(cfg.Journal.Bytes, journalBytes) * 3 / 8
	t := &Table{
		cfg: cfg, log: cfg.Logger, probes: make(chan struct{}, maxProbes), seen: message.NewSeen(seenAnnounces),
		by: make(map[peer.ID]*entry), queues: make(map[Indexer]*queue),
		strangers: part{most: room / 3}, waiting: part{most: room - room/3}, taken: part{most: takenBytes},
	}
	t.openQueues()
	if cfg.Journal.Dir == "" {
		return t, nil
	}
	if err := t.openJournal(); err != nil {
		return nil, err
	}
	for id := range t.by {
		t.sendOutside(id)
		t.handOver(id)
	}
	return t, nil
}

// put puts an announce in place of the publisher's last. It returns the announce's number.
// Repeated is true if the announce came before; isNew if it has to be sent nevertheless. The
// error is [ErrNoRoom] or [ErrJournalFull].
func (t *Table) put(an message.Announce, known bool, now time.Time) (seq uint64, repeated, isNew bool, err error) {
	an, size := trim(an)
	var record []byte
	if t.journal != nil {
		if record, err = encode(an, now); err != nil {
			return 0, false, false, err
		}
		size = recordHeader + len(record)
	}
	key := an.Key()
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.by[an.Publisher.ID]
	repeated = !t.seen.Add(key)
	if repeated && e != nil && !t.resends(e, an, now) {
		return e.seq, true, false, nil
	}
	p := t.partFor(known)
	if !t.makeRoom(p, e, size, now) {
		t.seen.Forget(key)
		if t.journal != nil {
			return 0, false, false, ErrJournalFull
		}
		return 0, false, false, ErrNoRoom
	}
	if e == nil || e.part == nil { // dropped to make room
		e = &entry{since: now}
		t.by[an.Publisher.ID] = e
	} else {
		if e.part == &t.taken {
			e.since = now
		}
		e.part.remove(e)
	}
	t.seq++
	e.Announce, e.seq, e.at, e.record, e.size = an, t.seq, now, record, size
	p.add(e)
	t.write(e)
	return e.seq, repeated, true, nil
}

// resends reports whether an announce that was seen before replaces e and is sent to the indexers again.
func (t *Table) resends(e *entry, an message.Announce, now time.Time) bool {
	if an.Head == e.Head && an.Key() != e.Key() {
		return true // the publisher has moved back to an earlier address
	}
	// The publisher may have fixed what kept the owner from reaching it.
	return e.part == &t.taken && (an.Direct || now.Sub(e.at) >= gossipEcho)
}

// partFor is where announces wait for an owner. Known is true if an indexer has the publisher.
func (t *Table) partFor(known bool) *part {
	if known {
		return &t.waiting
	}
	return &t.strangers
}

// makeRoom drops what is old until p has room for so many bytes in place of e, which may be
// nil or elsewhere.
func (t *Table) makeRoom(p *part, e *entry, size int, now time.Time) bool {
	for {
		more := size
		if e != nil && e.part == p {
			more -= e.size
		}
		if more <= 0 || p.bytes+more <= p.most {
			return true
		}
		front := p.list.Front()
		if front == nil {
			return false
		}
		oldest := front.Value.(*entry)
		if p != &t.taken && now.Sub(oldest.at) <= t.keepFor() {
			return false
		}
		t.drop(oldest)
	}
}

func (t *Table) keepFor() time.Duration {
	if t.journal != nil && t.cfg.Standby.Active() {
		return keepJournalled
	}
	return keepUntaken
}

// drop takes an announce out of the table.
func (t *Table) drop(e *entry) {
	if e.part != &t.taken {
		t.cfg.Metrics.expired.Inc()
		t.log.Debug("announce given up: no owner has taken it", "publisher", e.Publisher.ID, "head", e.Head)
		t.writeDone(e)
	}
	e.part.remove(e)
	delete(t.by, e.Publisher.ID)
}

// setTaken notes that an owner has taken the publisher's announce with that number.
func (t *Table) setTaken(publisher peer.ID, seq uint64) {
	e := t.by[publisher]
	if e == nil {
		return
	}
	if seq > e.takenSeq {
		e.takenSeq = seq
		e.since = e.at // only a newer announce can still be waiting
	}
	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
	if e.seq == seq && e.part != &t.taken {
		t.cfg.Metrics.takenSeconds.Observe(time.Since(e.at).Seconds())
		t.writeDone(e)
		t.makeRoom(&t.taken, nil, e.size, time.Time{})
		e.record = nil
		t.taken.add(e)
	}
}

// awaitSafe waits until an owner or the journal has the publisher's announce with that number,
// or a newer one. If ctx ends before, the error is [ErrNotTaken].
func (t *Table) awaitSafe(ctx context.Context, publisher peer.ID, seq uint64) error {
	for {
		t.mu.Lock()
		e := t.by[publisher]
		if e == nil || e.takenSeq >= seq || t.onDisk >= seq { // without e, it was taken and dropped
			t.mu.Unlock()
			return nil
		}
		if e.changed == nil {
			e.changed = make(chan struct{})
		}
		taken, synced := e.changed, t.synced
		t.mu.Unlock()
		select {
		case <-ctx.Done():
			return ErrNotTaken
		case <-taken:
		case <-synced:
		}
	}
}

// Publishers are those with an announce here. Each wants an owner.
func (t *Table) Publishers() []peer.ID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.AppendSeq(make([]peer.ID, 0, len(t.by)), maps.Keys(t.by))
}

// Backlog describes the announces that no owner has accepted. The table keeps one announce per publisher.
type Backlog struct {
	Announces int
	Publisher peer.ID       // the publisher that has waited longest
	Longest   time.Duration // its wait so far; repeating an announce does not reset it
}

// Backlog returns the announces that have waited for at least minWait. A passive standby has none, because it does not
// deliver announces.
func (t *Table) Backlog(now time.Time, minWait time.Duration) Backlog {
	var b Backlog
	if !t.cfg.Standby.Active() {
		return b
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range []*part{&t.strangers, &t.waiting} {
		for place := p.list.Front(); place != nil; place = place.Next() {
			e := place.Value.(*entry)
			waited := now.Sub(e.since)
			if waited < minWait {
				continue
			}
			b.Announces++
			if waited > b.Longest {
				b.Publisher, b.Longest = e.Publisher.ID, waited
			}
		}
	}
	return b
}

// trim cuts the addresses of an announce to what the table keeps. Gossip and HTTP take
// messages of a MiB, which no honest publisher sends. Size is about that of a record in the journal.
func trim(an message.Announce) (_ message.Announce, size int) {
	for i, addr := range an.Publisher.Addrs {
		n := len(addr.Bytes()) + 3
		if size+n > maxAddrBytes {
			an.Publisher.Addrs = slices.Clone(an.Publisher.Addrs[:i])
			break
		}
		size += n
	}
	return an, size + recordHeader + an.Head.ByteLen() + 2*len(an.Publisher.ID)
}
