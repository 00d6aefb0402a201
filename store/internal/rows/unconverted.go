package rows

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// This file has the rows that only formats 8 to 10 have. Package convert is their only user.

// The keys of those rows, in the notation of keys.go.
const (
	PrefixAbove         = 'a' // a peer pos8           ListedAd: a finished ad beyond the publisher's checkpoint
	PrefixCursor        = 'h' // h peer pos8           Cursor
	PrefixLedger        = 'l' // l hash12              Ledger, by CID
	PrefixAgain         = 'o' // o peer pos8           ListedAd: an ad that is queued for reprocessing
	PrefixRequests      = 'r' // r peer                Requests
	PrefixScan          = 's' // s peer pos8           resume point of a walk
	PrefixTombstone     = 't' // t peer pos8 peer ctx  removal that awaits cleanup
	PrefixPending       = 'w' // w peer pos8           ListedAd: an ad that is waiting to be applied
	PrefixPassedRemoval = 'E' // E peer hash16         context whose removal a reprocessing walk has passed
	PrefixRuns          = 'H' // H peer                Runs
	PrefixLeans         = 'L' // L peer peer           the second publisher relies on content stored for the first
)

// keyedAdPrefix starts the binary form of the CIDs with which those formats name an ad by its ledger key: a DAG-JSON CID with an identity
// hash of "ad:" and the key.
const keyedAdPrefix = "\x01\xa9\x02\x00\x0fad:"

// LedgerKey returns the key of an ad's Ledger row.
func (s *KeySecret) LedgerKey(ad cid.Cid) []byte {
	if key, ok := strings.CutPrefix(ad.KeyString(), keyedAdPrefix); ok {
		return append([]byte{PrefixLedger}, key...)
	}
	h := s.hash(ad.Bytes())
	return append([]byte{PrefixLedger}, h[:]...)
}

// PeerPosKey returns the key of a ListedAd or a Cursor.
func PeerPosKey(prefix byte, p peer.ID, pos Position) []byte {
	return binary.BigEndian.AppendUint64(PeerKey(prefix, p), uint64(pos))
}

// ParseLeansKey parses a key under PrefixLeans.
func ParseLeansKey(k []byte) (other, publisher peer.ID, err error) {
	c := keyReader(PrefixLeans, k)
	other, publisher = c.peerPart(), c.peerPart()
	return other, publisher, c.keyEnd()
}

// Ledger is the outcome of one ad. The time is stored in milliseconds.
type Ledger struct {
	Publisher uint32
	Pos       Position
	Verdict   Verdict
	Time      time.Time
	Reason    string
}

func (w *Ledger) fields(c *codec) {
	c.number(&w.Publisher)
	c.pos(&w.Pos)
	c.byte((*byte)(&w.Verdict))
	c.require(w.Verdict > 0 && int(w.Verdict) < len(verdictNames))
	ms := w.Time.UnixMilli() - ledgerEpoch
	c.varint(&ms)
	if c.reading {
		w.Time = time.UnixMilli(ledgerEpoch + ms)
	}
	c.rest(&w.Reason)
	c.require(len(w.Reason) <= MaxReasonBytes)
}

// ListedAd is a row under PrefixAbove, PrefixPending or PrefixAgain. The position is stored in the key.
type ListedAd struct {
	AdRef
	Trouble Trouble
}

func (w *ListedAd) fields(c *codec) {
	c.cid(&w.Ad)
	c.cid(&w.Prev)
	c.require(w.Ad.Defined())
	w.Trouble.fields(c)
}

// DecodeListedAd decodes such a row together with its key.
func DecodeListedAd(k, v []byte) (w ListedAd, err error) {
	c := keyReader(k[0], k)
	c.peerPart()
	w.Pos = Position(c.uintPart(8))
	err = cmp.Or(c.keyEnd(), decode(&w, v))
	return w, err
}

// Cursor is the resume point of an uncommitted ad, or of an import.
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

// Requests lists the ads of a publisher that were to be reprocessed, although they already had an outcome.
type Requests struct {
	// All asks for all ads. Missed means that the store was frozen for some of them, and Lost that the publisher did not serve some.
	All, Missed, Lost bool
	// Ads lists rejected ads that an operator has requeued.
	Ads []cid.Cid
	// Skipped asks for the content after Floor, which the store has skipped while it was frozen or a holder.
	Skipped bool
	Floor   Stand
	// Fill asks for missing content up to Top.
	Fill bool
	Top  AdRef
	// Follow asks for the removals and updates after Until, up to and including Since.
	Follow       bool
	Since, Until AdRef

	// The conversion ignores these fields.
	walked        bool
	depth, number uint64
}

func (*Requests) prefix() byte { return PrefixRequests }

func (w *Requests) fields(c *codec) {
	c.flags(&w.All, &w.Skipped, &w.Fill, &w.walked, &w.Follow)
	c.uvarint(&w.depth)
	number := w.number // its two highest bits are flags
	flags := []*bool{&w.Missed, &w.Lost}
	for n, is := range flags {
		if *is {
			number |= 1 << (63 - n)
		}
	}
	c.uvarint(&number)
	if c.reading {
		w.Missed, w.Lost, w.number = number>>63 != 0, number>>62&1 != 0, number<<2>>2
	}
	c.cids(&w.Ads)
	if w.Skipped {
		w.Floor.fields(c)
	}
	if w.Fill {
		c.cid(&w.Top.Ad)
		c.pos(&w.Top.Pos)
	}
	if w.Follow {
		c.cid(&w.Since.Ad)
		c.pos(&w.Since.Pos)
		c.cid(&w.Until.Ad)
		c.pos(&w.Until.Pos)
	}
}

// Run describes consecutive ads whose positions are evenly spaced, so that an ad's height can be computed from its position.
type Run struct {
	Pos    Position // of the first ad
	Step   Position // the distance between two ads; 0 if the run has only one
	Last   Position // where the run ends; 0 if it is the newest run and was still growing
	Height uint64   // of the first ad; 0 if it is unknown

	chain string // an identifier of the chain if that differs from the preceding run's
}

// Runs maps the positions of a publisher's ads to their heights. It is sorted by position.
type Runs []Run

// HeightAt returns the height of the ad at pos, which must be at or below the checkpoint. It returns 0 if that height is unknown.
func (rs Runs) HeightAt(pos Position) uint64 {
	n, found := slices.BinarySearchFunc(rs, pos, func(r Run, pos Position) int { return cmp.Compare(r.Pos, pos) })
	if found && rs[n].Height > 0 {
		return rs[n].Height
	}
	if n == 0 {
		return 0
	}
	r := rs[n-1]
	if r.Height == 0 || r.Step == 0 || r.Last != 0 && pos > r.Last || (pos-r.Pos)%r.Step != 0 {
		return 0
	}
	return r.Height + uint64((pos-r.Pos)/r.Step)
}

func (*Runs) prefix() byte { return PrefixRuns }

func (rs *Runs) fields(c *codec) {
	const chainBytes = 16
	for i := range listItems(c, rs) {
		r := &(*rs)[i]
		c.pos(&r.Pos)
		c.pos(&r.Step)
		c.pos(&r.Last)
		c.uvarint(&r.Height)
		hasChain := r.chain != ""
		c.flags(&hasChain)
		if !c.reading {
			c.b = append(c.b, r.chain...)
		} else if hasChain {
			r.chain = string(c.consume(chainBytes))
		}
	}
}

// OldRanges is the part of an Assignment that describes which ranges of the chain the store had.
type OldRanges struct {
	tail    Position
	encoded string
}

// Summary reports whether the store had any range, and whether it had left some of the content of its ranges to a previous owner.
func (o OldRanges) Summary() (hasRanges, lacksContent bool, err error) {
	if o.encoded == "" {
		return false, false, nil
	}
	c := &codec{b: []byte(o.encoded), reading: true}
	c.cids(new([]cid.Cid)) // the applied ads beyond the checkpoint
	ranges := c.length(0, MaxRowItems)
	for range 2 * ranges {
		c.cid(new(cid.Cid))
	}
	lacks := c.length(0, MaxRowItems)
	if c.bad {
		return false, false, fmt.Errorf("decode the ranges of an assignment: %w", ErrCorrupt)
	}
	return ranges > 0, lacks > 0, nil
}
