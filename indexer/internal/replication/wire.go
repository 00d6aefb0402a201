package replication

import (
	"encoding/gob"
	"errors"
	"io"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// Prefix is the common prefix of the paths that Member.Handler serves on the find port.
const Prefix = "/signpost/v1/segments/"

const (
	streamPath   = Prefix + "stream"
	reportsPath  = Prefix + "reports"
	numbersPath  = Prefix + "numbers"
	itemsPath    = Prefix + "items"
	postingsPath = Prefix + "postings"
	deletePath   = Prefix + "delete"
	detourPath   = Prefix + "to/" // followed by a peer ID, and one of the other paths

	streamProtocol = "signpost-segments"
)

const (
	// maxMessageBytes limits each message in either direction.
	maxMessageBytes = 32 << 20
	// perMessage limits the offers, wants or reports in one message.
	perMessage = 256
	// maxPublishers limits the offers and the wants that are kept for one connection. It exceeds the number that an indexer can own.
	maxPublishers = 1 << 18
	// maxAddrs limits the addresses of a publisher that are taken from another member.
	maxAddrs = 8

	// An owner sends a message at least once per heartbeat. A follower closes the connection after silenceLimit without a byte, which is
	// therefore how long a reader can hang before another owner takes over.
	heartbeat    = 2 * time.Second
	silenceLimit = 6 * time.Second
	// callTimeout limits the time to connect, and to get the response to a small request.
	callTimeout = 3 * time.Second
	// stallTimeout is how long one side of a copy waits for the other.
	stallTimeout = 2 * time.Minute
)

// followerMessage is what a follower sends on the stream.
type followerMessage struct {
	Wants []want
	Hints []hint
}

// want asks for the next update of a log. It replaces an earlier one for the same publisher.
type want struct {
	Publisher peer.ID
	Number    uint64
	Cursor    store.StreamCursor
	// IsUrgent asks for a response even if the owner has nothing beyond the cursor.
	IsUrgent bool
	// TakesProgress is true if the follower does not read the chain, and so needs the progress of the member that does.
	TakesProgress bool
}

// hint says that a publisher may have a new head.
type hint struct {
	Publisher peer.ID
	Addrs     []string
	Head      cid.Cid
}

// ownerMessage is what an owner sends on the stream. The zero value is a heartbeat.
type ownerMessage struct {
	Offers []offer
	// Listed is the ID of the sender. It is set once, after the offers of all of its logs.
	Listed peer.ID
	Update *update
}

// offer says that the sender has a publisher's log, or no longer has it.
type offer struct {
	Publisher  peer.ID
	IsEnded    bool
	IsUnnamed  bool // the log is waiting for the names of its migrated items, and answers no wants
	Standing   placement.Standing
	OwnedFor   time.Duration // how long the sender has owned the log
	IsRestored bool          // see Config.IsRestored
	Addrs      []string
	IsSilent   bool          // Silence is not 0; a change of that alone causes no new offer
	Silence    time.Duration // how long the publisher has been unresponsive
}

// update answers a want.
type update struct {
	Publisher peer.ID
	Number    uint64
	// IsReminder is true if the owner has entries beyond the cursor, but expects the follower to have got them from the reader.
	IsReminder bool
	Content    store.StreamUpdate
}

// reports is the response to a list of publishers at reportsPath.
type reports struct {
	ID        peer.ID
	Zone      string
	IsDamaged bool
	Reports   []segment.Report
	Silences  map[peer.ID]time.Duration // how long the publishers that are unresponsive have been so
	Addrs     map[peer.ID][]string      // where the publishers have been reached
}

// pageRequest is the request at numbersPath and itemsPath.
type pageRequest struct {
	Segment store.CopySegment
	After   uint32
}

// scanRequest is the request at postingsPath. The response is a series of scanFrames.
type scanRequest struct {
	Ranges []store.CopyRange
	From   store.Hash
}

// scanFrame is one page of a scan, or the error that has ended it.
type scanFrame struct {
	Postings []byte // see encodePostings
	Next     store.Hash
	Error    string
	IsGone   bool
}

// watchedReader calls a function whenever bytes arrive. On a slow network, a whole message can take longer than any timeout.
type watchedReader struct {
	io.Reader
	arrived func()
}

func (r watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if n > 0 {
		r.arrived()
	}
	return n, err
}

var errTooLarge = errors.New("a message from another member exceeds the size limit")

// decoder reads gob messages of a limited size.
type decoder struct {
	limit io.LimitedReader
	gob   *gob.Decoder
}

func newDecoder(r io.Reader) *decoder {
	d := &decoder{limit: io.LimitedReader{R: r}}
	d.gob = gob.NewDecoder(&d.limit)
	return d
}

func (d *decoder) decode(message any) error {
	d.limit.N = maxMessageBytes
	err := d.gob.Decode(message)
	if err != nil && d.limit.N == 0 {
		return errTooLarge
	}
	return err
}
