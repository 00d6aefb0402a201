package rows

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// The keys of the publishers' logs and their tables. In addition to the components in the package comment, they have these:
//
//	pub4    the publisher's peer number, 4 bytes, big-endian
//	seg4    the store's own number for one of the publisher's segments, 4 bytes, big-endian
//	name8   seg4, followed by the entry's number, 4 bytes, big-endian
//	hash10  a facts.AdID or a facts.ContextKey
//	pos16   a facts.Position, so that older positions sort first: Seen, 8 bytes, and the complement of Below, 8 bytes
const (
	PrefixEntry      = 'A' // A pub4 name8                     LogEntry
	PrefixHead       = 'B' // B pub4                           LogHead
	PrefixSegment    = 'G' // G pub4 seg4                      Segment
	PrefixAd         = 'J' // J hash10 pub4                    AdIndex
	PrefixMembers    = 'C' // C pub4 hash10                    ContextIndex
	PrefixMember     = 'M' // M pub4 hash10 class pos16 name8  a member that is not in its ContextIndex; no value
	PrefixDirty      = 'D' // D pub4 hash10                    a context that needs work; no value
	PrefixQueue      = 'Q' // Q pub4 queue pos16 hash10        an advertisement that needs work; no value
	PrefixUpload     = 'U' // U pub4 hash10                    an advertisement with an Upload; no value
	PrefixDuplicated = 'T' // T pub4 hash10                    an advertisement with several items; no value
	PrefixSubject    = 'F' // F hash10 op pub4                 the LogName of the newest Registered or Extended entry of a subject
	PrefixReserved   = 'I' // I pub4 name8                     Reservation
	PrefixArrival    = 'K' // K id8                            Arrival
)

// LogName is a segment.Name in which the segment is replaced by the store's own number for it. Those numbers start at 1 in each log.
type LogName struct {
	Segment, N uint32
}

// IsZero reports whether the name refers to no entry.
func (a LogName) IsZero() bool { return a.N == 0 }

// Compare orders names like their keys.
func (a LogName) Compare(b LogName) int {
	return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.N, b.N))
}

func (a *LogName) fields(c *codec) {
	c.uint32(&a.Segment)
	c.uint32(&a.N)
	c.require((a.Segment == 0) == (a.N == 0))
}

// fieldsAfter is like fields, but stores the differences from another name, which are small if one transaction has written both entries.
func (a *LogName) fieldsAfter(c *codec, base LogName) {
	c.difference(&a.Segment, base.Segment)
	c.difference(&a.N, base.N)
	c.require(a.Segment != 0 && a.N != 0)
}

// difference encodes or decodes a number as its difference from base.
func (c *codec) difference(v *uint32, base uint32) {
	n := int64(*v) - int64(base)
	c.varint(&n)
	c.require(-int64(base) <= n && n <= math.MaxUint32-int64(base))
	if c.reading {
		*v = uint32(int64(base) + n)
	}
}

// offset is like difference for 64 bits. The difference may wrap around.
func (c *codec) offset(v *uint64, base uint64) {
	n := int64(*v - base)
	c.varint(&n)
	if c.reading {
		*v = base + uint64(n)
	}
}

// AdID returns the keyed hash that stands for an advertisement in logs, or the zero value if ad is undefined.
func (s *KeySecret) AdID(ad cid.Cid) facts.AdID {
	if !ad.Defined() {
		return facts.AdID{}
	}
	// The hash is a prefix of that in a ledger key, so ledger rows can be converted without knowing their CIDs.
	h := s.hash(ad.Bytes())
	return facts.AdID(h[:facts.HashBytes])
}

// ContextKey returns the keyed hash that stands for a provider's context in logs.
func (s *KeySecret) ContextKey(provider peer.ID, contextID []byte) facts.ContextKey {
	var buf [len(KeySecret{}) + 1 + MaxPeerBytes + MaxContextIDBytes]byte
	sum := sha256.Sum256(append(AppendPart(append(buf[:0], s[:]...), provider), contextID...))
	return facts.ContextKey(sum[:facts.HashBytes])
}

// LogKey returns the prefix that all of a publisher's keys of one kind share. It has the capacity for any of those keys.
func LogKey(prefix byte, publisher uint32) []byte {
	const longest = 1 + 4 + facts.HashBytes + 1 + 16 + 8
	return binary.BigEndian.AppendUint32(append(make([]byte, 0, longest), prefix), publisher)
}

// SegmentKey returns the key of a Segment row.
func SegmentKey(publisher, number uint32) []byte {
	return binary.BigEndian.AppendUint32(LogKey(PrefixSegment, publisher), number)
}

// EntryKey returns the key of a LogEntry row.
func EntryKey(publisher uint32, name LogName) []byte {
	return appendName(LogKey(PrefixEntry, publisher), name)
}

// ReservationKey returns the key of a Reservation row.
func ReservationKey(publisher uint32, name LogName) []byte {
	return appendName(LogKey(PrefixReserved, publisher), name)
}

// AdPrefix returns the prefix of an advertisement's AdIndex rows in all logs.
func AdPrefix(ad facts.AdID) []byte {
	return append(append(make([]byte, 0, 1+facts.HashBytes+4), PrefixAd), ad[:]...)
}

// AdKey returns the key of an AdIndex row.
func AdKey(publisher uint32, ad facts.AdID) []byte {
	return binary.BigEndian.AppendUint32(AdPrefix(ad), publisher)
}

// AdListKey returns an advertisement's key under PrefixUpload or PrefixDuplicated.
func AdListKey(prefix byte, publisher uint32, ad facts.AdID) []byte {
	return append(LogKey(prefix, publisher), ad[:]...)
}

// ContextRowKey returns a context's key under PrefixMembers or PrefixDirty.
func ContextRowKey(prefix byte, publisher uint32, context facts.ContextKey) []byte {
	return append(LogKey(prefix, publisher), context[:]...)
}

// ClassPrefix returns the prefix of the rows of a context's members in one class.
func ClassPrefix(publisher uint32, context facts.ContextKey, class Class) []byte {
	return append(ContextRowKey(PrefixMember, publisher, context), byte(class))
}

// MemberKey returns the key of a member's row.
func MemberKey(publisher uint32, context facts.ContextKey, class Class, m Member) []byte {
	return appendName(appendPosition(ClassPrefix(publisher, context, class), m.Position), m.Name)
}

// QueuePrefix returns the prefix of the rows of one queue.
func QueuePrefix(publisher uint32, queue Queue) []byte {
	return append(LogKey(PrefixQueue, publisher), byte(queue))
}

// QueueKey returns the key of an advertisement's row in a queue.
func QueueKey(publisher uint32, queue Queue, at facts.Position, ad facts.AdID) []byte {
	return append(appendPosition(QueuePrefix(publisher, queue), at), ad[:]...)
}

// SubjectPrefix returns the prefix of a subject's rows in all logs. A subject is a context, or a provider with an empty context ID.
func SubjectPrefix(op facts.Op, subject facts.ContextKey) []byte {
	return append(append([]byte{PrefixSubject}, subject[:]...), byte(op))
}

// SubjectKey returns the key of a subject's row.
func SubjectKey(publisher uint32, op facts.Op, subject facts.ContextKey) []byte {
	return binary.BigEndian.AppendUint32(SubjectPrefix(op, subject), publisher)
}

func appendName(k []byte, name LogName) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(k, name.Segment), name.N)
}

func appendPosition(k []byte, p facts.Position) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(k, uint64(p.Seen)), ^p.Below)
}

// LogKeyParts has the components of any key of a log. Those that the key does not have are zero.
type LogKeyParts struct {
	Publisher uint32
	Name      LogName // only Name.Segment in a segment's key
	Ad        facts.AdID
	Context   facts.ContextKey
	Position  facts.Position
	Class     Class
	Queue     Queue
	Op        facts.Op
}

// ParseLogKey is the inverse of the key constructors in this file. It returns ErrCorrupt for any key that they cannot produce.
func ParseLogKey(k []byte) (p LogKeyParts, err error) {
	c := &codec{b: k, reading: true}
	prefix := byte(c.uintPart(1))
	switch prefix {
	case PrefixAd:
		c.hash((*[facts.HashBytes]byte)(&p.Ad))
	case PrefixSubject:
		c.hash((*[facts.HashBytes]byte)(&p.Context))
		p.Op = facts.Op(c.uintPart(1))
		c.require(p.Op == facts.Registered || p.Op == facts.Extended)
	}
	p.Publisher = uint32(c.uintPart(4))
	switch prefix {
	case PrefixHead, PrefixAd, PrefixSubject:
	case PrefixSegment:
		p.Name.Segment = uint32(c.uintPart(4))
	case PrefixEntry, PrefixReserved:
		p.Name = c.namePart()
	case PrefixUpload, PrefixDuplicated:
		c.hash((*[facts.HashBytes]byte)(&p.Ad))
	case PrefixMembers, PrefixDirty:
		c.hash((*[facts.HashBytes]byte)(&p.Context))
	case PrefixMember:
		c.hash((*[facts.HashBytes]byte)(&p.Context))
		p.Class = Class(c.uintPart(1))
		p.Position = c.positionPart()
		p.Name = c.namePart()
		c.require(p.Class < NumClasses)
	case PrefixQueue:
		p.Queue = Queue(c.uintPart(1))
		p.Position = c.positionPart()
		c.hash((*[facts.HashBytes]byte)(&p.Ad))
		c.require(p.Queue != NotQueued && p.Queue < NumQueues)
	default:
		c.require(false)
	}
	return p, c.keyEnd()
}

func (c *codec) namePart() (name LogName) {
	name.Segment = uint32(c.uintPart(4))
	name.N = uint32(c.uintPart(4))
	return name
}

func (c *codec) positionPart() (p facts.Position) {
	p.Seen = segment.Time(c.uintPart(8))
	p.Below = ^c.uintPart(8)
	return p
}

// LedgerPrefixes lists the rows of the logs that grow with the history of the chains.
var LedgerPrefixes = []byte{PrefixEntry, PrefixAd, PrefixMembers, PrefixMember, PrefixQueue}
