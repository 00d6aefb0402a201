// Package postings implements the on-disk index from multihashes to record IDs. A posting is a pair of an 80-bit
// keyed hash of a multihash and a record ID. The index stores postings in close to the minimum possible space, and
// answers most lookups with a single read.
//
// This is an implementation detail of Signpost. See [github.com/signpost-index/signpost] for the library.
//
// # Guarantees
//
//  1. Once Put has returned, every later Find sees its postings.
//  2. After a crash or power loss, the index contains every Put up to Flushed, and possibly some later ones. Put is
//     idempotent, so the caller can replay everything above Flushed from its own log.
//  3. No Put becomes part of the index on disk before the call to Config.BeforeIngest for that Put has returned.
//  4. Lookups never return an ID that Config.Alive reports as dead. The entries of such an ID are deleted when a
//     compaction merges their bucket, or at the latest by Reclaim. A dead ID never becomes alive again.
//  5. Two multihashes have the same Hash with probability 2^-80, even if they were chosen by an attacker who does
//     not know the secret. With N postings, the false-positive rate of a lookup is N / 2^80, which is 8e-15 for N =
//     10^10.
//  6. Corruption is never reported as a miss. A lookup in a corrupt bucket or page returns ErrCorrupt, and the index
//     then calls Salvage to rewrite the readable part of the region (see damage.go). The meta row records which hashes
//     may have lost postings. Until MarkWhole is called, a lookup of such a hash returns ErrLost if it finds nothing.
//     If the lookup finds something, the result may be incomplete.
//
// # Write path
//
//	Put ─► memtable (active) ─► memtable (flushing) ─► tables ─► Ingest ─► level 0 … 6 ─► pages
//	         lock-free reads      sorted, encoded       with the meta row    buckets
//
// A memtable has up to 2^14 partitions, selected by the leading bits of the hash. Each partition is a list of slabs
// in a pointer-free arena. When the active memtable is full, a second one replaces it, and the full one is written
// to sorted tables. Pebble ingests these atomically together with the meta row, which records the flushed position.
// The index has no write-ahead log of its own, and never writes to Pebble's memtable.
//
// Puts block while both memtables are full, and flushes block while level 0 has too many sublevels. While lookups
// are arriving, writers and compactions are throttled so that lookups get a CPU immediately (see pace.go), and
// Pebble's compactions keep level 0 shallow. Without lookups, flushed tables stay in level 0 until they are
// compacted into pages, which saves one rewrite. Flushes and compactions into pages use several CPUs (see parallel.go).
//
// # Buckets
//
// In Pebble, postings are grouped into buckets. The leading bits of a hash form the key of its bucket (see
// bucketKey), and the remaining bits, called the suffix, are stored in the value. The number of bits in the key is
// the width. The hash space is divided into 256 regions by the first byte, and the meta row stores the width of
// each region.
//
// A non-empty value has this layout:
//
//	+-----------------+--------+---------+ - - - - - - - + - - - - - - +
//	| unique<<1 | has | base   | ID bits | shared        | bytes of    |
//	| shared          | ID     |         | hashes        | stream 2    |
//	| uvarint         | uvarint|  (1B)   | uvarint       | uvarint     |
//	+-----------------+--------+---------+ - - - - - - - + - - - - - - +
//	| stream 1: unique hashes  | stream 2: shared hashes               |
//	+--------------------------+---------------------------------------+
//
// A unique hash has one ID, and a shared hash has several. The dashed fields are present only if there are shared
// hashes. Both streams are bit streams that fill each byte from its least significant bit and are padded with
// zeros:
//
//	stream 1, per hash:  rice(suffix - previous - 1)  (ID - base) in ID bits
//	stream 2, per hash:  rice(suffix - previous - 1)  gamma(IDs - 1)
//	                     [gamma(bits in the ID list), if there are 64 IDs or more]
//	                     per ID: rice(ID - previous - 1)
//
// rice(v) is v>>k zeros, a one, and the low k bits of v. riceParam derives k from the number of values and their
// range. A hash therefore takes 80 - log2(entries in the index) + 1.5 bits.
//
// The merge operator computes the union of its operands and drops dead IDs. There are no tombstones, so values can
// be merged at any level, in any order, and any number of times.
//
// No stored value starts with 0x00. That byte marks a query, a merge operand that exists only in a lookup's private
// batch. It makes the merge operator search each operand for one hash instead of computing the union (see
// query.go).
//
// # Pages
//
// A lookup in buckets reads one block per level. To avoid that, a region is compacted into a page file in two cases
// (see settle.go): when the index is idle, and when the region's buckets are full and hold at least half as many
// entries as its pages. A single ingestion installs the new file and deletes the buckets. A lookup then reads one 4 KiB
// page. The page index is kept in memory, outside the Go heap, and takes 4 bytes per page, or 0.01 bytes per posting. Regions share a
// file until they have millions of entries.
//
//	file:  pages | first 32 bits of the first hash of each page (4B each) | checksum of these (4B)
//	page:  checksum (4B) | runs | zeros
//	run:   first 32 bits of its first hash (4B) | suffix bits (1B) | length (2B) | value of a bucket
//
// The suffixes in a run are offsets from the smallest hash that starts with the run's 32 bits. All hashes in a run
// have the same first 16 bits. Numbers are big-endian, and checksums are CRC-32C.
//
// # Filters
//
// During ingest, there are always postings in a memtable and in buckets. In-memory Bloom filters let a lookup skip the
// memtable and the buckets unless they may contain the requested hash, so that most lookups still read just one page
// (see filters.go).
//
// # Formats
//
// The meta row starts with a format number. Open rejects a number above formatNumber, or a different secret,
// without modifying the index. The row is written with the lowest number that can represent it: 3 if there are
// pages, otherwise 2 if postings are lost, otherwise 1. Pebble identifies the bucket encoding by mergerName.
//
// # Errors
//
// Callers can test for ErrCorrupt, ErrLost, ErrClosed, ErrNewerFormat, ErrSecret and ErrPosition.
package postings
