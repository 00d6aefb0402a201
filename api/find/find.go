// Package find implements the IPNI find API, which returns the providers of a multihash and information about each
// provider. It also serves the search page.
//
// An indexer's store, the HTTP [Client] and package fanout all implement [Finder], and [NewHandler] serves any Finder.
// An indexer is therefore a handler on top of its store, and a frontend is a handler on top of a fan-out to several
// clients. The wire format is that of the reference implementation: storetheindex for an indexer, and indexstar for a
// frontend.
//
// Unlike the reference implementation, this package always reports when results may be incomplete. A Finder that could
// not query all backends returns a [*PartialError] after its results. The handler sends that error in the
// X-Signpost-Partial header or trailer, with status 503 if there are no results, and the client converts it back into a
// *PartialError. "Not found" therefore means that every backend that could have results has responded.
//
// If a denylist (see package deny) blocks a lookup, the error is a [*DeniedError] and the HTTP status is 410.
//
// Callers can test for the sentinel errors [ErrNotFound], [ErrUnavailable] and [ErrMalformed].
package find

import (
	"context"
	"errors"
	"iter"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/features/answer"
	"github.com/signpost-index/signpost/internal/network/redact"
)

var (
	// ErrNotFound is returned for a provider that none of the queried nodes knows.
	ErrNotFound = errors.New("not found")
	// ErrUnavailable matches all errors after which a retry may succeed: the node was unreachable, timed out, or
	// failed.
	ErrUnavailable = answer.ErrUnavailable
	// ErrMalformed matches the error for a response that violates the protocol.
	ErrMalformed = errors.New("malformed answer")
)

// PartialError reports that some backends that may have more results did not respond. Any results returned with it are
// valid. It matches ErrUnavailable.
type PartialError struct {
	// Missing is the sorted list of backends that did not respond. A server reports their number instead of their addresses.
	Missing []string
}

// Error returns a message that lists the missing backends.
func (e *PartialError) Error() string {
	return "no answer from " + strings.Join(e.Missing, ", ")
}

// Header returns the value for HeaderPartial: a comma-separated list in printable ASCII. Any client can read it, so backends whose names
// contain an address are only counted, as in "2 indexers".
//
// This is an implementation detail of Signpost.
func (e *PartialError) Header() string {
	names := printable(redact.Indexers(e.Missing))
	if names == "" {
		return "unknown"
	}
	return names
}

// Is reports whether target is ErrUnavailable.
func (e *PartialError) Is(target error) bool { return target == ErrUnavailable }

// Finder looks up multihashes and providers. Implementations must be safe for concurrent use, and each method must
// return promptly when its context is done.
type Finder interface {
	// Find yields the results for mh as they become available. mh is a complete multihash, with code, length and
	// digest.
	//
	//  1. An error ends the sequence, and the result yielded with it must be ignored. A *PartialError means that some
	//     backends did not respond. A *DeniedError means that a denylist blocks the lookup, even if results were
	//     already yielded. Any other error means that the Finder itself failed.
	//  2. An empty sequence means that every node that could have results reported a miss.
	//  3. Every result has a provider with an ID. Neither the Finder nor the caller may modify the provider or a
	//     result's slices, so both may retain them.
	//  4. The order is unspecified. The same provider, context ID and metadata may appear more than once, with the same
	//     or different addresses. [Merge] turns such results into a canonical list.
	//  5. The caller may stop iterating early, and must not iterate more than once.
	//  6. An indexer returns at most 16,384 records of a multihash, shared fairly among its providers. Find does not
	//     report such a truncation; [FindBatch] does.
	Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[ProviderResult, error]
	// Providers returns all known providers. If the error is a *PartialError, the list covers the backends that
	// responded.
	Providers(ctx context.Context) ([]ProviderInfo, error)
	// Provider returns the record of one provider. It returns ErrNotFound for an unknown provider, and a *DeniedError
	// if a denylist blocks the provider. If the error is a *PartialError, the record is either nil or the newest one
	// among the backends that responded.
	Provider(ctx context.Context, id peer.ID) (*ProviderInfo, error)
	// Stats returns the size of the index. If the error is a *PartialError, the size covers the backends that
	// responded.
	Stats(ctx context.Context) (Stats, error)
}

// printable makes s safe for use in a header by replacing all characters outside printable ASCII with '?'.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, s)
}
