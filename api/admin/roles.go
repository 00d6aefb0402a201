package admin

import (
	"context"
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
	// RoleOwner keeps the publisher's log, and ingests new ads. A frozen indexer keeps the role but ingests no content.
	RoleOwner Role = "owner"
	// RoleHolder stores some of the publisher's content, but ingests no new content. The indexer still serves lookups for
	// that content, and applies removals and updates to it.
	RoleHolder Role = "holder"
)

// MaxBatch is the maximum number of publishers in one RoleKeeper call.
//
// This is an implementation detail of Signpost.
const MaxBatch = 256

// Log is what an indexer has of a publisher's log and its items.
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

// PublisherRole describes an indexer's role for one publisher, and what it stores of the publisher. In a pool, the progress is that of the
// chain's reader, as far as the indexer has heard of it.
//
// This is an implementation detail of Signpost.
type PublisherRole struct {
	Publisher peer.ID
	Role      Role
	Since     time.Time // when the indexer assumed the role
	// Log is nil at a storetheindex member and at a standalone indexer, and in a pool map from before the pool's migration.
	Log *Log `json:",omitempty"`
	// Addr is where the publisher was last reached, as a multiaddr.
	Addr string `json:",omitempty"`
	// Continued is the frozen indexer from whose checkpoint this indexer has continued the chain; see Indexer.Handoff.
	Continued peer.ID `json:",omitempty"`
	// Mark is the checkpoint: the newest ad such that it and all older ads are processed and durable. Height is the
	// number of ads in the chain up to and including Mark. It also counts the ads that previous owners stored.
	Mark   string `json:",omitempty"`
	Height uint64
	// Unsure is true if the indexer may have more of the publisher than the role says.
	Unsure bool `json:",omitzero"`
	// LeftOut is the number of ads whose content a frozen owner has skipped. A member that shares its logs counts them in Pending instead.
	LeftOut int `json:",omitzero"`
	// Pending is the number of known ads that are not processed yet. Gaps is the number of missing sections in the
	// chain.
	Pending int
	Gaps    int `json:",omitzero"`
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
	// Version changes whenever a role changes. Progress alone does not change it.
	Version    string
	Publishers []PublisherRole // sorted by publisher
	// Unassigned describes stored content that does not belong to any of the indexer's roles. It is nil if there is no
	// such content.
	Unassigned *Unassigned `json:",omitempty"`
	// Returned lists forgotten publishers that have recently responded to a poll.
	Returned []ReturnedPublisher `json:",omitempty"`
	// Cursor, Since, Removed and More are the same as in Coverage.
	Cursor  string    `json:",omitempty"`
	Since   string    `json:",omitempty"`
	Removed []peer.ID `json:",omitempty"`
	More    bool      `json:",omitzero"`
}

// ReturnedPublisher is an element of Roles.Returned.
//
// This is an implementation detail of Signpost.
type ReturnedPublisher struct {
	Publisher peer.ID
	Addrs     []string `json:",omitempty"`
	Head      string   `json:",omitempty"` // the newest ad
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
	// Open makes the indexer an owner of the publishers. A publisher may be new to the indexer. If the indexer is a holder,
	// it also gets the content that it has skipped in the meantime.
	Open(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// SetOrders replaces the copies and drops that the indexer is to carry out. It returns ErrNotSupported if the indexer has no index
	// secret.
	SetOrders(ctx context.Context, orders []roleops.Order) error
	// AnnounceRelease tells the indexer which publishers it is about to release; see roleops.ReleasingPath.
	AnnounceRelease(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Release tells the indexer to give up its role for the publishers and to remove their content.
	//
	// In a replicated pool, Release first waits for up to 6 seconds, until frontends have seen Coverage.Releasing. After a notice
	// of the release, it waits only for the rest of that time, in any pool.
	Release(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Forget tells the indexer to forget expired publishers.
	Forget(ctx context.Context, requests []roleops.Forget) ([]Outcome, error)
	// UseOwnShare tells a full indexer to keep storing only the given publishers; see roleops.OwnSharePath. Its results are for the
	// other publishers.
	UseOwnShare(ctx context.Context, own []peer.ID) ([]Outcome, error)
	// Coverage returns what the indexer stores of each publisher, in either role.
	Coverage(ctx context.Context) (Coverage, error)
	// PoolMap returns the stored pool map, or ErrNotFound. SetPoolMap stores m unless the stored map is newer.
	PoolMap(ctx context.Context) (PoolMap, error)
	SetPoolMap(ctx context.Context, m PoolMap) error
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

	openPath    = RolesPath + "/open"
	releasePath = RolesPath + "/release"
)

const (
	// MaxPoolMapBytes is the maximum size of a JSON-encoded PoolMap.
	//
	// This is an implementation detail of Signpost.
	MaxPoolMapBytes = 64 << 20
	// maxVersionText limits the length of the version in a request.
	maxVersionText = 256
)
