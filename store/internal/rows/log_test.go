package rows

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
)

const sampleBorn segment.Time = 1_800_000_000_000_000

var sampleName = segment.Name{Segment: segment.ID{Born: sampleBorn, Nonce: 7}, N: 300}

// sampleLogRows returns rows of the logs that together use every field.
func sampleLogRows() []Row {
	ad, other, context := facts.AdID{1, 9: 2}, facts.AdID{3}, facts.ContextKey{4}
	at, later := facts.Position{Seen: sampleBorn + 5000, Below: 70_000}, sampleBorn+6001
	wall := time.Unix(1_700_000_000, 123)
	body := &facts.Body{Provider: "provider", ContextID: []byte("context"), Metadata: []byte("metadata"), Entries: cidOf(3)}
	origin := facts.Origin{Ad: ad, Position: at}
	entry := func(w LogEntry, e facts.Entry) Row {
		e.Name, e.Time = sampleName, later
		w.Entry = e
		return &w
	}
	one := func(m Member) Members { return Members{Count: 1, First: m, Last: m} }
	read, item := Member{at, LogName{2, 300}}, Member{at, LogName{1, 1 << 31}}
	several := Members{Count: 300, First: Member{LedgerID(7).Position(5 << 32), LogName{9, 1}}, Last: read}
	return []Row{
		entry(LogEntry{}, facts.Entry{
			Op: facts.Read, Ad: ad, Previous: other, Kind: facts.Addition, Context: context, Position: at,
			CID: cidOf(1), PreviousCID: cidOf(2), Body: body,
		}),
		entry(LogEntry{}, facts.Entry{Op: facts.Read, Ad: ad, Kind: facts.Neutral, Position: at}),
		entry(LogEntry{Record: 300}, facts.Entry{Op: facts.Stored, Ad: ad, Context: context, Position: at, Source: ad, Multihashes: 300}),
		entry(LogEntry{StandIn: true, IsCopied: true, Record: 300}, facts.Entry{Op: facts.Stored, Ad: ad, Position: at}),
		entry(LogEntry{StandIn: true, Dead: true}, facts.Entry{Op: facts.Stored, Ad: ad, Position: at, Migrated: true}),
		entry(LogEntry{}, facts.Entry{Op: facts.Described, Ad: ad, Context: context, Position: at, Source: other, Body: body}),
		entry(LogEntry{Target: LogName{2, 300}}, facts.Entry{Op: facts.Killed}),
		entry(LogEntry{Target: LogName{2, 300}}, facts.Entry{Op: facts.Adopted, Ad: ad, Position: at, StoredAt: sampleBorn - 1}),
		entry(LogEntry{}, facts.Entry{Op: facts.Reset, KeepsWaivers: true}),
		entry(LogEntry{}, facts.Entry{Op: facts.Waived, Ad: ad, Outcome: facts.Rejected, Reason: "why", EndsWalk: true, CID: cidOf(1)}),
		entry(LogEntry{}, facts.Entry{Op: facts.Requeued, Ad: ad}),
		entry(LogEntry{}, facts.Entry{
			Op: facts.Inherited, Ad: ad, Outcome: facts.Applied, IsCheckpoint: true, Position: LedgerID(7).Position(9), StoredAt: 5000,
		}),
		entry(LogEntry{}, facts.Entry{Op: facts.Registered, Provider: &facts.Provider{
			ID: "provider", LastAd: cidOf(1), LastAdTime: later, Last: origin, Addrs: []string{"/a", "/b"}, AddrsFrom: origin,
		}}),
		entry(LogEntry{}, facts.Entry{Op: facts.Extended, Extension: &facts.Extension{
			Provider: "provider", ContextID: []byte("context"), From: origin, Override: true,
			Providers: []facts.ExtendedProvider{{ID: "x", Addrs: []string{"/x"}, Metadata: []byte("x")}, {ID: "y"}},
		}}),
		&LogHead{},
		&LogHead{
			Forgotten: later, Purging: true, Purged: LogName{2, 300}, Reset: later, Cancelled: sampleBorn,
			Ledgers: Ledgers{}.With(7, ad).With(0, facts.AdID{}), IsUnnamed: true, IsConverted: true, HasSynthetic: true, Refill: true,
			LastSegment: 300, Queued: [NumQueues]uint64{0, 1, 2, 3, 4}, Dirty: 5, Ads: 1 << 40,
			Reading: Reading{
				Newest: cidOf(1), NeedsHead: true, Checkpoint: cidOf(2), CheckpointTime: wall, Awaited: ad, IsContested: true,
				Height: 300, InheritedHeight: 200, NeedsReset: true, RefillFailed: true, LimitFrom: cidOf(3), LimitDepth: 9,
			},
		},
		&LogHead{IsHolder: true, IsShedding: true, IsLeaving: true, Clock: later},
		&Segment{
			ID: sampleName.Segment, Length: 300, LastTime: later, IsReplaying: true, Replayed: 200,
			Live: ItemCount{60, 290}, Local: ItemCount{50, 90}, Multihashes: 1 << 40, Have: 100,
		},
		&Segment{
			ID: sampleName.Segment, Followed: 300, IsLeaving: true, IsDropping: true, Dropped: 7, Drops: 2,
			Incoming: Incoming{Stage: Loading, Through: 300, Loaded: ad},
		},
		&Reservation{Record: 300, Multihashes: 1 << 40},
		&AdIndex{Entries: []LogName{{2, 300}, {1, 1 << 31}}},
		&AdIndex{
			Reset: later, Queue: Unstored, Link: at, LinkCID: cidOf(1), Superseded: true, Refill: true, Replace: true,
			Upload:  Upload{Record: 300, IsRefill: true, Multihashes: 9, Cursor: "cursor"},
			Trouble: Trouble{Attempts: 300, Since: wall, Next: wall.Add(time.Minute), Reason: "why"},
		},
		&ContextIndex{Classes: [NumClasses]Members{Current: one(read), Items: one(item)}, Description: item.Name},
		&ContextIndex{Classes: [NumClasses]Members{Removals: one(read), Removed: one(item)}, DeletedAt: later},
		&ContextIndex{Classes: [NumClasses]Members{several, several, several, several}, Description: item.Name, Dirty: true},
		&ContextIndex{Classes: [NumClasses]Members{Items: one(item)}, Shown: ShownDescription{later, read.Name}},
		&LogName{2, 300},
	}
}

// decodeLike decodes a row of the same type as sample.
func decodeLike(sample Row, b []byte) (Row, error) {
	w := reflect.New(reflect.TypeOf(sample).Elem()).Interface().(Row)
	if e, ok := w.(*LogEntry); ok {
		e.Name = sampleName
	}
	return w, decode(w, b)
}

func TestLogRowsRoundTrip(t *testing.T) {
	var encoder Encoder
	for i, want := range sampleLogRows() {
		t.Run(fmt.Sprintf("%d %T", i, want), func(t *testing.T) {
			row := Encode(want)
			if got, err := decodeLike(want, encoder.Encode(want)); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, %v, want %+v", got, err, want)
			}
			for n := range row {
				got, err := decodeLike(want, row[:n])
				if a, ok := got.(*AdIndex); ok && err == nil && a.Trouble == (Trouble{}) {
					continue // only the optional field is missing
				}
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("%d of %d bytes give %v, want ErrCorrupt", n, len(row), err)
				}
			}
			if _, err := decodeLike(want, append(row, 0)); !errors.Is(err, ErrCorrupt) {
				t.Errorf("a trailing byte gives %v, want ErrCorrupt", err)
			}
		})
	}
}

// FuzzLogRows checks that each input is either rejected with ErrCorrupt, or encoded to the same bytes again.
func FuzzLogRows(f *testing.F) {
	samples := sampleLogRows()
	for i, w := range samples {
		f.Add(byte(i), Encode(w))
	}
	f.Fuzz(func(t *testing.T, kind byte, row []byte) {
		w, err := decodeLike(samples[int(kind)%len(samples)], row)
		if err != nil && !errors.Is(err, ErrCorrupt) || err == nil && !bytes.Equal(Encode(w), row) {
			t.Errorf("%x is decoded as %+v, %v", row, w, err)
		}
	})
}

// logKeyOf is the inverse of ParseLogKey.
func logKeyOf(prefix byte, p LogKeyParts) []byte {
	return map[byte][]byte{
		PrefixEntry:      EntryKey(p.Publisher, p.Name),
		PrefixHead:       LogKey(PrefixHead, p.Publisher),
		PrefixSegment:    SegmentKey(p.Publisher, p.Name.Segment),
		PrefixAd:         AdKey(p.Publisher, p.Ad),
		PrefixMembers:    ContextRowKey(PrefixMembers, p.Publisher, p.Context),
		PrefixMember:     MemberKey(p.Publisher, p.Context, p.Class, Member{p.Position, p.Name}),
		PrefixDirty:      ContextRowKey(PrefixDirty, p.Publisher, p.Context),
		PrefixQueue:      QueueKey(p.Publisher, p.Queue, p.Position, p.Ad),
		PrefixUpload:     AdListKey(PrefixUpload, p.Publisher, p.Ad),
		PrefixDuplicated: AdListKey(PrefixDuplicated, p.Publisher, p.Ad),
		PrefixReserved:   ReservationKey(p.Publisher, p.Name),
		PrefixSubject:    SubjectKey(p.Publisher, p.Op, p.Context),
	}[prefix]
}

// FuzzLogKeys checks that each key is either rejected with ErrCorrupt, or constructed again from its parts.
func FuzzLogKeys(f *testing.F) {
	parts := LogKeyParts{
		Publisher: 300, Name: LogName{2, 70_000}, Ad: facts.AdID{1}, Context: facts.ContextKey{2},
		Position: facts.Position{Seen: sampleBorn, Below: 9}, Class: Items, Queue: Unstored, Op: facts.Extended,
	}
	for prefix := range 256 {
		key := logKeyOf(byte(prefix), parts)
		if key == nil {
			continue
		}
		if _, err := ParseLogKey(key); err != nil {
			f.Errorf("key %x: %v", key, err)
		}
		f.Add(key)
		f.Add(key[:len(key)-1])
		f.Add(append(key, 0))
	}
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, key []byte) {
		parts, err := ParseLogKey(key)
		if err != nil && !errors.Is(err, ErrCorrupt) || err == nil && !bytes.Equal(logKeyOf(key[0], parts), key) {
			t.Errorf("%x is parsed as %+v, %v", key, parts, err)
		}
	})
}

func TestMemberKeysSortLikeMembers(t *testing.T) {
	members := []Member{
		{LedgerID(7).Position(1), LogName{9, 9}},
		{LedgerID(7).Position(1 << 40), LogName{9, 9}},
		{facts.Position{Seen: sampleBorn, Below: 256}, LogName{9, 9}},
		{facts.Position{Seen: sampleBorn, Below: 1}, LogName{1, 256}},
		{facts.Position{Seen: sampleBorn, Below: 1}, LogName{2, 1}},
		{facts.Position{Seen: sampleBorn + 1, Below: 300}, LogName{1, 1}},
	}
	key := func(m Member) []byte { return MemberKey(1, facts.ContextKey{}, Items, m) }
	for i, m := range members[1:] {
		if older := members[i]; older.Compare(m) >= 0 || bytes.Compare(key(older), key(m)) >= 0 {
			t.Errorf("%v does not sort before %v", older, m)
		}
	}
}

// TestLedgersStayApart checks that the positions of two old stores never mix. An old removal in one could otherwise kill the content of
// the other. 20,000 IDs of 18 bits would have hundreds of collisions.
func TestLedgersStayApart(t *testing.T) {
	ids := make([]LedgerID, 20_000)
	for i := range ids {
		ids[i] = NewLedgerID()
	}
	slices.Sort(ids)
	walk := facts.Position{Seen: sampleBorn, Below: 1 << 40}
	previous := facts.Position{}
	for _, id := range ids {
		for _, old := range []Position{0, 1, 1 << 32, 1<<32 + 1, MaxPosition} {
			at := id.Position(old)
			if got, ok := LedgerOf(at); !ok || got != id || !previous.Before(at) || !at.Before(walk) {
				t.Fatalf("position %d of ledger %d is %v, which has the ledger %d and follows %v", old, id, at, got, previous)
			}
			previous = at
		}
	}
	if id, ok := LedgerOf(walk); ok {
		t.Errorf("the position of a walk has the ledger %d", id)
	}
}
