// Package measure defines the request with which the assigner asks an indexer how many entries it stores for parts of chains. A cleanup
// uses the answers to find duplicates. They also show which ranges are empty (package reclaim). They never decide that
// content may be deleted.
package measure

import "github.com/libp2p/go-libp2p/core/peer"

// Path is the route on the admin port. It accepts a Request, and responds with a Response.
const Path = "/signpost/v1/roles/measure"

// MaxParts is the maximum length of Request.Parts.
const MaxParts = 2048

// Absent is the count of a range that the indexer does not store completely.
const Absent = -1

// Part selects the content of a publisher's advertisements after From, up to and including To.
type Part struct {
	Publisher peer.ID
	From, To  string `json:",omitempty"`
	// All selects everything that the indexer stores up to To, including content outside its ranges. To may then be empty for no limit.
	All bool `json:",omitzero"`
	// Reclaimable makes the count Absent unless the part is exactly one range or span, and the indexer could drop it if it were empty.
	Reclaimable bool `json:",omitzero"`
}

// Request asks for the size of some parts. The indexer has to scan its records, so a large store needs several requests.
type Request struct {
	Parts []Part
	// Cursor is Response.Next of the previous request, or 0 for the first.
	Cursor uint64 `json:",omitzero"`
}

// Response covers the records that the indexer has scanned for one Request.
type Response struct {
	// Entries has the number of entries, or Absent, for each part.
	Entries []int64
	// Next is 0 if the scan is complete.
	Next uint64 `json:",omitzero"`
}
