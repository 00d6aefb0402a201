// Package follow keeps a local indexer or pool (the local index) up to date with another IPNI index (the followed
// index). It turns that index's provider list into announces. What the list says about one publisher is called a hint.
//
//	followed index ──/providers──► source ──hints──► tracker ──announces──► Site (an indexer or an assigner)
//	                                                    │
//	                                                    └── signed head ──► publisher
//
// A source (source.go) polls the provider list. If the followed index runs Signpost, the source long-polls its [Feed]
// instead. A tracker (tracker.go) compares the listed heads with the local index's progress. For each publisher whose
// head differs, the tracker fetches the signed head from the publisher, and announces that head to the local index.
//
// # Guarantees
//
//  1. The followed index supplies only hints. The local index receives nothing but heads that their publishers have
//     signed and are serving, and it ingests them like any other announce.
//  2. A publisher that does not serve a signed head is never announced to the local index. It therefore does not count
//     toward that index's limits on unverified publishers, and a pool does not assign it.
//  3. A list that is missing, empty or malformed changes nothing at the local index, and the last valid list stays in
//     effect.
//  4. Indexes that follow each other do not loop, because a publisher is contacted only if the list has something that
//     is new to the local index.
//  5. A third party that the list names as a provider's publisher may pass on only what the provider has signed (relay.go).
//  6. Only the decisions about Config.Only (selection.go), the own publishers (own.go), those third parties, and whether content is
//     missing (lacks.go) are stored. After a restart, the tracker derives its state from the list and the local index's progress.
package follow
