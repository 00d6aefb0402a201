// Package schema encodes, decodes, signs and verifies the data structures of an advertisement chain: advertisements,
// entry chunks, HAMT entries and signed heads. Callers are responsible for fetching, ordering and storing them.
//
//	signed head ──head──▶ advertisement ──PreviousID──▶ advertisement ─▶ … genesis
//	 (dag-json,               │  │                            │
//	  no CID of its own)      │  └─ExtendedProvider           └─Entries─▶ no-entries CID
//	                          └─Entries─▶ entry chunk ──Next──▶ entry chunk
//	                                  or  HAMT root ──▶ HAMT nodes
//
// # Guarantees
//
//  1. A block is decoded with the codec of its CID, which must be dag-json or dag-cbor.
//  2. Every Decode function that takes a CID checks the block's size, then its hash, and then its structure. Unknown,
//     missing or duplicate keys, null values and trailing bytes are errors. Any white space and key order are accepted,
//     because a CID covers the bytes as served.
//  3. Encode methods produce canonical output. Keys are sorted bytewise in dag-json, and by length and then bytewise in
//     dag-cbor.
//  4. All input is treated as hostile, and no input causes a panic. Blocks are limited to [MaxBlockBytes],
//     advertisements to [MaxAdBytes] and heads to [MaxHeadBytes]. Nesting depth, list lengths and the lengths of links
//     and peer IDs are checked before the values are built.
//
// # Implementation
//
// Encoding uses go-ipld-prime. Decoding uses a purpose-built reader for all block types and both codecs. Tests verify
// that it accepts the same input as go-ipld-prime and produces the same results. [ChunkDecoder] is on the hot path of
// an indexer, and decodes entry chunks without allocating per multihash.
//
// # Errors
//
// Callers can test for [ErrMalformed], [ErrBadSignature], [ErrHashMismatch], [ErrTooLarge] and [ErrUnsupported].
// [Advertisement.CheckIngest] also returns [ErrEntriesWithoutMetadata]. ErrHashMismatch
// means that the server sent the wrong bytes, so fetching the block again may help. All other errors are permanent.
//
// # Sources
//
// https://github.com/ipni/specs/blob/main/IPNI.md specifies advertisements, entries and extended providers.
// https://github.com/ipni/specs/blob/main/IPNI_HTTP_PROVIDER.md specifies the signed head. Where they are silent, this
// package follows go-libipni.
package schema
