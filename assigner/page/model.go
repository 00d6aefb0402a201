package page

import (
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/judge"
	"github.com/signpost-index/signpost/internal/text"
)

// Pool is a pool at one time. Texts are shown as text, cut if they are long.
type Pool struct {
	At      time.Time
	ID      peer.ID // the assigner's, if it has one
	Passive bool    // the assigner is a standby
	// Publishers are assigned; Unplaced are known and have no indexer that takes
	// their ads; of Lagging clients do not find all content; Failing cannot be fetched from.
	Publishers, Unplaced, Lagging, Failing int
	// Standings are how many publishers stand how, and Unread how many indexers do not
	// answer yet.
	Standings map[judge.State]int
	Unread    int
	Problems  []Problem // the worst first
	Nodes     []Node    // those in need first
	Assigners []Daemon  // this assigner first
	Frontends []Daemon
	Tasks     []Task
	Leaving   []Leaving
	Steps     []Steps
	MoreSteps int // single steps that are left out
	Vitals
	// Next is what a plan would do, if Planned. MoreNext are single steps left out.
	Planned  bool
	Next     []Steps
	MoreNext int
	// Worst are the publishers to look at first.
	Worst   []Publisher
	Events  []Event // newest first
	Actions []Action
	// Proposals wait for a second operator. Spare is an indexer that is not needed, or nil.
	Proposals []Proposal
	Spare     *Spare
	// Names are host and port of each indexer that was read, Called what operators call publishers.
	Names, Called map[peer.ID]string
	// Deprecated: use Nodes.
	Loads []Load
	// Deprecated: use Nodes.
	Rest Load
	// Deprecated: use Events.
	Moved []Steps
}

// Vitals are what tells first how a pool is. A negative number is not known.
type Vitals struct {
	// Lookups is how many lookups a second all indexers answer. LookupSeconds is the p99 of the slowest
	// indexer, SlowIndexer.
	Lookups, LookupSeconds float64
	SlowIndexer            peer.ID `json:",omitempty"`
	// NoAnswer names indexers that do not answer. Lookups of their content wait for them, and fail.
	NoAnswer string `json:",omitempty"`
	// Asked and AskedSeconds are the lookups a second and the p99 that frontends report; 0: no frontend
	// reports. Any client can send such a report, so only operators see them.
	Asked, AskedSeconds float64
	// FailedShare and PartialShare are the shares of lookups at frontends in the last 15 seconds that failed or were
	// partial, from 0 to 1. FailureCause names the responsible indexers. Only operators see them.
	FailedShare, PartialShare float64 `json:",omitzero"`
	FailureCause              string  `json:",omitempty"`
	// AskedSlowest is the indexer with the highest p99 latency as frontends measure it, and AskedSlowestSeconds is that
	// latency. Only operators see them.
	AskedSlowest        string  `json:",omitempty"`
	AskedSlowestSeconds float64 `json:",omitzero"`
	// IndexSeconds is how long publishers wait from an announce until its content is found: the
	// median. LongestIndex is that of the slowest one, SlowPublisher; if it StillWaits, the time so far.
	IndexSeconds, LongestIndex float64
	SlowPublisher              peer.ID `json:",omitempty"`
	StillWaits                 bool    `json:",omitzero"`
	// FirstFull is the indexer that freezes first if all go on growing as now, and FirstFullIn the
	// time until then; 0: none grows.
	FirstFull   peer.ID `json:",omitempty"`
	FirstFullIn time.Duration
	// AllFullIn is the time until no indexer that takes content now has room, as the others take the
	// publishers of full ones; 0: none grows. It is a year at most, which stands for longer too.
	AllFullIn time.Duration `json:",omitzero"`
	// FullNow is the number of indexers that are full. PoolFull is true if, in addition, no other indexer can ingest content.
	FullNow  int  `json:",omitzero"`
	PoolFull bool `json:",omitzero"`
	// UnderReplicated is the number of publishers that have fewer replicas than configured.
	UnderReplicated int `json:",omitzero"`
	// WaitingAnnounces is the number of publishers with an announce that no indexer has accepted. If it is positive,
	// LongestIndex is the longest wait so far.
	WaitingAnnounces int `json:",omitzero"`
}

// AllFull says when the whole pool is full.
func (v Vitals) AllFull() string {
	if v.AllFullIn >= 365*24*time.Hour {
		return "not within a year"
	}
	return "in " + text.Took(v.AllFullIn)
}

// Problem is a condition that needs attention, at one or more parts of the pool.
type Problem struct {
	Severity string // critical, warning or info
	Code     string // of package health; it leads to the manual
	Text     string // what is so
	Remedy   string
	Since    time.Time // of the first part that has it; the zero time: not known
	Places   []Trouble
	More     int      // places that are left out
	Effects  []string // other conditions that this problem causes, as sentences without a full stop
}

// Trouble is where a Problem is, and what is to be said of it there.
type Trouble struct {
	Name, Text string
	// Missing are publishers that cannot be found as long as an indexer does not answer. At Moves
	// its publishers go to others; the zero time: they stay.
	Missing int
	Moves   time.Time
	Actions []Action
}

// Node is one indexer.
type Node struct {
	ID    peer.ID // empty: never read
	Name  string  // host and port
	Admin string  // URL
	State string
	Why   string // the reason for State
	Error string // of the last look
	// Moves is when its publishers go to other indexers, as it does not work; the zero
	// time: they stay.
	Moves time.Time
	// Usage is percent of UsageOf, "disk" or "quota", whichever is fuller, -1 if unknown;
	// FreezeAt the usage at which it freezes, 0 if it does not by itself.
	Usage, FreezeAt        float64
	UsageOf                string
	DiskUsage              float64       // percent of the disk with the least room
	FreeBytes              int64         // on that disk, -1 if unknown
	FullIn                 time.Duration // until it freezes if it goes on growing as now; 0: it does not grow
	NearFull               bool          // it freezes soon
	Full                   bool          // it has reached its limit
	ReserveBytes           int64         // the disk reserve, if the disk reaches it before FreezeAt; otherwise 0
	ReserveAt              float64       // the DiskUsage at which that reserve is reached
	QuotaUsage             float64       // percent
	StoredBytes, RoomBytes int64         // what it stores, and may store until it freezes, -1 if unknown
	Version                string
	QuotaBytes             int64 // what it may store; 0: no quota
	Owned, Held            int
	Rate                   float64   // multihashes a second
	Lag                    int       // ads that are known and not done
	Lookups                float64   // a second, negative if not known
	LookupSeconds          float64   // within which it answers 99 of 100
	Measured               Measured  // by frontends
	Plain                  bool      // it is no indexer of ours: Rate and Lag are not known
	Old                    bool      // it does not answer, and these are the figures of Seen
	Filling                int       // publishers of which it fetches older ads
	Seen                   time.Time // the last look that succeeded
	Actions                []Action
	Keep                   string // why it cannot be removed now; empty: it may be possible
}

// Load was the part of an indexer in the pool's load.
//
// Deprecated: use Node.
type Load struct {
	Name              string
	Nodes, Publishers int
	Rate, Share, Even float64
}

// Charts were those of an indexer.
//
// Deprecated: use Chart.
type Charts struct{ Ingest, Lag, Disk []float64 }

// Chart has the values of some time until now, the oldest first. A NaN is a time without a value.
type Chart struct {
	Over   time.Duration
	Values []float64
}

// Task is what was asked for and goes node by node, such as an upgrade.
type Task struct {
	ID, State, Why string
	Done, Total    int // nodes it is done with, those skipped included
	// Node is the one it is at, Step how that stands, and Text what it waits for.
	Node       peer.ID
	Step, Text string
	Actions    []Action
}

// Leaving is a node that is frozen or drained, and how far its publishers are
// gone on elsewhere.
type Leaving struct {
	Node    peer.ID
	Drained bool // all has to leave, not only what comes new
	Since   time.Time
	Why     string
	// Owned and Held are what is left of the totals, which are what it had when
	// that began or this assigner first saw it.
	Owned, OwnedTotal, Held, HeldTotal int
}

// OwnedDone are the publishers that go on elsewhere.
func (l Leaving) OwnedDone() int { return max(l.OwnedTotal-l.Owned, 0) }

// HeldDone are the publishers of which it has nothing any more.
func (l Leaving) HeldDone() int { return max(l.HeldTotal-l.Held, 0) }

// Steps are those under way of one kind between the same nodes.
type Steps struct {
	Kind, Why string
	On, From  peer.ID
	// Done have succeeded and are not yet seen to have; Unsure ended without an
	// answer.
	Total, Done, Unsure int
	// Deprecated: use Events.
	Last time.Time
}

// Publisher is a publisher and how it stands, at the indexer that this is about.
type Publisher struct {
	ID        peer.ID
	Node      peer.ID `json:",omitempty"`
	Standing  judge.Judgement
	Lag       int // ads with content that clients do not find
	Gaps      int // places where its chain breaks off
	Rate      float64
	LastError string
	// IndexSeconds is how long it waits from an announce until its content is found; 0: not known.
	IndexSeconds float64
	Multihashes  float64 // taken from its ads, copies left out
	// Owners has the peer IDs of all indexers that own the publisher, separated by spaces. It is a string so that
	// Publisher is comparable.
	Owners string `json:",omitempty"`
}

// Indexers returns the publisher's owners, or Node if it has none.
func (p Publisher) Indexers() []peer.ID {
	var ids []peer.ID
	for owner := range strings.FieldsSeq(p.Owners) {
		if id, err := peer.Decode(owner); err == nil {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 && p.Node != "" {
		ids = append(ids, p.Node)
	}
	return ids
}

// Proposal is a request that waits for a second operator until a time.
type Proposal struct {
	ID, Text, By, Reason string
	Since, Until         time.Time
	Actions              []Action
}

// Spare is an indexer that the pool could do without, and what its drain would cost.
type Spare struct {
	Node       peer.ID
	Publishers int   // that would move
	Fetched    int   // publishers of which others would fetch content,
	Bytes      int64 // at most so much
	Days       int   // until the other disks would be full; 0: they do not grow
	Actions    []Action
}

// Event is something that happened.
type Event struct {
	Time                     time.Time
	Kind                     string
	Publisher, Indexer, From peer.ID
	Text, Error              string
}

// Detail is what is known of one publisher.
type Detail struct {
	ID       peer.ID
	Places   []Place
	Standing judge.Judgement
	// Explained says that what follows is known.
	Explained     bool
	Wished, Whole int // copies; Whole is -1 if it is not known
	Bound         []peer.ID
	Waiting       string
	Next          []Steps // what a plan would do now
	Refused       []string
	Underway      []Steps
	Events        []Event
	Actions       []Action
}

// Place is what one node is to a publisher.
type Place struct {
	Node        peer.ID
	State, Role string
	Continued   peer.ID
	Since       time.Time
	Height      uint64
	Lag         int
	Filling     bool
	Rate        float64
	LastError   string
}

// Action is something an operator can ask for.
type Action struct {
	Label string
	// Do is method and path of the operator's API, with its query.
	Do string
	// Ask is what is asked before it is done.
	Ask string
	// Field is a value that is asked for: a parameter of the query, or "body".
	// FieldLabel says what it is.
	Field, FieldLabel string
	// Apart sets it off from the others, as it cannot be taken back. The page then asks
	// first whether it would be done.
	Apart bool
}

// Turn is a state of an indexer, with its time and the operator who asked for it.
type Turn struct {
	Since, Until time.Time // Until is the zero time if it still is so
	State, Why   string
	By, Reason   string
}

// Status is how the state is shown.
func (t Turn) Status() state { return stateOf(Node{State: t.State}) }

// Lasted is for how long the indexer was in the state.
func (t Turn) Lasted(now time.Time) time.Duration {
	if t.Until.IsZero() {
		return now.Sub(t.Since)
	}
	return t.Until.Sub(t.Since)
}
