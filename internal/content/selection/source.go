package selection

import (
	"context"
	"iter"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

// Source is the interface through which Signpost's components look up multihashes. A component that is given a
// find.Finder converts it once, with find.SourceOf. R is find.ProviderResult and B is find.Batch, which this package
// cannot import.
//
// A Finder need not implement all of Source: find.SourceOf uses the methods that it has, and supplies the others. No type that other
// modules can name has these methods, because a wrapper that embeds it and overrides Find would be bypassed.
type Source[R, B any] interface {
	Selector[R]
	BatchSelector[B]
	Cacheable
}

// Selector looks up one multihash, and can use a Query to do less work.
type Selector[R any] interface {
	// Select calls yield for the records of mh, in any order. It must yield at least the records that Choose would
	// pick. It may yield more, including duplicates and records that do not match q, because the caller applies Choose
	// afterwards. Select stops if yield returns false. It returns the same errors as find.Finder.Find.
	Select(ctx context.Context, mh multihash.Multihash, q Query, yield func(R) bool) (Omitted, error)
}

// BatchSelector looks up several multihashes in one operation.
type BatchSelector[B any] interface {
	// SelectBatch is like find.Batcher.FindBatch, but applies q to each key as Select does.
	SelectBatch(ctx context.Context, keys []multihash.Multihash, q Query) (B, error)
}

// PeerSelector is implemented by a Finder that can find the addresses of more providers than its Provider method knows.
type PeerSelector interface {
	// SelectPeer returns nil for an unknown peer. source is as in find.ProviderResult.
	SelectPeer(ctx context.Context, id peer.ID, q Query) (info *peer.AddrInfo, source string, err error)
}

// Forwarder is implemented by a Finder that can send lookups to another index.
type Forwarder interface {
	// ForwardingNotice returns sentences that tell visitors which lookups go to which index, or "" if none do.
	ForwardingNotice() string
}

// ForwardingNotice returns the notice of a Finder, or "" if it is no Forwarder.
func ForwardingNotice(finder any) string {
	if f, ok := finder.(Forwarder); ok {
		return f.ForwardingNotice()
	}
	return ""
}

// FallbackBackend is listed in find.PartialError.Missing if the fallback index did not respond.
const FallbackBackend = "fallback"

// Overloaded is listed in find.PartialError.Missing if a frontend has refused to query the indexers.
const Overloaded = "overloaded"

// Incomplete is listed in find.PartialError.Missing if the index has no result, and is known to lack content of an index that it follows.
const Incomplete = "incomplete"

// Cacheable reports whether answers may be reused.
type Cacheable interface {
	CacheState() CacheState
}

// CacheState says for how long the answers of a Source may be reused. The zero value forbids reuse.
type CacheState struct {
	// For is the maximum age of a reused answer.
	For time.Duration
	// Pool, Policy and Denylist are comparable values that identify the current state of the pool, its policy and the denylist.
	// When any of them changes, all earlier answers are invalid.
	Pool, Policy, Denylist any
}

// All implements find.Finder.Find for a Selector. It selects with the zero Query, and does not report truncation.
func All[R any](ctx context.Context, s Selector[R], mh multihash.Multihash) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		more := true
		_, err := s.Select(ctx, mh, Query{}, func(r R) bool {
			more = more && yield(r, nil)
			return more
		})
		if err != nil && more {
			var none R
			yield(none, err)
		}
	}
}

// TimeoutExtender is implemented by a context whose timeout can be extended. The normal timeout is short, because most
// answers are small.
type TimeoutExtender interface {
	// ExtendForLargeAnswer extends the timeout. It is called when the server has responded that it is preparing a large
	// answer.
	ExtendForLargeAnswer()
}
