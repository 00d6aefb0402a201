package recent

import (
	"context"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
)

// Offer is what another member of the pool has in its Cache for one publisher.
type Offer struct {
	// Head is the verified signed head of the member's newest advertisement, or nil. Heads have no timestamp, so it is set only
	// if the member has seen After, the receiver's newest advertisement. That proves that Head is the newer one.
	Head  *schema.SignedHead
	After cid.Cid // undefined if the receiver had no advertisement
	// Addrs are the publisher's addresses. The receiver uses them only if it knows none.
	Addrs    []string
	Outcomes []Outcome
	// Final is true if the member is about to exit. The receiver then uses the offer even if the publisher works.
	Final bool
	// Fetch returns a block of the member's cache. The block has not been checked against its CID.
	Fetch func(context.Context, cid.Cid) ([]byte, error)
}
