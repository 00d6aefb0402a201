package delivery

import (
	"cmp"
	"container/list"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/singleflight"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/features/newcomers"
)

const (
	// keepUndelivered is how long an undelivered announce is protected from eviction. Without eviction, publishers that
	// every indexer refuses would fill the table permanently. An active assigner with a journal uses keepJournalled
	// instead, because it has already acknowledged the announces to their senders.
	keepUndelivered = 10 * time.Minute
	keepJournalled  = 24 * time.Hour
	// deliveredBytes limits the total size of the stored announces that an owner has already accepted. These announces
	// are kept for indexers that get the publisher later.
	deliveredBytes = 96 << 20
	// seenAnnounces is the number of recent announces that are remembered to detect duplicates.
	seenAnnounces = 4096
	// gossipEcho is the period after an announce in which an identical announce from gossip is treated as a duplicate.
	gossipEcho = time.Minute
	// maxAddrBytes limits the total size of the addresses that are stored with an announce. It is enough for several
	// dozen addresses, and indexers try only the first few.
	maxAddrBytes = 4 << 10
)

// Table stores the newest announce of each publisher and delivers it. It is safe for concurrent use.
type Table struct {
	cfg     Config
	log     *slog.Logger
	outside []*queue           // queues for receivers outside the pool
	primary *queue             // queue for the primary assigner; nil unless this assigner is a standby
	passing singleflight.Group // deduplicates concurrent calls of passToPrimary
	probes  probeSlots
	seen    *message.Seen
	denied  *lru.Cache[peer.ID, message.Announce]
	journal *journal // nil if announces are kept only in memory
	closed  sync.Once
	// newcomers has the publishers in the table that have never served an advertisement. Publishers are added only with mu held.
	newcomers newcomers.Roster

	mu     sync.Mutex // guards all below, and the queues
	by     map[peer.ID]*entry
	seq    uint64 // sequence number of the newest announce
	queues map[Indexer]*queue
	// Undelivered announces are split between two partitions, so that a flood of forged announces cannot displace the
	// announces of assigned publishers.
	unassigned partition // undelivered announces from unassigned publishers
	waiting    partition // undelivered announces from assigned publishers
	delivered  partition // announces that an owner has accepted

	records []byte        // write buffer of the journal
	onDisk  uint64        // all announces up to this sequence number are durable
	synced  chan struct{} // closed, and replaced, when onDisk grows; nil without a journal
}

// entry is the newest announce of a publisher.
type entry struct {
	message.Announce
	seq       uint64 // sequence number, counted across all publishers
	at        time.Time
	since     time.Time // arrival time of the publisher's oldest undelivered announce
	record    []byte    // journal payload; nil without a journal, or once an owner has accepted the announce
	size      int       // size of the journal record in bytes
	partition *partition
	element   *list.Element
	// deliveredSeq is the sequence number of the publisher's newest announce that an owner has accepted since startup,
	// or 0.
	deliveredSeq uint64
	// accepted is closed when an owner accepts one of the publisher's announces. It is nil if no goroutine is waiting.
	accepted chan struct{}
}

// partition is a subset of the announce table with its own size limit.
type partition struct {
	maxBytes, bytes int
	list            list.List // of *entry, the oldest first
}

func (p *partition) add(e *entry) {
	if e.partition != nil {
		e.partition.remove(e)
	}
	e.partition, e.element = p, p.list.PushBack(e)
	p.bytes += e.size
}

func (p *partition) remove(e *entry) {
	p.list.Remove(e.element)
	p.bytes -= e.size
	e.partition = nil
}

// Open returns a table that contains the announces from the journal. The caller must call Close.
func Open(cfg Config) (*Table, error) {
	room := cmp.Or(cfg.Journal.Bytes, journalBytes) * 3 / 8
	t := &Table{
		cfg: cfg, log: cfg.Logger, seen: message.NewSeen(seenAnnounces),
		by: make(map[peer.ID]*entry), queues: make(map[Indexer]*queue),
		unassigned: partition{maxBytes: room / 3},
		waiting:    partition{maxBytes: room - room/3},
		delivered:  partition{maxBytes: deliveredBytes},
	}
	t.denied, _ = lru.New[peer.ID, message.Announce](maxDenied) // fails only for sizes below 1
	t.openQueues()
	if cfg.Journal.Dir == "" {
		return t, nil
	}
	if err := t.openJournal(); err != nil {
		return nil, err
	}
	for id, e := range t.by {
		t.mu.Lock()
		t.addNewcomer(e, e.partition == &t.waiting) // the first review removes those that have worked
		t.mu.Unlock()
		t.sendOutside(id)
		t.queueForPrimary(id)
	}
	return t, nil
}

// put stores an announce in place of the publisher's previous announce, and returns its sequence number. repeated is
// true if the announce was seen before. isNew is true if the announce must be delivered. Both can be true (see
// shouldResend). If there is no room, put returns an [Error].
func (t *Table) put(an message.Announce, assigned, newcomer bool, now time.Time) (seq uint64, repeated, isNew bool, err error) {
	an, size := trim(an)
	var host string
	if !assigned {
		host = newcomers.HostOf(an.Publisher.Addrs)
		if t.newcomers.Refuses(an.Publisher.ID, host, now) {
			return 0, false, false, errCrowded
		}
	}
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
	if repeated && e != nil && !t.shouldResend(e, an, now) {
		return e.seq, true, false, nil
	}
	p := t.partitionFor(assigned)
	if assigned && !t.makeRoom(p, e, size, now) || !assigned && !t.makeRoomAmongUnassigned(host, e, size, now) {
		t.seen.Forget(key)
		if t.journal != nil {
			return 0, false, false, ErrJournalFull
		}
		return 0, false, false, ErrNoRoom
	}
	if e == nil || e.partition == nil { // makeRoom may have evicted e
		e = &entry{since: now}
		t.by[an.Publisher.ID] = e
	} else {
		if e.partition == &t.delivered {
			e.since = now
		}
		e.partition.remove(e)
	}
	t.seq++
	e.Announce, e.seq, e.at, e.record, e.size = an, t.seq, now, record, size
	p.add(e)
	t.write(e)
	if newcomer {
		t.addNewcomer(e, assigned)
	}
	return e.seq, repeated, true, nil
}

// shouldResend reports whether a repeated announce should replace the stored announce e, and be sent to the indexers
// again.
func (t *Table) shouldResend(e *entry, an message.Announce, now time.Time) bool {
	if an.Head == e.Head && an.Key() != e.Key() {
		return true // the publisher has moved back to an earlier address
	}
	// Deliver a repeated announce again, because the publisher may have fixed a problem that kept the owner from
	// fetching. A repeat that arrives over gossip within gossipEcho is not a retry by the publisher, so ignore it.
	return e.partition == &t.delivered && (an.Direct || now.Sub(e.at) >= gossipEcho)
}

// partitionFor returns the partition for an undelivered announce, which depends on whether its publisher is assigned to
// an indexer.
func (t *Table) partitionFor(assigned bool) *partition {
	if assigned {
		return &t.waiting
	}
	return &t.unassigned
}

// makeRoom evicts the oldest announces from partition p until a new entry of the given size fits. e is the entry that
// the new entry replaces; it may be nil or in another partition. makeRoom returns false if too few announces are old
// enough to evict. The caller holds mu.
func (t *Table) makeRoom(p *partition, e *entry, size int, now time.Time) bool {
	for {
		more := size
		if e != nil && e.partition == p {
			more -= e.size
		}
		if more <= 0 || p.bytes+more <= p.maxBytes {
			return true
		}
		front := p.list.Front()
		if front == nil {
			return false
		}
		oldest := front.Value.(*entry)
		if p != &t.delivered && now.Sub(oldest.at) <= t.keepFor() {
			return false
		}
		t.drop(oldest)
	}
}

func (t *Table) keepFor() time.Duration {
	if t.journal != nil && t.cfg.Standby.Active() {
		return keepJournalled
	}
	return keepUndelivered
}

// drop removes an announce from the table. The caller holds mu.
func (t *Table) drop(e *entry) {
	if e.partition != &t.delivered {
		t.cfg.Metrics.expired.Inc()
		t.log.Debug("announce dropped before an indexer accepted it", "publisher", e.Publisher.ID, "head", e.Head)
		t.writeDone(e)
	}
	e.partition.remove(e)
	delete(t.by, e.Publisher.ID)
	t.newcomers.Remove(e.Publisher.ID)
}

// DropDelivered removes a publisher's announce if an owner has accepted it, so that the publisher is no longer wanted.
func (t *Table) DropDelivered(publisher peer.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.by[publisher]; e != nil && e.partition == &t.delivered {
		t.drop(e)
	}
}

// setDelivered records that an owner has accepted the publisher's announce with sequence number seq. The caller holds
// mu.
func (t *Table) setDelivered(publisher peer.ID, seq uint64) {
	e := t.by[publisher]
	if e == nil {
		return
	}
	if seq > e.deliveredSeq {
		e.deliveredSeq = seq
		e.since = e.at // the older announces no longer wait, so measure the wait from the newest one
	}
	if e.accepted != nil {
		close(e.accepted)
		e.accepted = nil
	}
	if e.seq == seq && e.partition != &t.delivered {
		t.cfg.Metrics.deliverySeconds.Observe(time.Since(e.at).Seconds())
		t.writeDone(e)
		t.makeRoom(&t.delivered, nil, e.size, time.Time{})
		e.record = nil
		t.delivered.add(e)
	}
}

// awaitStored waits until an owner or the journal has stored the publisher's announce with sequence number seq, or a
// newer one. It returns [ErrNotTaken] if ctx is done first.
func (t *Table) awaitStored(ctx context.Context, publisher peer.ID, seq uint64) error {
	if t.journal != nil {
		hasten := time.AfterFunc(syncAfter, func() { wait.Wake(t.journal.wake) })
		defer hasten.Stop()
	}
	for {
		t.mu.Lock()
		e := t.by[publisher]
		if e == nil || e.deliveredSeq >= seq || t.onDisk >= seq { // if the entry is missing, the announce was delivered and then evicted
			t.mu.Unlock()
			return nil
		}
		if e.accepted == nil {
			e.accepted = make(chan struct{})
		}
		delivered, synced := e.accepted, t.synced
		t.mu.Unlock()
		select {
		case <-ctx.Done():
			return ErrNotTaken
		case <-delivered:
		case <-synced:
		}
	}
}

// Publishers returns the publishers that have an announce in the table and need an owner. It omits the newcomers that wait for a trial.
func (t *Table) Publishers() []peer.ID {
	t.mu.Lock()
	defer t.mu.Unlock()
	publishers := make([]peer.ID, 0, len(t.by))
	for id := range t.by {
		if !t.newcomers.Waits(id) {
			publishers = append(publishers, id)
		}
	}
	return publishers
}

// Backlog describes the announces that no owner has accepted. The table keeps one announce per publisher.
type Backlog struct {
	Announces int
	Publisher peer.ID       // the publisher that has waited longest
	Longest   time.Duration // how long that publisher has waited; a repeated announce does not reset this
}

// Backlog summarizes the undelivered announces that have waited for at least minWait. The result is empty on a passive
// standby, which does not deliver announces.
func (t *Table) Backlog(now time.Time, minWait time.Duration) Backlog {
	var b Backlog
	if !t.cfg.Standby.Active() {
		return b
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range []*partition{&t.unassigned, &t.waiting} {
		for element := p.list.Front(); element != nil; element = element.Next() {
			e := element.Value.(*entry)
			waited := now.Sub(e.since)
			if waited < minWait || t.newcomers.Waits(e.Publisher.ID) {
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

// trim truncates an announce's address list to maxAddrBytes. Gossip and HTTP accept messages of up to 1 MiB, far more
// than an honest publisher sends. The second result is the approximate size of the announce's journal record.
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
