// Package records maintains the data that lookups return: records and the provider registry. A record is a (provider,
// context ID) pair with its metadata. The postings that point to a record are grouped into generations. A generation is
// the set of postings that one publisher added to the record between two removals.
//
// Start with record.go, which explains why the result does not depend on the order in which advertisements
// (ads) are applied. A removal changes only one or two rows, regardless of the number of multihashes
// (change.go, remove.go). A background task reclaims the space later (reclaim.go).
package records
