// Package rows defines the schema of the store's row database. It has one type for each kind of row, with its
// encoding and the rules that depend only on the row. The package performs no I/O.
//
// Decoding accepts only what the encoder can produce. Any other input causes ErrCorrupt, never a panic. The
// encoding is part of the store's on-disk format, so changing it requires a new format number.
//
// # Keys
//
// A key is a prefix byte followed by components; keys.go lists the keys. The components are:
//
//	peer, ctx  a length byte, followed by the peer ID or context ID
//	id8        a record ID, 8 bytes, big-endian
//	num4       a peer number, 4 bytes, big-endian
//	pos8       a position, 8 bytes, big-endian
//	hash12     the first 12 bytes of a SHA-256 hash keyed with the index secret
//
// Relayed records, which no advertisement (ad) created, are stored under a pseudo peer ID: the bytes 80 00 followed by the
// provider's ID.
//
// # Values
//
// A value is a sequence of untagged fields, in the order given by the fields method of the row's type. No bytes
// may follow the last field, and every length has a limit.
//
//	int, num  a uvarint; num is a peer number
//	pos       a uvarint: (p>>32)<<1 if p is a multiple of 2^32, otherwise p<<1 | 1
//	time      a varint of Unix nanoseconds; 0 is the zero time
//	bytes     a uvarint length, then the bytes; also used for text, peer, ctx and cid (empty if undefined)
//	list      a uvarint count, then the items
//
// Record rows use flags to omit redundant fields (see record.go). A record with one publisher and one ad needs
// 12 bytes in addition to its context ID and metadata, plus 18 bytes for its context row.
package rows
