// Package selection decides which records of a multihash are in an answer, and in what order.
//
// A popular multihash can have far more records than an answer holds. [Choose] orders them so that every prefix is as
// useful as possible:
//
//  1. Every provider has one record before any provider has a second one, two before any has a third, and so on.
//  2. Providers that a client can most likely use come first (see [Item.Rank]). A seed orders providers of equal rank.
//  3. The first records of a provider cover all of its protocols, the most useful first. Its remaining records follow,
//     newest first.
//  4. As an exception, the local records that cover the protocols of their providers precede all records of a fallback index.
//
// The order is the same on every node. A frontend can therefore send its [Query] to each indexer, receive only a prefix
// from each, and choose again from their union.
//
// The package also defines [Source], the interface through which components pass a Query to each other, and
// [Evidence.Outcome], which decides what the lookup of a key reports.
package selection

import (
	"bytes"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// MaxLimit is the default and the maximum number of records in an answer.
const MaxLimit = 16384

// Query describes the records that a lookup wants. The zero value selects the first MaxLimit records.
type Query struct {
	// Limit is the maximum number of records. Zero means MaxLimit.
	Limit int
	// MaxProviders, if not zero, restricts the answer to the records of that many providers.
	MaxProviders int
	// Provider, if not empty, selects the records of one provider.
	Provider peer.ID
	// Except lists providers whose records are not wanted.
	Except []peer.ID
	// Contexts, if not empty, selects the records that have one of these context IDs.
	Contexts [][]byte
	// Filter selects records by their protocols and addresses.
	Filter Filter
	// Distinct removes duplicates. If several records of a provider have the same metadata and rank, only the newest is
	// selected.
	Distinct bool
	// Seed determines the order of providers of equal rank. Zero keeps the order of the input.
	Seed uint64
	// Unranked orders the providers by their first appearance in the input, regardless of rank and Seed.
	Unranked bool
	// AllOrNothing tells a Source that the caller has no use for an incomplete answer. If the multihash has more than
	// Limit records, the Source may report Truncated without yielding any.
	AllOrNothing bool
	// Fresh tells a Source not to answer from its cache.
	Fresh bool
	// LocalOnly restricts the answer to the content of the index itself, without the results of its fallback.
	LocalOnly bool
	// Stream is set if the client can receive results before the lookup has ended.
	Stream Flusher
}

// Flusher is a response that can be streamed.
type Flusher interface {
	// Flush sends the results that have been yielded so far. A Source calls it from the goroutine of Select, before it waits for
	// further ones.
	Flush()
}

// Narrows reports whether q has a filter, or a limit below the default.
func (q *Query) Narrows() bool {
	return q.Max() < MaxLimit || q.MaxProviders > 0 || q.Provider != "" || q.Distinct ||
		len(q.Except)+len(q.Contexts)+len(q.Filter.Addrs)+len(q.Filter.Protocols) > 0
}

// Max returns the effective limit of q.
func (q *Query) Max() int {
	if q.Limit <= 0 {
		return MaxLimit
	}
	return min(q.Limit, MaxLimit)
}

// WantsProvider reports whether q.Provider and q.Except admit a provider.
func (q *Query) WantsProvider(id peer.ID) bool {
	return (q.Provider == "" || q.Provider == id) && !slices.Contains(q.Except, id)
}

// WantsContext reports whether q.Contexts admits a context ID.
func (q *Query) WantsContext(id []byte) bool {
	return len(q.Contexts) == 0 || slices.ContainsFunc(q.Contexts, func(c []byte) bool { return bytes.Equal(c, id) })
}

// Wants reports whether a record passes all filters of q.
func (q *Query) Wants(it Item) bool {
	return q.WantsProvider(it.Provider.ID) && q.WantsContext(it.ContextID) &&
		q.Filter.WantsAddrs(it.Provider.Addrs) && q.Filter.WantsMetadata(it.Metadata)
}

// Omitted describes which records were left out of an answer. The values increase in severity, so the max function
// combines two of them.
type Omitted uint8

const (
	// Nothing means that the answer has all records of the multihash.
	Nothing Omitted = iota
	// Unwanted means that records may have been omitted, but only records that a filter or Query.Distinct excludes.
	Unwanted
	// Truncated means that records were omitted because of a limit.
	Truncated
)
