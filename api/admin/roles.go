package admin

import (
	"context"
	"encoding/json"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Role is an indexer's role for a publisher.
type Role string

const (
	// RoleOwner ingests new ads. A frozen indexer keeps the role but ingests no content.
	RoleOwner Role = "owner"
	// RoleHolder keeps part of the publisher's chain. It serves lookups and applies removals and updates to that part,
	// but ingests no new content.
	RoleHolder Role = "holder"
)

// MaxBatch is the maximum number of publishers in one RoleKeeper call. MaxOfferedAds is the maximum number of ads
// listed in an Offer.
const (
	MaxBatch      = 256
	MaxOfferedAds = 1024
)

// Range is the part of a publisher's chain from the ad From (exclusive) to the ad To (inclusive), both given as CID
// strings. If From is empty, the range starts at the genesis. If To is empty, it is open and grows with the chain.
type Range struct {
	From string `json:",omitempty"`
	To   string `json:",omitempty"`
}

// PublisherRole is an indexer's role for one publisher, and the part of the chain that the indexer
// has.
type PublisherRole struct {
	Publisher peer.ID
	Role      Role
	Since     time.Time // when the indexer assumed the role
	// Addr is where the publisher was last reached, as a multiaddr.
	Addr string `json:",omitempty"`
	// Continued is the indexer that handed off the last range.
	Continued peer.ID `json:",omitempty"`
	// Ranges lists the ranges that the indexer stores, oldest first. Two ranges may be adjacent if the publisher was
	// closed between them. The last range is open while the indexer owns the publisher and is not frozen.
	Ranges []Range
	// Mark is the newest ad such that it and all older ads are done and durable. Height is the number of ads up to and
	// including Mark, including those stored by previous owners.
	Mark   string `json:",omitempty"`
	Height uint64
	// For a frozen owner, Mark and Height describe the moment at which it froze. Top, if it is greater than Height, is
	// the height that another indexer must reach to have all content of this one. Unsure is true if Top is not known
	// yet.
	Top    uint64 `json:",omitzero"`
	Unsure bool   `json:",omitzero"`
	// Above is the number of advertisements above Mark that an owner has applied. It is an upper bound if Unsure is
	// set.
	Above uint64 `json:",omitzero"`
	// LeftOut is the number of ads whose content a frozen owner has skipped. Passed is the newest ad that it has
	// followed, and PassedHeight is the height of that ad.
	LeftOut      int    `json:",omitzero"`
	Passed       string `json:",omitempty"`
	PassedHeight uint64 `json:",omitzero"`
	// OffChain is true if the indexer has content that other indexers may be unable to fetch from
	// the publisher: the publisher restored a backup or restarted its chain, or the content
	// was imported.
	OffChain bool `json:",omitzero"`
	// OffChainParts identifies that content. Indexers that report the same name have the same content for that part. An
	// empty name denotes an unidentified part, and an empty list means that there is only such a part.
	OffChainParts []string `json:",omitempty"`
	// Pending is the number of known ads that are not done. Gaps is the number of gaps in the chain.
	Pending int
	Gaps    int `json:",omitzero"`
	// LeansOn lists other indexers that store content which is missing from this indexer's ranges. It is set only for
	// data written by an older release, until the indexer has fetched that content.
	LeansOn []peer.ID `json:",omitempty"`
	// Filling is true while the indexer is fetching missing content. See RoleKeeper.Backfill.
	Filling bool `json:",omitzero"`
	// MultihashesPerSecond is a decaying twelve-hour average of the ingest rate. It covers only the time in which the
	// indexer owned the publisher and was following its new ads. RateWeight, from 0 to 1, is that time's share of the
	// window, with the same decay. Multihashes is the total ingested since the indexer was created.
	MultihashesPerSecond float64
	RateWeight           float64
	Multihashes          uint64
	// NeverFetched is true if the indexer has tried the publisher but never received a valid head. LastError gives the
	// cause.
	NeverFetched bool   `json:",omitzero"`
	LastError    string `json:",omitempty"`
	// Awaited is true if the publisher has announced a new ad, and the indexer cannot fetch its head.
	Awaited bool `json:",omitzero"`
	// IndexSeconds is the time that the newest announced ad took to be indexed, or the time for which ads have been
	// pending if that is longer. It is zero if unknown.
	IndexSeconds float64 `json:",omitzero"`
}

// Roles is the response to GET /signpost/v1/roles.
type Roles struct {
	// Version changes whenever a role or a range changes. Progress alone does not change it.
	Version    string
	Publishers []PublisherRole // sorted by publisher
	// Unassigned is content in the store that none of the roles covers. It is absent if there is none.
	Unassigned *Unassigned `json:",omitempty"`
}

// MaxUnassigned is the maximum length of each list in Unassigned.
const MaxUnassigned = 100

// Unassigned describes content that lookups find at an indexer and that the pool cannot move to
// another indexer. An indexer that reports any is never drained, and cannot be removed while it runs.
type Unassigned struct {
	// Publishers lists publishers that have records in the store although the indexer has no role for them.
	Publishers []peer.ID `json:",omitempty"`
	// Relayed lists providers whose records the indexer stores for a storetheindex daemon.
	Relayed []peer.ID `json:",omitempty"`
	// Unreadable is true if the store could not be read, so that its content is unknown.
	Unreadable bool `json:",omitzero"`
}

// Offer tells the next owner of a publisher where to resume.
type Offer struct {
	Publisher peer.ID
	Addrs     []string `json:",omitempty"` // the publisher's addresses
	// Mark is the ad after which the next owner resumes; everything up to it is done. If it is empty, the next owner
	// ingests the whole chain. Height is the same as in PublisherRole.
	Mark   string `json:",omitempty"`
	Height uint64
	// Chain and ChainHeight are the position of Mark, if it is known. They are the same on all indexers; see
	// find.Position.
	Chain       []byte `json:",omitempty"`
	ChainHeight uint64 `json:",omitzero"`
	// Applied is always empty, and is ignored in offers from older indexers. The next owner fetches everything after
	// Mark.
	Applied []string `json:",omitempty"`
	// Providers lists the publisher's providers, in the format of GET /providers.
	Providers []json.RawMessage `json:",omitempty"`
	// Error explains why the publisher cannot be offered. If it is set, the other fields except Publisher are empty.
	Error string `json:",omitempty"`
}

// TakeOver tells an indexer to resume publishers where the indexer From stopped.
type TakeOver struct {
	From   peer.ID
	Offers []Offer // at most MaxBatch
}

// Outcome is the result for one publisher in a batch. Error is empty on success.
type Outcome struct {
	Publisher peer.ID
	Error     string `json:",omitempty"`
}

// PoolMap records which indexers had which publishers when the assigner last polled them. The assigner stores it on the
// indexers. After a restart, it uses the map to distinguish a new publisher from one whose indexer is down.
type PoolMap struct {
	Version  uint64 // increases monotonically
	Time     time.Time
	Assigner peer.ID `json:",omitempty"`
	Members  []MappedMember
	// Added holds the pool lines of members that operators have added to those in the pool file.
	Added []string `json:",omitempty"`
	// Replicas is the number of replicas that the pool keeps of each publisher by default.
	Replicas int `json:",omitzero"`
	// Summary replaces Members in the map of a large pool. It lists the members without their publishers.
	Summary []MemberSummary `json:",omitempty"`
	// Packed accompanies Summary at a few indexers. It is the map with Members, as gzipped JSON.
	Packed []byte `json:",omitempty"`
}

// MappedMember is one indexer of a PoolMap.
type MappedMember struct {
	ID         peer.ID
	Admin      string // base URL of its admin API
	Find       string `json:",omitempty"` // base URL of its find API
	Plain      bool   `json:",omitzero"`  // the indexer has no roles API
	Frozen     bool   `json:",omitzero"`
	Draining   bool   `json:",omitzero"` // an operator has requested a drain
	Publishers []MappedPublisher
	// HeldUntil is the time, by the assigner's clock, until which the indexer is guaranteed to stay frozen. See
	// Node.Hold.
	HeldUntil time.Time `json:",omitzero"`
}

// MemberSummary has the fields of a MappedMember that other indexers need.
type MemberSummary struct {
	ID    peer.ID `json:",omitempty"`
	Find  string  `json:",omitempty"`
	Plain bool    `json:",omitzero"`
}

// MappedPublisher records an indexer's role and ranges for one publisher.
type MappedPublisher struct {
	Publisher peer.ID
	Role      Role
	Continued peer.ID `json:",omitempty"`
	Ranges    []Range
	Height    uint64    `json:",omitzero"` // as in PublisherRole, when the map was made
	LeansOn   []peer.ID `json:",omitempty"`
	// The remaining fields are the same as in PublisherRole.
	Top           uint64   `json:",omitzero"`
	Unsure        bool     `json:",omitzero"`
	Mark          string   `json:",omitempty"`
	Addr          string   `json:",omitempty"`
	OffChain      bool     `json:",omitzero"`
	OffChainParts []string `json:",omitempty"`
}

// Coverage is the response to GET /signpost/v1/coverage. It describes which parts of which chains an indexer owned or
// held at the time AsOf.
type Coverage struct {
	ID      peer.ID
	Version string // as in Roles
	AsOf    time.Time
	Frozen  bool
	// HeldSeconds is the time after AsOf for which the indexer is guaranteed to stay frozen, whether or not it is
	// running. See Node.Hold.
	HeldSeconds float64 `json:",omitzero"`
	// Replicas is the pool's number of replicas, if that is at least 2 and Publishers accounts for all of the indexer's
	// content. The pool then reports nothing as indexed that is neither replicated nor in a recent Coverage, so a
	// frontend may rely on this Coverage after the indexer has stopped responding.
	Replicas   int                `json:",omitzero"`
	Publishers []CoveredPublisher // sorted by publisher
}

// CoveredPublisher is the part of one publisher's chain that an indexer has.
type CoveredPublisher struct {
	Publisher peer.ID
	Role      Role
	Ranges    []Range
	// Mark is the newest ad in Ranges such that it and all older ads are done. Height is the number of ads in the whole
	// chain up to Mark.
	Mark   string `json:",omitempty"`
	Height uint64 `json:",omitzero"`
	// Top is the height that another indexer must reach to have all content of a frozen owner, if that is greater than
	// Height. Gaps lists up to MaxOfferedAds missing ads, where a missing section of the chain is represented by its
	// newest ad. More is true if that list is truncated.
	Top  uint64   `json:",omitzero"`
	Gaps []string `json:",omitempty"`
	More bool     `json:",omitzero"`
	// Above and Unsure are the same as in PublisherRole.
	Above  uint64 `json:",omitzero"`
	Unsure bool   `json:",omitzero"`
	// Passed is the newest ad that the indexer has followed without its content, if that is above Mark.
	Passed string `json:",omitempty"`
	// OffChain and OffChainParts are the same as in PublisherRole.
	OffChain      bool     `json:",omitzero"`
	OffChainParts []string `json:",omitempty"`
	// Lacks lists ads within Ranges whose content is stored only on another indexer. It is set only for data written by
	// an older release, until the indexer has fetched that content. The field Also lists ads after Ranges for which
	// this indexer has content.
	Lacks []Lack   `json:",omitempty"`
	Also  []string `json:",omitempty"`
}

// Lack lists ads whose content is stored on another indexer.
type Lack struct {
	Indexer peer.ID
	Ads     []string
}

// RoleKeeper lets the assigner read and move the roles of a Signpost indexer. Both the indexer and Client implement it.
// It is safe for concurrent use, and all calls can be safely retried.
//
// A batch has at most MaxBatch publishers, and its results are in the same order. A returned error applies to the whole
// batch.
type RoleKeeper interface {
	// Roles returns the indexer's roles, or nil if their version is still the given one.
	Roles(ctx context.Context, version string) (*Roles, error)
	// Close turns the indexer from an owner into a holder of the publishers, so that it ingests no more of their new
	// content. It returns an offer for the next owner of each publisher, even if the indexer was already a holder. The
	// change is durable when Close returns.
	Close(ctx context.Context, publishers []peer.ID) ([]Offer, error)
	// TakeOver makes the indexer the owner of publishers that another indexer has closed.
	TakeOver(ctx context.Context, t TakeOver) ([]Outcome, error)
	// Open makes the indexer the owner of publishers that it holds, or of new ones. The indexer
	// then fetches the content that it skipped as a holder.
	Open(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Backfill tells the indexer to fetch the advertisements before its ranges, back to the genesis, in the background.
	Backfill(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Release tells the indexer to give up its role for the publishers and to remove their content.
	Release(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Coverage returns the parts of chains that the indexer owns or holds.
	Coverage(ctx context.Context) (Coverage, error)
	// PoolMap returns the stored pool map, or ErrNotFound. SetPoolMap stores m unless the stored map is newer.
	PoolMap(ctx context.Context) (PoolMap, error)
	SetPoolMap(ctx context.Context, m PoolMap) error
}

// Paths of the RoleKeeper interface, which are Signpost extensions. An indexer also serves CoveragePath on its find
// listener.
const (
	RolesPath    = "/signpost/v1/roles"
	CoveragePath = "/signpost/v1/coverage"
	PoolMapPath  = "/signpost/v1/poolmap"
	// PoolStatePath serves the copy of the pool's intents that an indexer stores for the assigners.
	PoolStatePath = "/signpost/v1/poolstate"

	closePath    = RolesPath + "/close"
	takeOverPath = RolesPath + "/takeover"
	openPath     = RolesPath + "/open"
	backfillPath = RolesPath + "/backfill"
	releasePath  = RolesPath + "/release"
)

const (
	// maxTakeOver limits the body of a takeover request. A full batch with the maximum number of ads needs 17 MB.
	maxTakeOver = 32 << 20
	// MaxPoolMapBytes is the maximum size of a JSON-encoded PoolMap.
	MaxPoolMapBytes = 64 << 20
	// maxVersionText limits the length of the version in a request.
	maxVersionText = 256
)
