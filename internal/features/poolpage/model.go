package poolpage

import (
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// Pool is a snapshot of a pool. The page escapes all strings and truncates long ones.
type Pool struct {
	At      time.Time
	ID      peer.ID // the assigner's ID, if it has one
	Passive bool    // the assigner is a passive standby
	// These fields count publishers:
	//
	//   - Publishers: assigned to an indexer.
	//   - Unplaced: not ingested by any indexer.
	//   - Lagging: with content that is not completely findable, unless they are dead or broken.
	//   - Failing: with failing fetches.
	Publishers, Unplaced, Lagging, Failing int
	// Broken is the number of publishers that are dead, or whose content no indexer can fetch or use. They do not affect the
	// pool's health.
	Broken int
	// Standings counts the publishers by state. Unread is the number of indexers that have not responded yet.
	Standings map[judge.State]int
	Unread    int
	Problems  []Problem // most severe first
	Nodes     []Node    // the page shows those that need attention first
	Assigners []Daemon  // this assigner first
	Frontends []Daemon
	Following []admin.Followed
	Tasks     []Task
	Leaving   []Leaving
	Steps     []Steps
	MoreSteps int // number of steps omitted from Steps
	Vitals
	// Next lists the steps that a plan would take now. It is valid only if Planned is true. MoreNext is the number of
	// steps omitted from Next.
	Planned  bool
	Next     []Steps
	MoreNext int
	// Worst lists the publishers that most need attention.
	Worst   []Publisher
	Events  []Event // newest first
	Actions []Action
	// Proposals lists the commands that await a second operator. Spare is an indexer that could be removed, or nil.
	Proposals []Proposal
	Spare     *Spare
	// Names maps each known indexer to its host and port. Called maps publishers to their display names.
	Names, Called map[peer.ID]string
}

// Vitals holds the key figures of a pool. A negative number means unknown.
type Vitals struct {
	// Lookups is the total rate of lookups per second at all indexers. LookupSeconds is the p99 latency of the slowest
	// indexer, SlowIndexer.
	Lookups, LookupSeconds float64
	SlowIndexer            peer.ID `json:",omitempty"`
	// NoAnswer names the unresponsive indexers. Lookups of content on these indexers wait for a response, and then
	// fail.
	NoAnswer string `json:",omitempty"`
	// Asked is the number of lookups per second that frontends report, and AskedSeconds is their p99 latency. Both are
	// 0 without reports. Any client can forge such a report, so only operators see these fields.
	Asked, AskedSeconds float64
	// FailedShare and PartialShare are the fractions of frontend lookups, from 0 to 1, that failed or returned partial
	// results in the last 15 seconds. FailureCause names the responsible indexers. Only operators see these fields.
	FailedShare, PartialShare float64 `json:",omitzero"`
	FailureCause              string  `json:",omitempty"`
	// LocalHits and FallbackHits count the lookups of the last 30 to 60 minutes that the pool itself and its fallback index
	// answered. Both are zero without a fallback. Only operators see them.
	LocalHits, FallbackHits uint64 `json:",omitzero"`
	// AskedSlowest is the indexer with the highest p99 latency as frontends measure it, and AskedSlowestSeconds is that
	// latency. Only operators see them.
	AskedSlowest        string  `json:",omitempty"`
	AskedSlowestSeconds float64 `json:",omitzero"`
	// IndexSeconds is the median indexing delay across publishers: the time from an announce until its content is
	// findable. LongestIndex is the delay of the slowest publisher, SlowPublisher. If StillWaits is true, that
	// publisher's content is not findable yet, and LongestIndex is the time elapsed so far. These figures omit dead and
	// broken publishers.
	IndexSeconds, LongestIndex float64
	SlowPublisher              peer.ID `json:",omitempty"`
	StillWaits                 bool    `json:",omitzero"`
	// FirstFull is the indexer that will freeze first at the current growth rates. FirstFullIn is the time until then,
	// or 0 if no indexer is growing.
	FirstFull   peer.ID `json:",omitempty"`
	FirstFullIn time.Duration
	// AllFullIn is the time until all ingesting indexers are full. It assumes that the publishers of a full indexer
	// move to the other indexers. It is 0 if no indexer is growing, and is capped at a year.
	AllFullIn time.Duration `json:",omitzero"`
	// FullNow is the number of indexers that are full. PoolFull is true if some indexers are full and none of the
	// others can ingest content.
	FullNow  int  `json:",omitzero"`
	PoolFull bool `json:",omitzero"`
	// Needed describes the machines to add if the pool has run out of room, or is about to. Otherwise it is nil.
	Needed *health.Machines `json:",omitempty"`
	// Survives is true if the pool is known to survive the loss of any one indexer. Survival says so, or else gives the cause
	// and the progress of the repair.
	Survives bool   `json:",omitzero"`
	Survival string `json:",omitempty"`
	// SurvivesZone is true if the indexers have zones, and the pool is known to survive the loss of any one. If they have zones
	// and Survives is true, Survival is about the loss of a zone.
	SurvivesZone bool `json:",omitzero"`
	// AtRisk is the number of publishers that should survive the loss of an indexer, but would not. Unlike UnderReplicated, it
	// includes those with a replica that is still catching up.
	AtRisk int `json:",omitzero"`
	// UnderReplicated is the number of publishers that have fewer replicas than configured.
	UnderReplicated int `json:",omitzero"`
	// WaitingAnnounces is the number of publishers with an announce that no indexer has accepted. These waits are also
	// included in LongestIndex.
	WaitingAnnounces int `json:",omitzero"`
}

// SurvivalSentence returns Survival as a sentence.
func (v Vitals) SurvivalSentence() string {
	if v.Survival == "" {
		return ""
	}
	return strings.ToUpper(v.Survival[:1]) + v.Survival[1:] + "."
}

// AllFull describes when the whole pool will be full.
func (v Vitals) AllFull() string {
	if v.AllFullIn >= 365*24*time.Hour {
		return "not within a year"
	}
	return "in " + text.Took(v.AllFullIn)
}

// Problem is a condition that needs attention, in one or more components of the pool.
type Problem struct {
	Severity string // critical, warning or info
	Code     string // a code from package health, used to link to the manual
	Text     string // description of the problem
	Remedy   string
	Commands advice.Commands // those in Remedy
	Since    time.Time       // when it first appeared in any component; zero if unknown
	Places   []Trouble
	More     int      // number of entries omitted from Places
	Effects  []string // other conditions that this problem causes, as sentences without a full stop
}

// Trouble describes a Problem in one component.
type Trouble struct {
	Name, Text string
	// Missing is the number of publishers that are unfindable while the indexer is unresponsive. Moves is the time at
	// which the indexer's publishers will be reassigned, or zero if no reassignment is due.
	Missing int
	Moves   time.Time
	Actions []Action
}

// Node is one indexer.
type Node struct {
	ID    peer.ID // empty if not known yet
	Name  string  // host and port, or the peer ID of an indexer that is gone
	Admin string  // URL; empty for an indexer that is gone
	Zone  string  // empty if it has none
	State string
	Why   string // the reason for State
	Error string // error of the last poll
	// Moves is the time at which the publishers of a failed indexer are reassigned, or zero if no reassignment is due.
	Moves time.Time
	// Usage is the percentage in use of the disk or the quota, whichever is fuller, or -1 if unknown. UsageOf is "disk"
	// or "quota" accordingly. FreezeAt is the usage at which the indexer freezes, or 0 if the indexer does not freeze
	// automatically.
	Usage, FreezeAt float64
	UsageOf         string
	DiskUsage       float64       // percentage in use of the disk with the least room
	FreeBytes       int64         // free space on the disk with the least room; -1 if unknown
	FullIn          time.Duration // time until it freezes at its current growth rate; 0 if it is not growing
	NearFull        bool          // it will freeze soon
	Full            bool          // it has reached its storage limit
	// ReserveBytes is the minimum free disk space, if that limit would freeze the indexer before FreezeAt. Otherwise it
	// is 0.
	ReserveBytes           int64
	ReserveAt              float64 // the DiskUsage at which only ReserveBytes are free
	QuotaUsage             float64 // percentage of the storage quota in use or reserved for compactions
	StoredBytes, RoomBytes int64   // bytes stored, and bytes left until it freezes (-1 if unknown)
	Version                string
	QuotaBytes             int64 // storage quota; 0 for none
	Owned, Held            int
	Rate                   float64   // multihashes per second
	Lag                    int       // ads that are known but not processed
	Lookups                float64   // lookups per second; negative if unknown
	LookupSeconds          float64   // p99 latency
	Measured               Measured  // lookup latency and failures, as frontends measure them
	Plain                  bool      // not a Signpost indexer, so Rate and Lag are unknown
	Old                    bool      // the indexer is unresponsive, so its figures are from the last successful poll
	Seen                   time.Time // time of the last successful poll
	Actions                []Action
	Keep                   string // why the indexer cannot be removed now; empty if removal may be possible
}

// Chart is a time series that ends at the current time. The field Over is the duration that it spans. Values are
// ordered oldest first, with NaN for gaps.
type Chart struct {
	Over   time.Duration
	Values []float64
}

// Task is an operation, such as an upgrade, that works on one indexer at a time.
type Task struct {
	ID, State, Why string
	Done, Total    int // number of finished or skipped indexers, and of all indexers
	// Node is the current indexer, Step is the state of its step, and Text is what the step is waiting for.
	Node       peer.ID
	Step, Text string
	Actions    []Action
}

// Leaving is the progress of moving publishers off a frozen or draining indexer.
type Leaving struct {
	Node    peer.ID
	Drained bool // the indexer is draining, so its stored content must move too
	Since   time.Time
	Why     string
	Waiting string // the publishers that a drain waits for, and the cause
	Copied  string // how many of the drain's bytes other indexers have, and the time left; empty if that is unknown
	// Owned is the number of publishers that the indexer still owns. Held is Owned plus the publishers for which it
	// only keeps older content. OwnedTotal and HeldTotal are the initial values of these two counts, from when this
	// assigner first saw the indexer frozen or draining.
	Owned, OwnedTotal, Held, HeldTotal int
}

// OwnedDone returns the number of publishers that the indexer no longer owns.
func (l Leaving) OwnedDone() int { return max(l.OwnedTotal-l.Owned, 0) }

// HeldDone returns the number of publishers that have left the indexer completely.
func (l Leaving) HeldDone() int { return max(l.HeldTotal-l.Held, 0) }

// Steps is a group of planner steps with the same kind, reason, indexer and previous owner.
type Steps struct {
	Kind, Why string
	On, From  peer.ID
	// Done counts the steps that succeeded but are not yet confirmed by a poll. Unsure counts those that got no
	// response.
	Total, Done, Unsure int
}

// Publisher describes the state of a publisher. Node is the indexer that causes that state, or else an owner.
type Publisher struct {
	ID        peer.ID
	Node      peer.ID `json:",omitempty"`
	Standing  judge.Judgement
	Lag       int // ads whose content is not findable yet
	Gaps      int // number of gaps in its chain
	Rate      float64
	LastError string
	// IndexSeconds is the time from an announce until its content is findable, or 0 if unknown.
	IndexSeconds float64
	Multihashes  float64 // multihashes ingested from its ads, per replica
	// Owners has the peer IDs of all indexers that own the publisher, separated by spaces. It is a string so that
	// Publisher is comparable.
	Owners string `json:",omitempty"`
}

// Indexers returns the publisher's owners, or Node if it has none.
func (p Publisher) Indexers() []peer.ID {
	var ids []peer.ID
	for owner := range strings.FieldsSeq(p.Owners) {
		if id, err := userinput.PeerID(owner); err == nil {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 && p.Node != "" {
		ids = append(ids, p.Node)
	}
	return ids
}

// Proposal is a command that awaits a second operator's approval. Until is the time at which it expires.
type Proposal struct {
	ID, Text, By, Reason string
	Since, Until         time.Time
	Actions              []Action
}

// Spare is an indexer that could be removed from the pool, with the cost of draining it.
type Spare struct {
	Node       peer.ID
	Publishers int   // number of publishers that would move
	Fetched    int   // number of publishers whose content other indexers would have to fetch
	Bytes      int64 // upper bound on the size of that content
	Days       int   // days until the other disks would be full; 0 if they are not growing
	Actions    []Action
}

// Event is an entry in the pool's event log.
type Event struct {
	Time                     time.Time
	Kind                     string
	Publisher, Indexer, From peer.ID
	Text, Error              string
}

// Detail holds the details of one publisher.
type Detail struct {
	ID       peer.ID
	Places   []Place
	Standing judge.Judgement
	// Explained is true if the planner was run for this publisher. The fields below that come from the planner are set
	// only in that case.
	Explained     bool
	Wished, Whole int // desired and actual number of complete replicas; Whole is -1 if unknown
	Bound         []peer.ID
	Waiting       string
	Next          []Steps // what a plan would do now
	Refused       []string
	Underway      []Steps
	Events        []Event
	Actions       []Action
}

// Place describes one indexer's role and progress for a publisher.
type Place struct {
	Node        peer.ID
	State, Role string
	Continued   peer.ID
	Since       time.Time
	Height      uint64
	Lag         int
	Rate        float64
	LastError   string
}

// Action is an operator command, shown as a button.
type Action struct {
	Label string
	// Do is the method, path and query of the request to the operator API. If it is empty, the page shows Ask as instructions.
	Do string
	// Ask is the confirmation prompt.
	Ask string
	// Commands lists the commands in Ask.
	Commands advice.Commands
	// Field is set if the action prompts the operator for a value. It names the query parameter for that value, or is
	// "body" if the value is the request body. FieldLabel is the label of the input field.
	Field, FieldLabel string
	// Apart marks an irreversible action. The page displays it separately, and performs a dry run first.
	Apart bool
}

// Turn is one entry in an indexer's state history, with the operator who requested the state, if any.
type Turn struct {
	Since, Until time.Time // Until is zero for the current state
	State, Why   string
	By, Reason   string
}

// Status returns the display style of the state.
func (t Turn) Status() state { return stateOf(Node{State: t.State}) }

// Lasted returns how long the indexer was in the state.
func (t Turn) Lasted(now time.Time) time.Duration {
	if t.Until.IsZero() {
		return now.Sub(t.Since)
	}
	return t.Until.Sub(t.Since)
}
