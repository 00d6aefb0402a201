package recent

import "time"

// Need says how likely another member is to ask for a publisher's recent blocks. A greater value is more likely.
type Need int

const (
	// Unneeded means that no other member is behind this one.
	Unneeded Need = iota
	// Backlog means that a member is behind, and has yet to start the chain or to fetch much of it. It may pause for a long time while it
	// works on other chains.
	Backlog
	// Expected means that a member is behind, and should catch up within seconds.
	Expected
	// Needed means that a member is down, or cannot ingest from the publisher.
	Needed
)

// Demand describes the other replica of a chain that has the greatest Need.
type Demand struct {
	Need Need
	// Progressed is when that replica last reported progress, or zero if that is unknown.
	Progressed time.Time
}
