package page

import "time"

// Daemon is an assigner or a frontend.
type Daemon struct {
	Name   string        // host and port
	Role   string        // of an assigner: "primary" or "standby"
	State  string        // of an assigner: "active" or "passive"; of a frontend: "up"; of either: "stopped" or "down"
	Self   bool          // it is the assigner that serves the page
	Silent time.Duration // since its last heartbeat or report

	// The remaining fields are the measurements of a frontend that is up.
	Lookups, LookupSeconds    float64 // the rate per second, and the p99 latency
	FailedShare, PartialShare float64 // from 0 to 1
	Cause                     string  // the indexers that fail at this frontend
}

// Measured is an indexer as the frontend with the worst experience of it has measured it.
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
