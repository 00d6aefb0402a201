// Package peersync keeps the replicas of a chain equal when its publisher fails.
//
// Replicas fetch from the publisher independently. If the publisher dies, loses a block or is unreachable from one of them,
// they would stay different. Each member therefore keeps its recent blocks (package recent), and serves them to the others.
// A [Repairer] watches what the other members have fetched. If it has failed to get the same from the
// publisher, it fetches it from them, and the ingester verifies and applies it as usual. It also fetches whatever a stopping
// member has, because a slow publisher might not serve it before that member exits.
//
// The cost is proportional to the publisher's share of the cache, and does not depend on the size of the index. Differences
// that are no longer in any cache are merged instead; see package backfill.
//
// Members also compare the advertisements that they have failed to fetch (failures.go and compare.go). A member that has applied
// one of them reports it as off-chain content, which the assigner then tells the others to copy. If an owner is stuck, holders list
// the advertisements that they have beyond their ranges, so that the owner can show that it has them too (extra.go).
//
// # Protocol
//
// The endpoints are on the find listener, and require the same token as copies.
//
//	GET changes?process=P&version=N
//		Waits up to a minute for publishers that have new blocks since the
//		response that had P and N. If P is not current, it lists all publishers.
//	GET offer?publisher=ID&newest=CID
//		Describes the cached blocks of a publisher. CID is the client's newest
//		advertisement, and is omitted if it has none.
//	GET block?publisher=ID&cid=CID
//		Returns a block, or status 404.
//	GET failed?publisher=ID
//		Lists the advertisements that the member could not fetch, and those
//		that it has applied beyond its ranges.
//
// If a request for changes has the parameter "failures", it also waits for a new version of the member's failures. The
// parameter "from" then names the client, so that the member knows who has seen them.
package peersync

import (
	"cmp"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/recent"
	"github.com/signpost-index/signpost/store"
)

// Prefix is the common prefix of the paths that Repairer.Handler serves.
const Prefix = "/signpost/v1/recent/"

const (
	changesPath = Prefix + "changes"
	offerPath   = Prefix + "offer"
	blockPath   = Prefix + "block"
	failedPath  = Prefix + "failed"

	// longPoll is how long a request for changes waits.
	longPoll = time.Minute
	// requestTimeout limits the other requests, and the transfer of the changes.
	requestTimeout = 10 * time.Second
	// maxResponseBytes is enough for recent.MaxOutcomes, and for the changes of 200,000 publishers.
	maxResponseBytes = 64 << 20
)

// changes is the response of changesPath.
type changes struct {
	Process string
	Version uint64
	Chains  []change `json:",omitempty"`
	// Failures is present if its version differs from the one in the request.
	Failures *failures `json:",omitempty"`
	// Stopping is true if the member is waiting for the others to catch up, so that it can exit. Process changes along with it.
	Stopping bool `json:",omitempty"`
}

// failures lists all publishers with advertisements that a member could not fetch. It is immutable.
type failures struct {
	Version    uint64 // 0 until the member has counted them
	Publishers []failure
}

// failure summarizes a publisher's advertisements that a member could not fetch.
type failure struct {
	Publisher peer.ID
	GivenUp   string `json:",omitempty"` // see admin.PublisherRole.GivenUp
	Retried   string `json:",omitempty"` // a digest of those that it still retries
	Stuck     bool   `json:",omitempty"` // its checkpoint has been waiting for an advertisement for at least failingFor
	Extra     string `json:",omitempty"` // see admin.PublisherRole.ExtraAds
	Divided   bool   `json:",omitempty"` // it retries advertisements, and cannot copy the whole chain; see store.Bulk.IsDivided
}

func byPublisher(a, b failure) int { return cmp.Compare(a.Publisher, b.Publisher) }

// failedAds is the response of failedPath.
type failedAds struct {
	GivenUp string
	Retried string          `json:",omitempty"`
	Keys    [][]byte        // ledger keys of the advertisements that it has given up or still retries
	Extra   *store.ExtraAds `json:",omitempty"`
}

// change names a publisher that has new blocks, and the newest advertisement that the member knows.
type change struct {
	Publisher peer.ID
	Newest    cid.Cid
	Work      work `json:",omitzero"`
}

// work describes what a member has left to do for a chain. The others use it to decide which of their recent blocks to write.
type work struct {
	Pending int     `json:",omitzero"` // advertisements
	Gaps    int     `json:",omitzero"` // unfinished walks
	Mark    cid.Cid `json:",omitzero"` // its checkpoint, if it has any of those
	Unable  bool    `json:",omitzero"` // it is a frozen owner, or cannot reach the publisher
}

// offer is the response of offerPath. Its fields are described in recent.Offer.
type offer struct {
	Head     []byte           `json:",omitempty"`
	Addrs    []string         `json:",omitempty"`
	Outcomes []recent.Outcome `json:",omitempty"`
}
