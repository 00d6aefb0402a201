package roleops

import "github.com/libp2p/go-libp2p/core/peer"

// This file defines the request with which the assigner asks an indexer how many entries it stores for parts of chains. A cleanup
// uses the answers to find duplicates. They also show which ranges are empty (see reclaim.go). They never decide that
// content may be deleted.

// MeasurePath is the route on the admin port. It accepts a Measure, and responds with a Measurement.
const MeasurePath = "/signpost/v1/roles/measure"

// MaxParts is the maximum length of Measure.Parts.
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

// Measure asks for the size of some parts. The indexer has to scan its records, so a large store needs several requests.
type Measure struct {
	Parts []Part
	// Cursor is Measurement.Next of the previous request, or 0 for the first.
	Cursor uint64 `json:",omitzero"`
}

// Measurement covers the records that the indexer has scanned for one Measure.
type Measurement struct {
	// Entries has the number of entries, or Absent, for each part.
	Entries []int64
	// Next is 0 if the scan is complete.
	Next uint64 `json:",omitzero"`
}
