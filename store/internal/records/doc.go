// Package records maintains the data that lookups return: records and the provider registry. A record is a (provider,
// context ID) pair with its metadata. The postings that point to a record are grouped into generations, each of which has a
// record ID that is never reused. A generation is an item of a publisher's log (items.go), or the content of a relayed record (relayed.go).
//
// Removing a generation changes only a few rows, regardless of the number of its multihashes. A background task reclaims the space later
// (reclaim.go).
package records
