// Package exchange defines the values that the layers of a store exchange with its callers, and with other stores. Package store has an
// alias for each one that its callers name.
package exchange

import "time"

// Violation describes a transaction that has broken an invariant of a publisher's ranges or progress, or would have.
type Violation struct {
	Err  error
	Time time.Time
}
