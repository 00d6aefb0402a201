// Package records maintains the data that lookups return: records, which are (provider, context ID) pairs with
// metadata; the generations of postings that point to them; and the provider registry.
//
// Start with record.go, which explains why the result does not depend on the order in which advertisements
// (ads) are applied. A removal changes only one or two rows, regardless of the number of multihashes
// (change.go, remove.go). A background task reclaims the space later (reclaim.go).
package records
