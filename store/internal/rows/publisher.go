package rows

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Publisher is the row that holds a publisher's addresses and last error. While the store is frozen, the row also
// records how much of the publisher's chain was applied when the store was frozen.
type Publisher struct {
	Addrs         []string
	LastError     string
	LastErrorTime time.Time
	Frozen        Stand // progress at the time of the freeze; meaningful only while the store is frozen
}

func (*Publisher) prefix() byte { return PrefixPublisher }

func (w *Publisher) fields(c *codec) {
	c.strings(&w.Addrs)
	text(c, &w.LastError, maxRowString)
	c.time(&w.LastErrorTime)
	c.cid(&w.Frozen.Ad)
	if w.Frozen.Ad.Defined() {
		c.pos(&w.Frozen.Pos)
		c.uvarint(&w.Frozen.Height)
		c.require(w.Frozen.Pos != 0)
	}
}

// Phase is the liveness state of a publisher.
type Phase uint8

const (
	// PhaseActive means that the publisher responds, or has been unresponsive only briefly.
	PhaseActive Phase = iota
	// PhaseInactive means that the publisher has been unresponsive for long enough that its providers are
	// hidden.
	PhaseInactive
	// PhaseRemoved means that the publisher was unresponsive for so long that its content was removed.
	PhaseRemoved
	// PhaseReturning means that a removed publisher responds again, but an older release removed it without resetting its progress.
	// The removal must be completed before the chain can be indexed from the first ad.
	PhaseReturning
)

var phaseNames = [...]string{"active", "inactive", "removed", "returning"}

// String returns the name of the phase, as used in the admin API.
func (p Phase) String() string {
	if int(p) >= len(phaseNames) {
		return "unknown"
	}
	return phaseNames[p]
}

// PublisherState is the state that determines how a publisher is polled. The indexer interprets the state, and the
// store only persists it. The exception is the removal of a publisher, which updates the state in the same transaction.
type PublisherState struct {
	Phase   Phase
	Contact time.Time     // time of the last successful fetch of the signed head
	Tried   time.Time     // time of the last failed poll
	Silent  time.Duration // how long the publisher is considered to have been unresponsive
	// PollInterval and PollRetry override the indexer's settings for this publisher. Zero selects the indexer's
	// setting, and a negative value disables polling.
	PollInterval, PollRetry time.Duration
	// The remaining fields describe a removed publisher: the time of the last removal, the number of removals
	// so far, its last known addresses and its last ad.
	Removed  time.Time
	Removals uint64
	Addrs    []string
	LastAd   cid.Cid
}

func (*PublisherState) prefix() byte { return PrefixState }

func (w *PublisherState) fields(c *codec) {
	c.byte((*byte)(&w.Phase))
	c.require(int(w.Phase) < len(phaseNames))
	c.time(&w.Contact)
	c.time(&w.Tried)
	c.duration(&w.Silent)
	c.duration(&w.PollInterval)
	c.duration(&w.PollRetry)
	c.time(&w.Removed)
	c.uvarint(&w.Removals)
	c.strings(&w.Addrs)
	c.cid(&w.LastAd)
}

// Announced is the latest head that a publisher has announced. It is stored until the indexer has processed it.
type Announced struct {
	Publisher peer.ID // stored in the row's key
	Head      cid.Cid
	Addrs     []string
	Time      time.Time
}

func (*Announced) prefix() byte { return PrefixAnnounced }

func (w *Announced) fields(c *codec) {
	c.cid(&w.Head)
	c.require(w.Head.Defined())
	c.time(&w.Time)
	c.strings(&w.Addrs)
}
