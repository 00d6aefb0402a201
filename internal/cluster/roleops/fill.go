package roleops

import "github.com/libp2p/go-libp2p/core/peer"

// This file defines the request with which the assigner asks an indexer to store one range of a chain. The indexer copies the range
// from other members, or fetches it from the publisher if none has it. If it does not own the publisher, it becomes a holder.

// FillPath is the route on the admin port. It accepts a batch of requests, and responds with one admin.Outcome for each.
const FillPath = "/signpost/v1/roles/fill"

// MaxStops is the maximum length of Fill.Stops.
const MaxStops = 1024

// Fill asks for the advertisements from Top back to the nearest of the Stops, or else to the start of the chain. The indexer stores
// the newest section of that range that one member has and that fits, so the assigner may have to request the rest again.
type Fill struct {
	Publisher peer.ID
	Top       string
	// Stops lists the advertisements at which other ranges of the same replica end.
	Stops []string `json:",omitempty"`
	// Height is an upper bound of the height of Top.
	Height uint64 `json:",omitzero"`
	// KeepsRoom is true if the pool needs the indexer for new advertisements, so the copy must not fill it.
	KeepsRoom bool `json:",omitzero"`
	// OffChain is true if the range is an off-chain part, which only another member can supply. Height is then 0.
	OffChain bool `json:",omitzero"`
	// SkipsAhead asks an owner to continue from the highest checkpoint of another member instead, because the publisher is unavailable.
	// The other fields are then empty. Later requests fill the range that it has skipped.
	SkipsAhead bool `json:",omitzero"`
}
