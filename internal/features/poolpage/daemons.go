package poolpage

import "time"

// Daemon is an assigner or a frontend. If it has the name of a Node, the page shows both in one row, as a machine.
type Daemon struct {
	Name   string        // host and port
	Role   string        // for an assigner: "primary" or "standby"
	State  string        // "active" or "passive" for an assigner, "up" for a frontend, "stopped" or "down" for either
	Self   bool          // it is the assigner that serves the page
	Silent time.Duration // time since its last heartbeat or report

	// The remaining fields are the measurements of a frontend that is up.
	Lookups, LookupSeconds    float64 // the rate per second, and the p99 latency
	FailedShare, PartialShare float64 // from 0 to 1
	Cause                     string  // names the indexers whose lookups fail at this frontend
}

// Measured holds the lookup measurements for one indexer. If several frontends measure the indexer, the values are from
// the frontend with the worst results.
type Measured struct {
	Frontend    string  // host and port; empty if no frontend has a measurement
	State       string  // "ok", "failing" or "unreachable"
	Seconds     float64 // the p99 latency
	FailedShare float64 // from 0 to 1
}

// daemonClass returns the style class for the state of a daemon.
func daemonClass(state string) string {
	switch state {
	case "active", "up":
		return "ok"
	case "down":
		return "bad"
	case "passive":
		return "calm"
	}
	return "idle"
}
