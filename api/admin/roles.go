package admin

import (
	"context"
	"encoding/json"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// Role is an indexer's role for a publisher.
//
// This is an implementation detail of Signpost.
type Role string

// This is an implementation detail of Signpost.
const (
	// RoleOwner ingests new ads. A frozen indexer keeps the role but ingests no content.
	RoleOwner Role = "owner"
	// RoleHolder stores part of the publisher's chain, but ingests no new content. The indexer still serves lookups for
	// that part, and applies removals and updates to it.
	RoleHolder Role = "holder"
)

// MaxBatch is the maximum number of publishers in one RoleKeeper call. MaxOfferedAds is the maximum number of ads
// listed in an Offer.
//
// This is an implementation detail of Signpost.
const (
	MaxBatch      = 256
	MaxOfferedAds = 1024
)

// Range is the part of a publisher's chain from the ad From (exclusive) to the ad To (inclusive), both given as CID
// strings. If From is empty, the range starts at the first ad of the chain. If To is empty, the range is open and grows
// with the chain.
//
// This is an implementation detail of Signpost.
type Range struct {
	From string `json:",omitempty"`
	To   string `json:",omitempty"`
}

// Layout supplements the ranges and spans of a role, so that replicas can be compared even if they are divided at different ads.
//
// This is an implementation detail of Signpost.
type Layout struct {
	// Runs lists the closed ranges that an owner has stored so far within its open range. It also lists the sections into which the
	// ranges and spans of other indexers divide this indexer's.
	Runs []Range `json:",omitempty"`
	// Complete is true if the closed ranges, the spans and Runs include all of the indexer's content, except off-chain parts.
	Complete bool `json:",omitzero"`
	// Uncounted lists the ranges and spans that Height and Above may omit. The indexer has either copied them without being able to
	// process their ads, or stored them before it last reset its progress.
	Uncounted []Range `json:",omitempty"`
	// Heights has the exact heights of some ads at which ranges and spans start or end. None is newer than both Mark and Passed.
	Heights map[string]uint64 `json:",omitempty"`
	// Forked is true if the chain has forked before the start of the last range, which is therefore not an ancestor of its end.
	Forked bool `json:",omitzero"`
	// Order lists ads at which the indexer's ranges and spans start or end, oldest first, as far as their order is known. It is set if the
	// indexer has content from before its last takeover.
	Order []string `json:",omitempty"`
	// Abandoned has the ranges and spans that the publisher has abandoned in a fork, by their names in OffChainParts. An owner continues
	// after a fork with a rewind, which is a range from its last abandoned ad back to the fork point. A range that starts and ends at that
	// abandoned ad precedes each rewind.
	Abandoned map[string]Range `json:",omitempty"`
	// Merged is true if the publisher is unavailable, and merges with the other members add nothing more. Coverage omits it.
	Merged bool `json:",omitzero"`
	// Unobtainable lists the newest ads of ranges that the indexer was asked to fill, but that no member has and the publisher has lost.
	// The pool does not wait for replicas of them. Coverage omits it.
	Unobtainable []string `json:",omitempty"`
}

// Log is what an indexer has of a publisher's log and its items, in a pool that has segments. It takes the place of all fields that
// describe ranges. The other fields of a role then describe the progress of the chain's reader, as far as the indexer has heard of it.
//
// This is an implementation detail of Signpost.
type Log struct {
	segment.Report
	Duty placement.Duty `json:",omitzero"`
	// Replaces lists lost members whose content the log has again, even if under other names; see roleops.Census.
	Replaces []peer.ID `json:",omitempty"`
	// Superseded is set with Replaces. The items beyond these lengths have been stored again, but stay alive until the new ones have all of
	// their replicas.
	Superseded segment.Lengths `json:",omitempty"`
	// Remains is what a reader needs to know if this member is lost.
	Remains roleops.Remains `json:",omitzero"`
}

// PublisherRole describes an indexer's role for one publisher, and the part of the publisher's chain that the indexer
// stores.
//
// This is an implementation detail of Signpost.
type PublisherRole struct {
	Publisher peer.ID
	Role      Role
	Since     time.Time // when the indexer assumed the role
	Log       *Log      `json:",omitempty"`
	// Addr is where the publisher was last reached, as a multiaddr.
	Addr string `json:",omitempty"`
	// Continued is the indexer from which this indexer last took over the publisher.
	Continued peer.ID `json:",omitempty"`
	// Ranges lists the parts of the chain that the indexer stores, oldest first. Two ranges may be adjacent if
	// ingestion was stopped (RoleKeeper.Close) and later resumed. The last range is open while the indexer owns the
	// publisher and is not frozen.
	Ranges []Range
	// Spans lists the closed ranges that the indexer stores in addition to Ranges, in no particular order. It had applied them beyond its
	// checkpoint when it froze, or has filled them to restore a replica. Filled is true if the latter holds for one of them.
	Spans  []Range `json:",omitempty"`
	Filled bool    `json:",omitzero"`
	// Borrowed lists the parts of an owner's open range whose content it leaves to other indexers. Above includes their ads. The open
	// range counts toward a replica only if other indexers have all of them.
	Borrowed []Range `json:",omitempty"`
	// Layout is normally nil for an owner that ingests without errors.
	Layout *Layout `json:",omitempty"`
	// UnfilledTo is the end of a range for which the indexer has recently had no room, and UnfilledBytes is its estimated size.
	UnfilledTo    string `json:",omitempty"`
	UnfilledBytes int64  `json:",omitzero"`
	// Mark is the checkpoint: the newest ad such that it and all older ads are processed and durable. Height is the
	// number of ads in the chain up to and including Mark. It also counts the ads that previous owners stored.
	Mark   string `json:",omitempty"`
	Height uint64
	// Top is the chain height that another indexer must reach to have all of this indexer's content. An owner sets it
	// only if it is frozen, and has content above Height. That can happen because Mark and Height stop advancing when
	// the indexer freezes. A holder sets it if it has content beyond its ranges, to Height if it cannot tell where that ends.
	//
	// Unsure is true if Top is not known yet.
	Top    uint64 `json:",omitzero"`
	Unsure bool   `json:",omitzero"`
	// Above is the number of ads newer than Mark that the indexer has already applied. If Unsure is true, or if the
	// indexer is a holder, the number is only an upper bound.
	Above uint64 `json:",omitzero"`
	// BeyondGap is the newest of those ads, if the indexer has yet to read a part of the chain, or has failed to fetch the oldest
	// pending ad.
	BeyondGap string `json:",omitempty"`
	// AboveHeight is the height of the newest of those ads, or 0 if it is unknown. It exceeds Height plus Above by the number of older
	// ads that are still pending. If the indexer has yet to read parts of the chain, it considers only the ads before the oldest part.
	AboveHeight uint64 `json:",omitzero"`
	// LeftOut is the number of ads whose content an owner has skipped while frozen. A frozen owner still reads new ads:
	// Passed is the newest ad that it has read, and PassedHeight is the height of that ad.
	LeftOut      int    `json:",omitzero"`
	Passed       string `json:",omitempty"`
	PassedHeight uint64 `json:",omitzero"`
	// OffChain is true if the indexer has content that other indexers may be unable to fetch from the publisher. This
	// happens if the publisher restored a backup or restarted its chain, or if the content was imported.
	OffChain bool `json:",omitzero"`
	// OffChainParts identifies the content that the publisher no longer serves. It has one name for each part of that
	// content, such as an import or an abandoned branch of the chain. Indexers that report the same name have the same
	// content for that part. A part that cannot be identified has an empty name. If OffChain is true and the list is
	// empty, there is one unidentified part.
	OffChainParts []string `json:",omitempty"`
	// GivenUp is a digest of the ads that the indexer could not fetch, and has rejected or skipped. It is empty if there are
	// none, and "unknown" if it is not available. Mark and Height include these ads.
	//
	// Compared lists the digests of other members that this indexer has examined. It has either none of the ads in such a
	// digest, or lists their content in OffChainParts. Both fields are set only if NodeStatus.Compares is true.
	GivenUp  string   `json:",omitempty"`
	Compared []string `json:",omitempty"`
	// Retried is a digest of the pending ads, if the indexer has read the whole chain and has failed to fetch each of them, or the
	// publisher is down. A holder lists it in Compared in the same way as GivenUp.
	Retried string `json:",omitempty"`
	// ExtraAds is a digest of the ads that a holder has applied beyond its ranges. It is set only after an owner has been stuck.
	// HasExtraAds lists those digests for which an owner has applied all of the ads, and has reached the end of the holder's ranges.
	ExtraAds    string   `json:",omitempty"`
	HasExtraAds []string `json:",omitempty"`
	// Stranded is true if the publisher is unavailable, and the indexer cannot merge the newer content of another member because
	// that member stores only a newer part of the chain, or because the content does not fit.
	Stranded bool `json:",omitzero"`
	// Pending is the number of known ads that are not processed yet. Gaps is the number of missing sections in the
	// chain.
	Pending int
	Gaps    int `json:",omitzero"`
	// LeansOn lists other indexers that store content that is missing from this indexer's Ranges. Only data written by
	// an older release has such holes. The field is cleared when this indexer has fetched the missing content.
	LeansOn []peer.ID `json:",omitempty"`
	// Filling is true while the indexer is fetching missing content. See RoleKeeper.Backfill.
	Filling bool `json:",omitzero"`
	// Following is the same as in CoveredPublisher.
	Following bool `json:",omitzero"`
	// MultihashesPerSecond is the ingest rate, as an exponentially decaying average over twelve hours. It covers only
	// the time during which the indexer was ingesting the publisher's new ads.
	//
	// RateWeight says how much of the recent past the measurements of that rate cover, from 0 (none) to 1 (all). Like
	// the average, it gives recent periods more weight than older ones.
	//
	// Multihashes is the total number of multihashes ingested since the indexer was created.
	MultihashesPerSecond float64
	RateWeight           float64
	Multihashes          uint64
	// NeverFetched is true if the indexer has tried the publisher but never received a valid head. LastError gives the
	// cause.
	NeverFetched bool   `json:",omitzero"`
	LastError    string `json:",omitempty"`
	// Awaited is true if the publisher has announced a new ad, but the indexer cannot fetch the publisher's signed
	// head.
	Awaited bool `json:",omitzero"`
	// IndexSeconds is the indexing latency of the newest announced ad. If pending ads have been waiting for longer than
	// that latency, IndexSeconds is their waiting time instead. It is zero if unknown.
	IndexSeconds float64 `json:",omitzero"`
	// Expiry is the indexer's vote on forgetting the publisher: "due" if the publisher has been unresponsive for long enough, "empty" if
	// the indexer has no content of it and cannot reach it, and otherwise empty. Pool maps omit it.
	Expiry string `json:",omitempty"`
	// Obstacles is reported only by the indexer itself, and is not stored in pool maps.
	Obstacles Obstacles `json:",omitzero"`
}

// Roles is the response to GET /signpost/v1/roles.
//
// This is an implementation detail of Signpost.
type Roles struct {
	// Version changes whenever a role or a range changes. Progress alone does not change it.
	Version    string
	Publishers []PublisherRole // sorted by publisher
	// Unassigned describes stored content that does not belong to any of the indexer's roles. It is nil if there is no
	// such content.
	Unassigned *Unassigned `json:",omitempty"`
	// Returned lists forgotten publishers that have recently responded to a poll. Each entry has only an address, and the head as Mark.
	Returned []Offer `json:",omitempty"`
	// Cursor, Since, Removed and More are the same as in Coverage.
	Cursor  string    `json:",omitempty"`
	Since   string    `json:",omitempty"`
	Removed []peer.ID `json:",omitempty"`
	More    bool      `json:",omitzero"`
}

// MaxUnassigned is the maximum length of each list in Unassigned.
//
// This is an implementation detail of Signpost.
const MaxUnassigned = 100

// Unassigned describes content that an indexer serves in lookups, but that the pool cannot move to another indexer. An
// indexer that reports such content never finishes draining, and cannot be removed from the pool while it runs.
//
// This is an implementation detail of Signpost.
type Unassigned struct {
	// Publishers lists publishers that have records in the store although the indexer has no role for them.
	Publishers []peer.ID `json:",omitempty"`
	// Relayed lists providers whose records the indexer stores for a storetheindex daemon.
	Relayed []peer.ID `json:",omitempty"`
	// Unreadable is true if the store could not be read, so that its content is unknown.
	Unreadable bool `json:",omitzero"`
}

// Offer is the state that an indexer hands over when it gives up a publisher. It tells the next owner where to resume.
//
// This is an implementation detail of Signpost.
type Offer struct {
	Publisher peer.ID
	Addrs     []string `json:",omitempty"` // the publisher's addresses
	// Mark is the ad after which the next owner resumes. That ad and all older ads have been processed. If Mark is
	// empty, the next owner ingests the whole chain. Height is the same as in PublisherRole.
	Mark   string `json:",omitempty"`
	Height uint64
	// Chain and ChainHeight identify the chain that contains the ad Mark, and the ad's height in that chain, if known.
	// They are the same on all indexers; see find.Position.
	Chain       []byte `json:",omitempty"`
	ChainHeight uint64 `json:",omitzero"`
	// Spans lists ranges after Mark that this indexer or an earlier owner stores. The next owner borrows them, and fetches the rest.
	Spans []Range `json:",omitempty"`
	// SilentSeconds is how long the publisher has been unresponsive. The next owner continues to count from there.
	SilentSeconds float64 `json:",omitzero"`
	// Providers lists the publisher's providers, in the format of GET /providers.
	Providers []json.RawMessage `json:",omitempty"`
	// Forbidden lists those of the publisher and its providers whose new ads the indexer's policy rejects. The next owner accepts their
	// content even if its own policy does the same.
	Forbidden []peer.ID `json:",omitempty"`
	// Error explains why the publisher cannot be offered. If it is set, the other fields except Publisher are empty.
	Error string `json:",omitempty"`
}

// TakeOver tells an indexer to continue ingesting publishers from where another indexer, named in From, stopped.
//
// This is an implementation detail of Signpost.
type TakeOver struct {
	From   peer.ID
	Offers []Offer // at most MaxBatch
}

// Outcome is the result for one publisher in a batch. Error is empty on success.
//
// This is an implementation detail of Signpost.
type Outcome struct {
	Publisher peer.ID
	Error     string `json:",omitempty"`
}

// RoleKeeper lets the assigner read and change which publishers a Signpost indexer ingests and stores. Both the indexer
// and Client implement it. It is safe for concurrent use, and all calls can be safely retried.
//
// A batch has at most MaxBatch publishers, and its results are in the same order. A returned error applies to the whole
// batch.
//
// This is an implementation detail of Signpost.
type RoleKeeper interface {
	// Roles returns the indexer's roles. It returns nil if the given version is still current.
	Roles(ctx context.Context, version string) (*Roles, error)
	// Close stops the indexer from ingesting new content of the publishers: its role changes from RoleOwner to
	// RoleHolder. For each publisher, Close returns an Offer that tells the next owner where to resume, even if the
	// role was already RoleHolder. The change is durable when Close returns.
	Close(ctx context.Context, publishers []peer.ID) ([]Offer, error)
	// TakeOver makes the indexer the owner of publishers that another indexer has given up with Close.
	TakeOver(ctx context.Context, t TakeOver) ([]Outcome, error)
	// Open makes the indexer the owner of the publishers, so that it ingests their new ads. A publisher may be new to
	// the indexer. If the indexer has ingested the publisher before and then stopped (RoleHolder), the indexer also
	// fetches the content that it skipped in the meantime.
	Open(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Backfill tells the indexer to fetch the advertisements that are older than its stored ranges, back to the start
	// of each chain. The work runs in the background.
	Backfill(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Release tells the indexer to give up its role for the publishers and to remove their content.
	//
	// In a replicated pool, Release first waits for up to 6 seconds, until frontends have seen Coverage.Releasing. After a notice
	// of the release, it waits only for the rest of that time, in any pool.
	Release(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Coverage returns the parts of publishers' chains that the indexer stores, in either role.
	Coverage(ctx context.Context) (Coverage, error)
	// PoolMap returns the stored pool map, or ErrNotFound. SetPoolMap stores m unless the stored map is newer.
	PoolMap(ctx context.Context) (PoolMap, error)
	SetPoolMap(ctx context.Context, m PoolMap) error
}

// RangeKeeper is a RoleKeeper that serves the requests of package roleops, which describes them.
//
// This is an implementation detail of Signpost.
type RangeKeeper interface {
	AnnounceRelease(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	Fill(ctx context.Context, requests []roleops.Fill) ([]Outcome, error)
	Forget(ctx context.Context, requests []roleops.Forget) ([]Outcome, error)
	Measure(ctx context.Context, request roleops.Measure) (roleops.Measurement, error)
	Reclaim(ctx context.Context, requests []roleops.Reclaim) ([]Outcome, error)
	SetOrders(ctx context.Context, orders []roleops.Order) error
	UseOwnShare(ctx context.Context, own []peer.ID) ([]Outcome, error)
}

// DeltaReporter is a RoleKeeper that can report only what has changed. Both the indexer and Client implement it.
//
// The cursor is from an earlier response of the same kind. The result is a complete report if the cursor is empty, unknown or too
// old. The indexer may return only the first page of the result (see Coverage.More).
// Client fetches all pages. If it fails, its next call with the same cursor continues where it stopped.
//
// This is an implementation detail of Signpost.
type DeltaReporter interface {
	RolesSince(ctx context.Context, cursor string) (Roles, error)
	CoverageSince(ctx context.Context, cursor string) (Coverage, error)
}

// PoolMapPatcher is a RoleKeeper that can update its pool map without receiving all of it. Both the indexer and Client implement it.
//
// This is an implementation detail of Signpost.
type PoolMapPatcher interface {
	// PatchPoolMap applies a patch to the map with the version base, and discards earlier patches. The map gets the Version, Time and
	// Assigner of the patch. The patch's members, and the publishers that they list, replace those with the same IDs. It cannot add or
	// remove any. PatchPoolMap returns ErrNotFound if base is not the last map that SetPoolMap has stored.
	PatchPoolMap(ctx context.Context, base uint64, patch PoolMap) error
}

// Paths of the RoleKeeper interface, which are Signpost extensions. An indexer also serves CoveragePath on its find
// listener.
//
// This is an implementation detail of Signpost.
const (
	RolesPath    = "/signpost/v1/roles"
	CoveragePath = "/signpost/v1/coverage"
	PoolMapPath  = "/signpost/v1/poolmap"
	// PoolStatePath serves a copy of the changes that operators have requested for the pool (intents). An indexer
	// stores that copy on behalf of the assigners.
	PoolStatePath = "/signpost/v1/poolstate"

	poolMapPatchPath = PoolMapPath + "/patch"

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
	//
	// This is an implementation detail of Signpost.
	MaxPoolMapBytes = 64 << 20
	// maxVersionText limits the length of the version in a request.
	maxVersionText = 256
)
