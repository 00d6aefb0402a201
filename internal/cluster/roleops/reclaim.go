package roleops

import "github.com/libp2p/go-libp2p/core/peer"

// This file defines the requests with which the assigner combines the ranges of a chain whose content has all been removed.
//
// Every handoff adds a range, and a replica needs an unbroken path of ranges, so an empty one cannot simply be dropped. Any indexer can
// claim it instead. The assigner first extends the newest of some adjoining empty ranges over the others. It drops those in a later
// round, when the reports show that no replica needs them:
//
//	before     genesis ──A──► M1 ──B──► M2 ──C──► M3       all three ranges are empty
//	extended   genesis ──A──► M1 ──B──► M2
//	           genesis ────────────C────────────► M3
//	dropped    genesis ────────────C────────────► M3
//
// No request deletes content, and none changes a range that has content. If a request is lost or late, the worst result is a hole
// without content, which the planner fills.

// ReclaimPath is the route on the admin port. It accepts a batch of requests, and responds with one admin.Outcome for each.
const ReclaimPath = "/signpost/v1/roles/reclaim"

// Reclaim drops or extends one empty range or span of an indexer.
type Reclaim struct {
	Publisher peer.ID
	From, To  string `json:",omitempty"`
	// Extend is true if the range starts after NewFrom from now on, or at the start of the chain if that is empty. Otherwise the indexer
	// drops the range.
	Extend  bool   `json:",omitzero"`
	NewFrom string `json:",omitempty"`
}
