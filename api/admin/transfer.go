package admin

import (
	"fmt"

	"github.com/dustin/go-humanize"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/text"
)

// TransferKind tells copies from drops.
//
// This is an implementation detail of Signpost.
type TransferKind string

// The values of TransferKind.
//
// This is an implementation detail of Signpost.
const (
	TransferCopy TransferKind = "copy"
	TransferDrop TransferKind = "drop"
)

// Transfer sums up the segments that one indexer copies from one other, or that it drops.
//
// This is an implementation detail of Signpost.
type Transfer struct {
	Kind       TransferKind
	Indexer    peer.ID
	From       peer.ID `json:",omitempty"` // the source of a copy
	Publishers int
	Publisher  peer.ID `json:",omitempty"` // set if there is only one
	Segments   int
	Bytes      uint64 // the estimated size, which for a drop includes that of the logs
}

// AddPublisher counts a further publisher.
func (t *Transfer) AddPublisher(publisher peer.ID) {
	t.Publishers++
	t.Publisher = publisher
	if t.Publishers > 1 {
		t.Publisher = ""
	}
}

// String returns a phrase such as "1.0 GiB in 12 segments of 3 publishers".
func (t Transfer) String() string {
	size, publishers := humanize.IBytes(t.Bytes), text.Count(t.Publishers, "publisher")
	if t.Segments == 0 {
		return fmt.Sprintf("%s in the logs of %s", size, publishers)
	}
	return fmt.Sprintf("%s in %s of %s", size, text.Count(t.Segments, "segment"), publishers)
}

// MaxTransfers limits the length of Transfers.Latest.
//
// This is an implementation detail of Signpost.
const MaxTransfers = 16

// Transfers lists the copies and drops that an indexer has finished since it started.
//
// This is an implementation detail of Signpost.
type Transfers struct {
	Count  uint64
	Latest []Transfer // oldest first
}

// Since returns the transfers that an earlier Count did not include, as far as they are listed.
func (t Transfers) Since(count uint64) []Transfer {
	n := min(t.Count-min(count, t.Count), uint64(len(t.Latest)), MaxTransfers)
	return t.Latest[len(t.Latest)-int(n):]
}
