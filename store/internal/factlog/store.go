package factlog

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// ErrBusy means that a log cannot accept a change until the upkeep has finished deleting a part of it, or until its migrated items have
// their names.
var ErrBusy = errors.New("the publisher's log is being deleted or migrated")

// ErrNotOwner means that a store may not write entries, because it is a holder or has withdrawn its promise to keep the log.
var ErrNotOwner = errors.New("the store does not own the publisher's log")

// Store has the logs of all publishers. It is safe for concurrent use.
type Store struct {
	s *state.State
	// Upkeep must be passed to the engine, which runs it in the background. It finishes the work that is done in steps.
	Upkeep *engine.Task
	// Now reads the wall clock. A benchmark may replace it before the first transaction.
	Now func() time.Time

	// These maps and their values are written with both the transaction lock and the view lock held, so either suffices to read them.
	logs   map[peer.ID]*log
	behind map[peer.ID]bool // the logs that need upkeep
	// interrupted has the arrivals that were unfinished when the databases were opened. It is guarded like the maps.
	interrupted []Arrival

	segmentBytes atomic.Uint64 // see SetSegmentBytes
	hasNoRefills atomic.Bool   // no log has LogHead.Refill set; written with the view lock held, for reading or writing

	encoder rows.Encoder // guarded by the transaction lock
}

// log is the in-memory state of one publisher's log.
type log struct {
	number   uint32 // the publisher's peer number
	head     rows.LogHead
	segments map[uint32]rows.Segment
	numbers  map[segment.ID]uint32
	clock    segment.Time
	open     uint32 // the segment that this process is writing, or 0
	changes  changes
}

func newLog(number uint32) *log {
	return &log{number: number, segments: make(map[uint32]rows.Segment), numbers: make(map[segment.ID]uint32)}
}

func (l *log) setSegment(number uint32, s rows.Segment) {
	l.segments[number] = s
	l.numbers[s.ID] = number
	l.clock = max(l.clock, s.ID.Born, s.LastTime)
}

func (l *log) needsUpkeep() bool {
	return l.head.Purging || l.head.IsShedding || l.hasSegment(func(s rows.Segment) bool { return s.IsReplaying || s.IsDropping })
}

// isBehind reports whether the tables do not reflect all entries.
func (l *log) isBehind() bool {
	return l.head.Purging || l.hasSegment(func(s rows.Segment) bool { return s.IsReplaying })
}

func (l *log) hasSegment(match func(rows.Segment) bool) bool {
	for _, s := range l.segments {
		if match(s) {
			return true
		}
	}
	return false
}

// New returns the logs of a store that is not open yet.
func New(s *state.State) *Store {
	c := &Store{s: s, Now: time.Now}
	c.Upkeep = engine.NewTask("cannot update the tables of a publisher's log; will retry", c.upkeep)
	return c
}

// State returns the state of the layers below.
func (c *Store) State() *state.State { return c.s }

// Load reads the summaries of all logs. It must be called whenever the engine has opened the databases, and thereby seals all segments.
func (c *Store) Load() error {
	logs := make(map[peer.ID]*log)
	err := engine.ScanPrefix(c.s.Rows, []byte{rows.PrefixHead}, func(k, _ []byte) error {
		key, err := rows.ParseLogKey(k)
		if err != nil {
			return err
		}
		publisher, err := c.s.Peers.Name(c.s.Rows, key.Publisher)
		if err != nil {
			return err
		}
		logs[publisher], err = loadLog(c.s.Rows, key.Publisher)
		return err
	})
	if err != nil {
		return fmt.Errorf("load the publishers' logs: %w", err)
	}
	interrupted, err := loadArrivals(c.s.Rows)
	if err != nil {
		return fmt.Errorf("load the reserved record IDs: %w", err)
	}
	return c.s.WriteView(func() error {
		c.interrupted = interrupted
		c.logs, c.behind = logs, make(map[peer.ID]bool)
		c.hasNoRefills.Store(false)
		for publisher, l := range logs {
			l.changes.since = c.s.LastBatch()
			if l.needsUpkeep() {
				c.behind[publisher] = true
			}
		}
		return nil
	})
}

func loadLog(r engine.Reader, number uint32) (*log, error) {
	head, found, err := engine.GetRow(r, rows.LogKey(rows.PrefixHead, number), rows.Decode[rows.LogHead])
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, fmt.Errorf("the log of peer number %d has no head: %w", number, rows.ErrCorrupt)
	}
	l := newLog(number)
	l.head, l.clock = head, max(head.Forgotten, head.Clock)
	return l, engine.ScanPrefix(r, rows.LogKey(rows.PrefixSegment, number), func(k, v []byte) error {
		key, keyErr := rows.ParseLogKey(k)
		s, err := rows.Decode[rows.Segment](v)
		l.setSegment(key.Name.Segment, s)
		return errors.Join(keyErr, err)
	})
}

// Publishers returns the publishers that have a log, in ascending order.
func (c *Store) Publishers() (publishers []peer.ID) {
	c.s.ReadView(func() { publishers = slices.Sorted(maps.Keys(c.logs)) })
	return publishers
}

// Head returns the summary of a publisher's log, which is the zero value if there is none.
func (c *Store) Head(publisher peer.ID) (head rows.LogHead) {
	c.s.ReadView(func() {
		if l := c.logs[publisher]; l != nil {
			head = l.head
		}
	})
	return head
}

// Refilling returns the publishers whose logs have LogHead.Refill set. Unlike Select, it is cheap while there are none.
func (c *Store) Refilling() (publishers []peer.ID) {
	c.s.ReadView(func() {
		if c.hasNoRefills.Load() {
			return
		}
		for publisher, l := range c.logs {
			if l.head.Refill {
				publishers = append(publishers, publisher)
			}
		}
		c.hasNoRefills.Store(len(publishers) == 0)
	})
	return publishers
}

// Select returns the publishers whose log's summary matches. match must be quick, and must not call the store.
func (c *Store) Select(match func(*rows.LogHead) bool) (publishers []peer.ID) {
	c.s.ReadView(func() {
		for publisher, l := range c.logs {
			if match(&l.head) {
				publishers = append(publishers, publisher)
			}
		}
	})
	return publishers
}

// PublishersOf returns the publishers whose logs know an advertisement, or have a link to it. The caller must have entered the store.
func (c *Store) PublishersOf(ad facts.AdID) (publishers []peer.ID, err error) {
	err = engine.ScanPrefix(c.s.Rows, rows.AdPrefix(ad), func(k, _ []byte) error {
		key, err := rows.ParseLogKey(k)
		if err != nil {
			return err
		}
		publisher, err := c.s.Peers.Name(c.s.Rows, key.Publisher)
		publishers = append(publishers, publisher)
		if err == nil && len(publishers) == maxPublishersOfAd {
			return engine.ErrStop
		}
		return err
	})
	return publishers, err
}

// maxPublishersOfAd limits the result of PublishersOf, because any publisher can link to any advertisement. It has those that the store
// has known longest.
const maxPublishersOfAd = 16

// Segments returns the segments of a publisher's log, oldest first.
func (c *Store) Segments(publisher peer.ID) []rows.Segment {
	segments := c.UnsortedSegments(publisher)
	slices.SortFunc(segments, func(a, b rows.Segment) int { return a.ID.Compare(b.ID) })
	return segments
}

// UnsortedSegments is like Segments, but faster.
func (c *Store) UnsortedSegments(publisher peer.ID) (segments []rows.Segment) {
	c.s.ReadView(func() {
		if l := c.logs[publisher]; l != nil {
			segments = slices.AppendSeq(slices.Grow(segments, len(l.segments)), maps.Values(l.segments))
		}
	})
	return segments
}

// Segment returns one segment of a publisher's log, or the zero value if that is unknown or void.
func (c *Store) Segment(publisher peer.ID, id segment.ID) (s rows.Segment) {
	c.s.ReadView(func() {
		if l := c.logs[publisher]; l != nil && id.Born > l.head.Forgotten {
			s = l.segments[l.numbers[id]]
		}
	})
	return s
}

// Lengths returns the names that an owner's log has, or that a holder has applied.
func (c *Store) Lengths(publisher peer.ID) segment.Lengths {
	return LengthsOf(c.UnsortedSegments(publisher))
}

// LengthsOf is like Lengths, for a result of Segments.
func LengthsOf(segments []rows.Segment) segment.Lengths {
	lengths := make(segment.Lengths, len(segments))
	for _, s := range segments {
		if n := applied(s); n > 0 {
			lengths[s.ID] = n
		}
	}
	return lengths
}

// applied returns the number of the last entry of a segment that the store has received.
func applied(s rows.Segment) uint32 { return max(s.Length, s.Followed) }

// Update runs fn as a transaction on a publisher's log. If it returns an error, nothing has changed. operation names it in that error.
func (c *Store) Update(operation string, publisher peer.ID, fn func(*Tx) error) (engine.Seq, error) {
	if err := rows.CheckPeer("publisher", publisher); err != nil {
		return 0, err
	}
	return c.s.ChangeSeq(operation, publisher, func(st *state.Tx) error { return c.UpdateIn(st, publisher, fn) })
}

// updateNow is like Update, but the transaction is durable when it returns nil.
func (c *Store) updateNow(operation string, publisher peer.ID, fn func(*Tx) error) error {
	if err := rows.CheckPeer("publisher", publisher); err != nil {
		return err
	}
	return c.s.ChangeNow(operation+" "+publisher.String(), func(st *state.Tx) error { return c.UpdateIn(st, publisher, fn) })
}

// UpdateIn is like Update, as part of a larger transaction. That transaction may call it only once for each publisher.
func (c *Store) UpdateIn(st *state.Tx, publisher peer.ID, fn func(*Tx) error) error {
	if l := c.logs[publisher]; l != nil && l.head.IsUnnamed {
		return ErrBusy
	}
	return c.updateIn(st, publisher, fn)
}

func (c *Store) updateIn(st *state.Tx, publisher peer.ID, fn func(*Tx) error) error {
	l := c.logs[publisher]
	if l == nil {
		number, err := st.MakeNumber(publisher)
		if err != nil {
			return err
		}
		l = newLog(number)
	}
	t := c.newTx(st.Batch, publisher, l)
	t.Rows, t.readOnly = st, false
	if err := t.run(fn); err != nil {
		return err
	}
	return t.run((*Tx).commit)
}

// View runs fn as a transaction that only reads a publisher's log.
func (c *Store) View(operation string, publisher peer.ID, fn func(*Tx) error) error {
	if err := c.s.Enter(); err != nil {
		return err
	}
	defer c.s.Exit()
	return engine.Named(operation, publisher, c.s.Read(func(st *state.Tx) error {
		l := c.logs[publisher]
		if l == nil {
			l = newLog(0) // no row has that number
		}
		t := c.newTx(st.Batch, publisher, l)
		t.Rows = st
		return t.run(fn)
	}))
}

// ViewDurable is like View, for the state that would survive a power loss. It does not call fn if that state has no log, or one that is
// being deleted.
func (c *Store) ViewDurable(publisher peer.ID, fn func(*Tx)) error {
	return c.viewDurable(publisher, func(t *Tx) {
		if !t.Head.Purging {
			fn(t)
		}
	})
}

// viewDurable is like ViewDurable, but also calls fn for a log that is being deleted.
func (c *Store) viewDurable(publisher peer.ID, fn func(*Tx)) error {
	if err := c.s.Enter(); err != nil {
		return err
	}
	defer c.s.Exit()
	return engine.Named("read the log of", publisher, c.s.Syncer.Read(func(r engine.Reader) error {
		l, err := c.logInSnapshot(r, publisher)
		if err != nil || l == nil {
			return err
		}
		return c.newTx(r, publisher, l).inspect(fn)
	}))
}
