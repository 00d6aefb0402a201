// Package fanout implements the core of the frontend: a [find.Finder] that queries many other Finders, its backends. It
// concurrently queries all backends that may have a multihash, and yields results as they arrive. An answer is complete
// if every backend responded.
//
//	           ┌─► backend a ─┐
//	Find(mh) ──┼─► backend b ─┼─► streamed results ─► *find.PartialError
//	           └─► backend c ─┘                       if a backend did not respond
//
// This is an implementation detail of Signpost. To serve lookups for a pool, use
// [github.com/signpost-index/signpost/api/frontend].
//
// It guarantees the following:
//
//   - A backend that is slow, is down or panics delays an answer by at most Config.Timeout, and only its own results
//     are missing. The answer then ends with a *find.PartialError that names the backend. A lookup never reports "not
//     found" if a backend that may have the multihash did not respond.
//   - A backend that fails repeatedly trips a circuit breaker. It is then retried once per second, and other lookups do
//     not wait for it.
//   - A backend whose filter excludes the key is not queried, and is treated as having responded (Config.Filters). As a
//     spot check, one in a thousand lookups that found nothing also queries such backends (Doubted).
//   - An answer is complete without a frozen or replicated backend if the backends that responded have all of its
//     content (SetHoldings).
//   - In a replicated pool, a lookup queries only backends that together have all confirmed content, preferably in Config.Zone.
//     It queries the others if one of those fails or is slow.
//   - The number of lookups that query backends concurrently is limited. Others wait for up to two seconds, and then end with a
//     *find.PartialError.
//   - A replicated backend that cannot apply changes, or has lagged for 30 seconds, is not queried while the others have its content.
//   - A key on the denylist of one backend is denied even if other backends have results (find.DeniedError). A denial
//     is a valid response, not a failure.
//   - The set of results does not depend on the order in which backends respond, on how results are distributed among
//     them, or on duplicates. Results are yielded in order of arrival, without exact duplicates; [find.Merge] converts
//     them to the canonical list.
//   - A caller that stops iterating early cancels the requests in flight. A backend that ignores the cancellation of
//     its context blocks only its own goroutine.
package fanout
