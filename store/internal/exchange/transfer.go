package exchange

import "github.com/ipfs/go-cid"

// Transfer is a store's durable request for a part of a chain that it lacks. A store has at most one for each publisher.
//
//	RequestFill, BackfillByCopy ──► copying ──► Filled ─────────────────────────► ended
//	                                   ▲                                            ▲
//	                                   │ FillByCopy                                 │
//	                                   ▼                                            │
//	                                fetching ──► FillWalked, and all ads applied ───┘
//
// CancelFill ends a transfer in either state.
type Transfer struct {
	Extent Extent
	// Top is the newest requested advertisement, and Pos its position in the store.
	Top cid.Cid
	Pos uint64
	// Stops and KeepsRoom are the same as in FillRequest. They are zero unless Extent is OneRange.
	Stops     []cid.Cid
	KeepsRoom bool
	// OffChain is true if the content is off-chain, so that only another store can supply it.
	OffChain bool
	// ByCopy is true if the content is copied from another store, and false if it is fetched from the publisher.
	ByCopy bool
}

// Extent says which content up to its top a Transfer asks for.
type Extent uint8

const (
	// OneRange reaches back to the nearest stop. The result is a span.
	OneRange Extent = iota
	// OlderAds reaches back to the start of the chain, and includes off-chain parts. The result extends the ranges of an owner.
	OlderAds
	// OffChainParts is what remains of OlderAds if the owner has the whole chain.
	OffChainParts
)
