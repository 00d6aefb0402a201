// Package replication is an indexer's part in a pool. It exchanges log entries with the other members, decides whether the indexer reads a
// chain, and carries out the assigner's orders. doc/engineers/segments.md describes the design.
//
//	link.go     the connection on which this member follows another; feed.go is its other end
//	want.go     what this member asks for on a link; receive.go handles the answers
//	detour.go   reaching a member through a third one
//	elect.go    which owner reads a chain
//	copy.go     copying segments; source.go is the other end
//	drop.go     withdrawing and deleting segments, logs and roles
//	finished.go what operators see of copies and drops
//	consult.go  adopting, replacing and killing items according to what the other members have
//	delete.go   deleting a provider whose items only holders have
//	lost.go     deciding that the pool has a lost member's content again
//	naming.go   agreeing on names for the items of an older format; namingcalls.go has the calls
//	restore.go  fetching the postings that a damaged store has lost
//
// # The stream
//
// Each member keeps one connection to each other, and follows that member's logs on it:
//
//	owner                                   follower
//	offer(publisher, standing)  ─────────▶             for each log, and again when the standing changes
//	                            ◀─────────  want(publisher, cursor)
//	update(entries, items)      ─────────▶             applies it, and sends the next want
//
// A want is answered once, when the owner has something beyond its cursor. An idle publisher therefore causes no traffic, and a backlog has
// only one update in flight. An owner that is not reading does not relay new entries. It only tells the follower to ask again, which
// matters if the follower cannot reach the reader.
//
// Neither the stream nor the choice of a reader needs an assigner.
package replication
