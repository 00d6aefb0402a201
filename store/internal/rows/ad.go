package rows

import (
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/exchange"
)

// Verdict is the outcome of an advertisement.
type Verdict uint8

const (
	// Pending means that a chain walk has found the ad, and it is waiting to be applied.
	Pending = Verdict(exchange.OutcomePending)
	// Applied means that the ad's effect is in the store.
	Applied = Verdict(exchange.OutcomeApplied)
	// Superseded means that the ad was skipped because a newer ad removes its context.
	Superseded = Verdict(exchange.OutcomeSuperseded)
	// Rejected means that the ad is permanently unusable. The reason is stored.
	Rejected = Verdict(exchange.OutcomeRejected)
	// SkippedFrozen means that the ad was processed while the store did not accept content. Its multihashes
	// were not stored. If its record already existed, the metadata was updated.
	SkippedFrozen = Verdict(exchange.OutcomeSkippedFrozen)
	// MarkedDone means that this store has not applied the ad, but no longer waits for it, because the checkpoint was set to this ad or
	// to a newer one.
	MarkedDone = Verdict(exchange.OutcomeMarkedDone)
)

var verdictNames = [...]string{"unknown", "pending", "applied", "superseded", "rejected", "skipped-frozen", "marked-done"}

// String returns the name of the verdict, as used in logs and test scripts.
func (v Verdict) String() string {
	if int(v) >= len(verdictNames) {
		return verdictNames[0]
	}
	return verdictNames[v]
}

// Ledger is a ledger entry, which records the outcome of one ad. Entries are kept forever, so the encoding is
// compact: the publisher is stored as a peer number, and the time in milliseconds.
type Ledger struct {
	Publisher uint32
	Pos       Position
	Verdict   Verdict
	Time      time.Time
	Reason    string
}

// Outcome returns the outcome that the entry records.
func (w Ledger) Outcome() exchange.Outcome { return exchange.OutcomeOf(w.Verdict, w.Reason) }

// ledgerEpoch is 2025-01-01 in Unix milliseconds. Ledger times are encoded relative to it.
const ledgerEpoch = 1_735_689_600_000

func (w *Ledger) fields(c *codec) {
	c.number(&w.Publisher)
	c.pos(&w.Pos)
	c.byte((*byte)(&w.Verdict))
	c.require(w.Verdict > 0 && int(w.Verdict) < len(verdictNames))
	ms := w.Time.UnixMilli() - ledgerEpoch
	c.varint(&ms)
	if !c.reading {
		c.b = append(c.b, w.Reason...)
		return
	}
	w.Time = time.UnixMilli(ledgerEpoch + ms)
	c.require(len(c.b) <= MaxReasonBytes)
	w.Reason = string(c.consume(len(c.b)))
}

// Trouble is the retry state of an ad or a chain walk, and is stored in the row of that ad or walk. The zero
// value means that nothing has failed.
type Trouble struct {
	Attempts uint32
	Since    time.Time // time of the first failure
	Next     time.Time // earliest time of the next attempt
	Reason   string    // last error, truncated to 1 KiB
}

// IsZero reports whether no failure is recorded.
func (t Trouble) IsZero() bool {
	return t.Attempts == 0 && nanos(t.Since) == 0 && nanos(t.Next) == 0 && t.Reason == ""
}

// fields encodes or decodes a Trouble. The zero Trouble is encoded as no bytes, and the reason is truncated to
// MaxReasonBytes.
func (t *Trouble) fields(c *codec) {
	if !c.hasOptional(!t.IsZero()) {
		return
	}
	c.uint32(&t.Attempts)
	c.time(&t.Since)
	c.time(&t.Next)
	reason := CutReason(t.Reason)
	text(c, &reason, MaxReasonBytes)
	if c.reading {
		t.Reason = reason
	}
	c.require(!t.IsZero())
}

// MaxReasonBytes is the maximum length of a stored reason or error text.
const MaxReasonBytes = 1 << 10

// CutReason converts s to valid UTF-8 and truncates it to at most MaxReasonBytes.
func CutReason(s string) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= MaxReasonBytes {
		return s
	}
	n := MaxReasonBytes
	for !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// Scan is an unfinished walk along a publisher's chain. A walk starts at the head and reads backward until it reaches an ad that the store
// knows. Scan.Next is the ad at which the walk resumes, and Scan.Pos is the position of that ad.
//
//	✓ ─ ✓ ─ ✓ ─ ? ─ ? ─ ? ─ · ─ · ─ · ─ ·        ✓ processed   ? not read yet   · read, and recorded as pending
//	        ▲           ▲ ◄─── walk ─── ▲
//	    checkpoint  Scan.Next          head
type Scan struct {
	Next cid.Cid
	Pos  Position // stored in the row's key
	// Depth is the number of ads that the walk may still visit, or 0 for no limit. Ads beyond the limit are treated as processed.
	Depth   int
	Trouble Trouble
}

// fields encodes or decodes a Scan. Depth is usually 0, and is then not stored. The row therefore has two layouts, and a decoder
// recognizes the second by its leading undefined CID:
//
//	Depth == 0   Next, Trouble
//	Depth > 0    undefined CID, Depth, Next, Trouble
func (w *Scan) fields(c *codec) {
	depth := uint64(w.Depth)
	if depth > 0 {
		c.cid(&cid.Cid{})
	} else {
		c.cid(&w.Next)
	}
	if depth > 0 || !w.Next.Defined() {
		c.uvarint(&depth)
		c.require(0 < depth && depth <= math.MaxInt64)
		c.cid(&w.Next)
		w.Depth = int(depth)
	}
	c.require(w.Next.Defined())
	w.Trouble.fields(c)
}

// MaxCursorBytes is the maximum length of Cursor.Cursor.
const MaxCursorBytes = 512

// Cursor records how many entries of an uncommitted ad have been stored, so that ingestion of the ad can resume after them.
type Cursor struct {
	Ad     cid.Cid
	ID     uint64 // record ID of the generation that received the postings
	First  Position
	Puts   uint64
	Cursor []byte // opaque data supplied by the caller
}

func (w *Cursor) fields(c *codec) {
	c.cid(&w.Ad)
	c.uvarint(&w.ID)
	c.require(w.Ad.Defined() && w.ID != 0)
	c.pos(&w.First)
	c.uvarint(&w.Puts)
	c.bytes(&w.Cursor, MaxCursorBytes)
}
