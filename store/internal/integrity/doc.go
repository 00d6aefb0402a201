// Package integrity detects corruption in a data directory, and restores the store to a state in which it can be
// opened. Check reads all data and verifies that related rows are consistent (verify.go). Quarantine moves
// damaged parts aside, and the store remembers which postings may have been lost.
//
// A running store finds damage with Scrub (scrub.go), and tracks which postings it has yet to restore (restore.go).
package integrity
