package transfer

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/spool"
	"github.com/signpost-index/signpost/store/internal/state"
)

// These limit the size of an update, and the time for which it occupies the stores at both ends.
const (
	entriesPerUpdate    = 1024
	itemsPerUpdate      = 1024
	entryBytesPerUpdate = 1 << 20 // the last entry may exceed it
	itemBytesPerUpdate  = 1 << 20
)

const hashBytes = len(postings.Hash{})

// Cursor is what a member has of a publisher's log.
type Cursor struct {
	Applied   segment.Lengths
	Forgotten segment.Time
	Progress  facts.Progress
	// Follower tells the members apart, and must not be 0. Stream.Cursor sets a number that is random for each process. The owner may
	// replace it with one that survives the member's restarts, which saves a backlog one wait for the former process.
	Follower spool.FollowerID

	// WantsItems is true for an owner that has room. The remaining fields are set only then.
	WantsItems bool
	// Have has segment.Holding.Have of each segment.
	Have segment.Lengths
	// Declined has the segments whose items the member does not accept, because it is copying them or has given them up.
	Declined map[segment.ID]bool
	// Partial has the number of hashes that the member has received of the items that travel in pieces.
	Partial map[segment.Name]uint64
}

// Update is the next part of what an owner has beyond a Cursor.
type Update struct {
	Forgotten segment.Time
	Entries   []facts.Entry
	// Progress is set if the recipient then has exactly the owner's entries.
	Progress *facts.Progress

	// Runs continue the cursor's Have. They never go beyond the entries that the recipient then has.
	Runs []factlog.Run
	// Subjects is set if the owner has further entries, which may have replaced those that register the items' providers.
	Subjects []facts.Entry
	// Hashes has the keyed hashes of the items, in the order of the runs.
	Hashes []byte
	// IsPiece is true if the runs have only one item, and Hashes has only a part of it. Offset is the number of its preceding hashes.
	IsPiece bool
	Offset  uint64
}

// Advances reports whether the update has entries or items for a member with the given cursor, or voids any.
func (u *Update) Advances(c Cursor) bool {
	return len(u.Entries) > 0 || len(u.Runs) > 0 || u.Forgotten > c.Forgotten
}

// Stream is both ends of the flow of new entries and items from the owners of a log to the other members. It is safe for concurrent use.
// A store must have only one.
type Stream struct {
	reader *reconcile.Reader
	logs   *factlog.Store
	s      *state.State
	id     spool.FollowerID

	mu        sync.Mutex
	partials  map[Segment]*partial // those that no call of Apply is working on
	refusedAt time.Time            // when the store last had no room for items
	seals     map[peer.ID]sealing
	itemBytes int // see SetItemBytes
}

// NewStream returns the stream of a store.
func NewStream(reader *reconcile.Reader) *Stream {
	return &Stream{
		reader: reader, logs: reader.Logs, s: reader.Logs.State(), id: spool.FollowerID(rand.Uint64() | 1),
		partials: make(map[Segment]*partial), seals: make(map[peer.ID]sealing), itemBytes: itemBytesPerUpdate,
	}
}

// SetFollowed says whether another owner is expected to follow a publisher's log. The store then keeps new items for it even before its
// first cursor has arrived, and lets a backlog wait for that for up to spool.Patience.
func (s *Stream) SetFollowed(publisher peer.ID, isFollowed bool) {
	s.reader.Spool.SetFollowed(publisher, isFollowed)
}

// SetSegmentBytes sets the estimated size on disk at which the store seals a segment. 0 selects the default.
func (s *Stream) SetSegmentBytes(bytes uint64) { s.logs.SetSegmentBytes(bytes) }

// SetItemBytes lowers the size of the items in one update. It is for tests, and must be called before the stream is used.
func (s *Stream) SetItemBytes(bytes int) {
	s.itemBytes = min(max(bytes, hashBytes), itemBytesPerUpdate)
}
