package factlog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

const (
	// defaultSegmentBytes is the size at which a segment is sealed. A segment is the unit in which content moves between machines.
	defaultSegmentBytes = 1 << 30
	// These are the estimated sizes on disk, from which the sizes of a segment and of a log are computed.
	itemBytes    = 128 // its record, and its rows at a holder
	postingBytes = 9
	entryBytes   = 32
	payloadBytes = 64 // the CID and the metadata of an advertisement, which a log keeps only while its item is alive

	// defaultStepAds limits the work that one transaction does beyond its own entries. Such a transaction takes some tens of milliseconds.
	defaultStepAds = 256
)

// Tx is a transaction on one publisher's log. It keeps the rows that it touches in memory, and writes the changed ones when it ends.
//
// Its methods return no errors. After the first failure, they return empty values, and the transaction fails with that error.
type Tx struct {
	Rows *state.Tx // nil if the transaction reads a snapshot
	Head rows.LogHead

	store     *Store
	reader    engine.Reader
	publisher peer.ID
	log       *log // the committed state
	clock     segment.Time
	open      uint32
	backdated time.Time // replaces the wall clock, unless it is zero
	moved     int       // the advertisements that Context.settle has moved
	readOnly  bool      // the contexts stay as they are on disk
	// isConverting is true if the batch may have changes to other logs, which cannot be read until it is committed.
	isConverting bool
	displaced    []*facts.Entry
	err          error

	segments map[uint32]*rows.Segment // those that the transaction has changed; nil if it has deleted one
	entries  cache[rows.LogName, *entry]
	ads      cache[facts.AdID, *Ad]
	contexts cache[facts.ContextKey, *Context]
}

// cache is a map that also lists its values in the order of their insertion.
type cache[K comparable, V any] struct {
	byKey map[K]V
	all   []V
}

func (c *cache[K, V]) add(key K, value V) {
	if c.byKey == nil {
		c.byKey = make(map[K]V)
	}
	c.byKey[key] = value
	c.all = append(c.all, value)
}

func (c *Store) newTx(r engine.Reader, publisher peer.ID, l *log) *Tx {
	return &Tx{Head: l.head, store: c, reader: r, publisher: publisher, log: l, clock: l.clock, open: l.open, readOnly: true}
}

// run calls fn, and returns its error together with the transaction's. After a failure, fn continues with empty values, and may
// dereference one. run then returns the failure instead of panicking, so that a damaged row does not end the process.
func (t *Tx) run(fn func(*Tx) error) (err error) {
	defer func() {
		if t.Failed() && !errors.Is(err, t.err) {
			_ = recover()
			err = errors.Join(t.err, err)
		}
	}()
	return fn(t)
}

// inspect is like run, for a function that returns no error.
func (t *Tx) inspect(fn func(*Tx)) error {
	return t.run(func(t *Tx) error {
		fn(t)
		return nil
	})
}

// Publisher returns the publisher whose log the transaction concerns.
func (t *Tx) Publisher() peer.ID { return t.publisher }

// exists reports whether the store had a log of the publisher when the transaction started, even if only as a holder.
func (t *Tx) exists() bool { return t.log.head != rows.LogHead{} }

// Fail makes the transaction fail with err, unless that is nil or the transaction has already failed.
func (t *Tx) Fail(err error) { t.err = cmp.Or(t.err, err) }

// Failed reports whether the transaction will fail. A loop that runs until the tables change must check it.
func (t *Tx) Failed() bool { return t.err != nil }

func (t *Tx) corrupt(format string, args ...any) {
	t.Fail(fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), rows.ErrCorrupt))
}

// StepSize returns how many advertisements or entries one step of unbounded work may handle.
func (t *Tx) StepSize() int {
	const loggedBytes = 256 // about what the write-ahead log gets for each
	return min(cmp.Or(t.store.s.Config.StepAds, defaultStepAds), t.store.s.Quota.StepBytes()/loggedBytes)
}

// NewPosition returns the position of a head that a walk sees now. It is above all others, including the inherited ones, even if the
// machine's clock is decades behind.
func (t *Tx) NewPosition() facts.Position {
	t.clock = max(t.clock, rows.LastInheritedTime)
	return facts.Position{Seen: t.Tick()}
}

// Tick returns a time that is later than everything in the log.
func (t *Tx) Tick() segment.Time {
	wall := t.backdated
	if wall.IsZero() {
		wall = t.store.Now()
	}
	t.clock = t.clock.Next(wall)
	return t.clock
}

// Backdate makes the transaction write its entries as if the wall clock showed the given time. It is for the conversion of a store.
func (t *Tx) Backdate(wall time.Time) { t.backdated, t.isConverting = wall, true }

// MayWrite reports whether the store is an owner that promises to keep the log.
func (t *Tx) MayWrite() bool { return !t.Head.IsHolder && !t.Head.IsLeaving }

// Observe makes the entries that the store writes from now on later than another member's clock.
func (t *Tx) Observe(clock segment.Time) {
	t.clock = max(t.clock, clock)
	t.Head.Clock = t.clock
}

// Write appends an entry to the open segment and applies it. It sets the entry's name and time.
func (t *Tx) Write(e facts.Entry) { t.WriteItem(e, 0) }

// WriteItem is like Write, for a Stored entry whose postings this store has under the given record ID. The caller must add them to their
// record. It returns the item's name.
func (t *Tx) WriteItem(e facts.Entry, record uint64) segment.Name {
	if t.Head.Purging {
		t.Fail(ErrBusy)
		return segment.Name{}
	}
	if !t.MayWrite() {
		t.Fail(ErrNotOwner)
		return segment.Name{}
	}
	t.clock = max(t.clock, e.Position.Seen)
	if t.open == 0 || t.isFull(t.segment(t.open)) {
		t.open = t.numberOf(segment.ID{Born: t.Tick(), Nonce: rand.Uint64()})
	}
	s := t.changeSegment(t.open)
	e.Name, e.Time = segment.Name{Segment: s.ID, N: s.Length + 1}, t.Tick()
	s.Have = e.Name.N
	if record != 0 {
		s.Local.Add(e.Name.N)
		s.Multihashes += e.Multihashes
	}
	t.append(t.open, rows.LogEntry{Entry: e, Record: record})
	return e.Name
}

// isFull reports whether the open segment is to be sealed. Only its live items count, because only they move with it. Every segment stays
// in the reports, so a chain that keeps removing its content must not start one after another.
func (t *Tx) isFull(s rows.Segment) bool {
	bytes := StoredBytes(uint64(s.Local.N), s.Multihashes)
	return bytes >= t.store.SegmentBytes() || s.Length == math.MaxUint32
}

// Seal ends the open segment, so that the next entry starts a new one.
func (t *Tx) Seal() { t.open = 0 }

// isVoid reports whether Forget has voided a segment.
func (t *Tx) isVoid(id segment.ID) bool { return id.Born <= t.Head.Forgotten }

// segment returns the segment with the given number. The result is the zero value, which is void, if the segment has been deleted.
func (t *Tx) segment(number uint32) rows.Segment {
	s, changed := t.segments[number]
	switch {
	case !changed:
		return t.log.segments[number]
	case s == nil:
		return rows.Segment{}
	}
	return *s
}

func (t *Tx) changeSegment(number uint32) *rows.Segment {
	if t.segments[number] == nil {
		t.setSegment(number, new(t.log.segments[number]))
	}
	return t.segments[number]
}

func (t *Tx) setSegment(number uint32, s *rows.Segment) {
	if t.segments == nil {
		t.segments = make(map[uint32]*rows.Segment)
	}
	t.segments[number] = s
}

// knownNumber returns the store's number for a segment, or 0 if it has none.
func (t *Tx) knownNumber(id segment.ID) uint32 {
	if number, known := t.log.numbers[id]; known {
		return number
	}
	for number, s := range t.segments {
		if s != nil && s.ID == id {
			return number
		}
	}
	return 0
}

// numberOf returns the store's number for a segment, which it allocates if the segment is new.
func (t *Tx) numberOf(id segment.ID) uint32 {
	if number := t.knownNumber(id); number != 0 {
		return number
	}
	t.Head.LastSegment++
	t.changeSegment(t.Head.LastSegment).ID = id
	return t.Head.LastSegment
}

// segmentNumbers returns the numbers of all segments, in ascending order.
func (t *Tx) segmentNumbers() []uint32 {
	numbers := slices.AppendSeq(slices.Collect(maps.Keys(t.log.segments)), maps.Keys(t.segments))
	slices.Sort(numbers)
	return slices.DeleteFunc(slices.Compact(numbers), func(number uint32) bool { return t.segment(number) == rows.Segment{} })
}

// eachSegment iterates over all segments and their numbers, in no particular order.
func (t *Tx) eachSegment(yield func(uint32, rows.Segment) bool) {
	for number, s := range t.log.segments {
		if _, isChanged := t.segments[number]; !isChanged && !yield(number, s) {
			return
		}
	}
	for number, s := range t.segments {
		if s != nil && !yield(number, *s) {
			return
		}
	}
}

// liveSegments returns the segments that are not void.
func (t *Tx) liveSegments() (segments []rows.Segment) {
	for _, number := range t.segmentNumbers() {
		if s := t.segment(number); !t.isVoid(s.ID) {
			segments = append(segments, s)
		}
	}
	return segments
}

// nameOf returns the name by which all members know an entry.
func (t *Tx) nameOf(name rows.LogName) segment.Name {
	return segment.Name{Segment: t.segment(name.Segment).ID, N: name.N}
}

// read returns a copy of a row's value, or nil if the row does not exist.
func (t *Tx) read(key []byte) []byte {
	value, _, err := engine.GetRow(t.reader, key, func(b []byte) ([]byte, error) { return append([]byte{}, b...), nil })
	t.Fail(err)
	return value
}

// readInto decodes a row into w if it exists, and returns its value like read.
func readInto[T any, P interface {
	*T
	rows.Row
}](t *Tx, key []byte, w P) []byte {
	value := t.read(key)
	if value == nil {
		return nil
	}
	decoded, err := rows.Decode[T, P](value)
	if err != nil {
		t.Fail(fmt.Errorf("row %q: %w", key, err))
		return nil
	}
	*w = decoded
	return value
}
