// Package signpost is the root of the Signpost module, an IPNI-compatible content index: it tells clients which
// providers have the content with a given CID. This package contains no code. It lists the packages that other programs
// need.
//
// To run Signpost, install the command:
//
//	go install github.com/signpost-index/signpost/cmd/signpost@latest
//
// # Looking up content
//
//   - [github.com/signpost-index/signpost/api/find] is the client that finds the providers of a multihash.
//   - [github.com/signpost-index/signpost/ingest/metadata] decodes the retrieval protocols in a result.
//
// # Publishing content
//
//   - [github.com/signpost-index/signpost/ingest/publish] turns content into signed advertisements, and serves them.
//   - [github.com/signpost-index/signpost/announce/message] announces a new advertisement over HTTP.
//   - [github.com/signpost-index/signpost/announce/gossip] does the same over libp2p gossipsub.
//
// # Reading advertisement chains
//
//   - [github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp] fetches a chain from its publisher over HTTP.
//   - [github.com/signpost-index/signpost/ingest/ipnisync/streams] adds the libp2p transport.
//   - [github.com/signpost-index/signpost/ingest/schema] decodes and verifies advertisements.
//
// # Embedding and operating daemons
//
//   - [github.com/signpost-index/signpost/indexer] runs an indexer in your program.
//   - [github.com/signpost-index/signpost/api/frontend] serves lookups for a pool of indexers.
//   - [github.com/signpost-index/signpost/api/admin] controls an indexer, in the same process or over HTTP.
//   - [github.com/signpost-index/signpost/api/health] asks a daemon for its health conditions.
//   - [github.com/signpost-index/signpost/api/find/deny] reads a denylist for a daemon.
//   - [github.com/signpost-index/signpost/api] has the settings that the daemons share: TLS, rate limits and cache lifetimes.
//
// The manual has [examples] of these tasks.
//
// # Implementation details
//
// The other packages, and some names in the packages above, exist for Signpost's own components. Their documentation
// says so. They can change in any release.
//
// [examples]: https://github.com/signpost-index/signpost/blob/main/doc/reference/go.md
package signpost
