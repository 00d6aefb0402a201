package pool

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

// Seen is an immutable snapshot of a member.
type Seen struct {
	admin.PoolMember
	At       time.Time
	Client   Client
	Facts    *Facts // the member's last known state; nil if nothing is known
	State    State
	Up       bool // the last poll succeeded
	Slow     bool // its current poll takes long, so it may hang
	FromMap  bool // Facts came from a pool map, not from a poll
	Joining  bool // it has never been polled successfully, and may still be starting
	Starting bool // its process responds, but is not ready yet
	// Awaited is true while the pool is waiting to learn the member's state. It is always false while Expected is set.
	Awaited bool
	New     bool // frontends may not know the member yet
	Resting bool // it is restarting, and keeps its publishers
	// LostDisk is true if the member is a placeholder for an indexer that is gone. Other indexers have not fetched all
	// of that indexer's content yet.
	LostDisk bool
	// Missing is true if the member is down, restarting, unwritable or in a crash loop.
	Missing bool
	Error   string    // why it is unhealthy; empty if it is healthy
	Denial  Denial    // set in StateRefusing
	Failing time.Time // when its polls started to fail; zero if the last one succeeded
	ReadAt  time.Time // end of the last successful poll
	LostAt  time.Time // when its publishers were or will be reassigned; zero if it is healthy
	// HasPinned is true if the member is unhealthy and has pinned publishers. Those publishers are not reassigned.
	HasPinned bool
	Steps     int // number of steps in progress
	Leaving   Leaving
	// Drain and Incoming are the progress of its drain and of the copies to it.
	Drain, Incoming Progress
	// Expected is set if the member has never been polled successfully, and the pool assumes that it is a known indexer
	// restarting at a new address. Expected is the time at which that assumption ends.
	Expected time.Time
	Moved    peer.ID // if the indexer here has moved to another member's address, that indexer's ID
}

// ID returns the indexer's peer ID, or "" if it is unknown.
func (s Seen) ID() peer.ID {
	if s.Facts == nil {
		return ""
	}
	return s.Facts.ID
}

// Name returns the indexer's peer ID, or its admin URL if the ID is unknown.
func (s Seen) Name() string {
	if s.Facts == nil {
		return s.Admin
	}
	return s.Facts.ID.String()
}

// Publishers returns the number of publishers that the member owns, or for which it keeps older content.
func (s Seen) Publishers() int {
	if s.Facts == nil {
		return 0
	}
	return len(s.Facts.Roles)
}

// PinnedNote is shown for an unhealthy member with pinned publishers (see Seen.HasPinned).
const PinnedNote = "publishers that are pinned to it stay assigned until you unpin them"

// UnpinRemedy says how to let the pinned publishers of the member move.
func (s Seen) UnpinRemedy() advice.Text {
	if len(s.Preset) > 0 {
		return advice.Textf("to move its pinned publishers, delete them from preset= in the pool file, and unpin any others with %s",
			advice.PoolUnpin.With())
	}
	return advice.Textf("to move its pinned publishers, unpin them with %s", advice.PoolUnpin.With())
}

// Direct directs the commands in a message from or about the member at that member.
func (s Seen) Direct(message advice.Text) advice.Text {
	return advice.AtIndexer(message, s.Admin, s.TokenFile)
}

// Trouble describes the member's problem: the cause, the remedy if one is known, and when the member's publishers will
// be reassigned.
func (s Seen) Trouble() string {
	msg := s.Admin
	if s.LostDisk {
		msg = s.Name()
	}
	if s.State != StateStandalone && s.State != StateRefusing {
		msg += " is " + string(s.State)
	}
	if s.Error != "" {
		msg += ": " + s.Error
	}
	switch {
	case s.Publishers() == 0 || s.LostAt.IsZero():
	case s.At.Before(s.LostAt):
		msg += "; its publishers move to other indexers at " + Clock(s.LostAt) + " unless it recovers"
	default:
		msg += "; its publishers are moving to other indexers"
	}
	if s.HasPinned {
		msg += "; " + PinnedNote
	}
	return msg
}

// Host returns the member's display name: the host and port of its admin URL, or the peer ID of a lost member.
func (s Seen) Host() string {
	if s.LostDisk {
		return s.Name()
	}
	return text.Host(s.Admin)
}

// HostOf returns the host of the member with the given ID, or the ID if there is no such member.
func HostOf(members []Seen, id peer.ID) string {
	if i := slices.IndexFunc(members, func(m Seen) bool { return id != "" && m.ID() == id }); i >= 0 {
		return members[i].Host()
	}
	return id.String()
}
