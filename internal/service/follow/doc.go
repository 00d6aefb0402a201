// Package follow keeps a site up to date with another IPNI index, by turning that index's provider list into announces.
//
//	followed index ──/providers──► source ──hints──► tracker ──announces──► Site (an indexer or an assigner)
//	                                                    │
//	                                                    └── signed head ──► publisher
//
// A source (source.go) polls the provider list. If the followed index is a Signpost, the source long-polls its [Feed]
// instead. A tracker (tracker.go) compares the listed heads with the site's progress. For each publisher that differs,
// it fetches the signed head from the publisher, and announces that head to the site.
//
// # Guarantees
//
//  1. The followed index supplies only hints. The site receives nothing but heads that their publishers have signed
//     and are serving, and it ingests them like any other announce.
//  2. Dead publishers never reach the site. They therefore consume none of its limits for forged announces, and a pool
//     does not assign them.
//  3. A list that is missing, empty or malformed changes nothing at the site, and the last valid list stays in effect.
//  4. Following cannot loop, because a publisher is contacted only if the list has something that the site lacks.
//  5. Nothing is stored. After a restart, the tracker derives its state from the list and the site's progress.
package follow
