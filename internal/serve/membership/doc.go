// Package membership connects the machines that have joined a pool with a token. It replaces what an operator otherwise
// provides: the pool file, the certificates, the index secret and the choice of assigners. The assigner still decides which
// indexers are lost, and where their content goes.
//
// # The directory
//
// Each machine stores the [Directory], a last-writer-wins map of the machines, the token, the two assigners and the settings of
// the pool. Every second, a machine compares its copy with those of the assigners and of one other machine. It sends its own
// changes to all machines immediately. There is no quorum, so a pool keeps working with any number of machines. A partition can
// then leave an assigner active on each side, which the assigners tolerate.
//
// A machine changes the directory only after it has started successfully, and lists an address only after another member has
// connected to it there. A machine that takes the address of another displaces it. The displaced machine is no longer listed, but can
// join again with the current token, because its disk may only have been unmounted.
//
// # Founding a pool
//
// A machine with an empty data directory may be the first of a pool, or a member that has lost its disk. Founding a pool would
// make the latter answer "not found" for everything. It therefore founds one only if both of these are true:
//
//  1. It has no token and no addresses to join. Alternatively, it is itself among those addresses, machines without a pool respond
//     at all the others, and they have elected it.
//  2. For a few seconds, no member of an existing pool has connected with the expectation of finding a member at its address.
//
// A machine without the token cannot authenticate an expectation. A later one therefore stops only a pool that is not established
// yet; see [Member.GuardNewPool].
//
// # Trust
//
// All traffic on the pool port uses TLS 1.3 with client certificates. The token is never sent to a machine that does not
// have it. It is the seed of a certificate authority, with which each machine issues a certificate for its own identity key.
// Both ends of a connection accept the other if it was not removed, and one of these is true:
//
//  1. The current token has signed its certificate. This is how a machine joins.
//  2. The directory lists it with an indexer. Such machines are therefore not affected when the token is replaced, and
//     receive the new one.
//
// A machine also presents certificates from the last few retired tokens. A member that has missed a rotation thus accepts the machines
// that have joined since, by the first rule.
//
// Every accepted machine has full control of the pool.
//
// # The pool port
//
//	/signpost/members        the directory
//	/signpost/checkpoints/   the files of the indexer's checkpoint, for a backup
//	/signpost/find/          the indexer's find API
//	/signpost/ingest/        the indexer's ingest API
//	/signpost/detour/ID/     announces for the indexer of another machine
//	/signpost/assigner/      the public API of this machine's assigner
//	/signpost/operator/      the admin API of this machine's assigner
//	/signpost/pool/          the admin API of whichever assigner responds
//	everything else          the indexer's admin API
package membership
