// Package keyset implements compact approximate sets of keys. A frontend can keep the set of an indexer's keys. It then
// need not query that indexer for multihashes that the indexer does not have.
//
// A key is a fingerprint: the first 64 bits of the keyed hash of a multihash.
//
// A [Space] maps keys to a smaller range of values, preserving their order, and a [Set] stores those values. There
// are no false negatives. The false-positive rate is the number of values in the set divided by the size of the
// space.
//
//	key (64 bits) ──Space──► value: region (of 256), offset
//	                                   │
//	            table (newest) ─ mid ─ base: a [Part] for each region
//
// A [Part] is a sorted list of offsets in Elias-Fano encoding. The low bits of each offset are stored verbatim. The
// high bits are stored in unary: a one for each value, and a zero each time the high part increases by one.
//
//	high ┌─ 1 1 0 0 1 0 1 1 1 0 … ─┐   low ┌─ 8 bits │ 8 bits │ … ─┐
//
// If the space has 256 values per key in the set, a key takes 8 + 2 bits, plus 0.125 bits for the directory that
// speeds up searches. The wire format of a Part is:
//
//	+---------+---------+---------+----------------------+---------------------+
//	| values  | width   | low     | high words (8B each, | low words (8B each, |
//	| uvarint | uvarint | (1B)    | little-endian)       | little-endian)      |
//	+---------+---------+---------+----------------------+---------------------+
package keyset
