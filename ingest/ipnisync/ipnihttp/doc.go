// Package ipnihttp implements the client and server sides of ipni-sync over HTTP, the protocol by which an indexer
// fetches an advertisement chain from its publisher:
//
//	GET {base}/ipni/v1/ad/head    the signed head, dag-json
//	GET {base}/ipni/v1/ad/{cid}   a block: advertisement, entry chunk or HAMT node
//
// The protocol is specified in https://github.com/ipni/specs/blob/main/IPNI_HTTP_PROVIDER.md. Where the specification
// is silent, this package follows go-libipni. doc/reference/wire.md lists the differences.
//
// # Fetching
//
// A [Client] owns the connections. [Client.Publisher] returns a [Publisher], which tries a publisher's addresses in
// order and remembers the one that works:
//
//	Client.Publisher(AddrInfo) ──▶ Publisher ──Head, Block──▶ address 1 ✗
//	                                                     └──▶ address 2 ✓ remembered
//
// If a publisher has no HTTP address and the Client is configured with [Streams], requests use libp2p streams. Package
// streams provides that transport; programs that do not import it depend on only a small part of libp2p.
//
// The client guarantees that:
//
//  1. Every response is limited in size and duration.
//  2. A returned head is signed by the publisher's own key.
//  3. No connection is made to a non-public address, whether it comes from a multiaddr, a DNS response or a redirect,
//     unless [ClientConfig.AllowPrivate] or [ClientConfig.Local] is set. Package streams has an equivalent setting for libp2p.
//
// It does not guarantee that a block matches its CID. Package schema verifies that when it decodes the block.
//
// Response headers must arrive within 20 s, and the body must deliver 16 KiB every 10 s. When a publisher exceeds
// either limit, later requests to it wait longer, up to [ClientConfig.MaxTimeout]. Transient errors are retried at most
// twice. If that does not yield a response to a request for the head, later requests for the head are not retried until
// the publisher responds again. The caller controls memory use by passing [Publisher.Fetch] a [Budget] that all
// publishers share.
//
// After a request for entries has failed slowly, only two unusually slow requests for entries run at a time. Further ones
// fail early with [ErrTimeout], so that entries that hang do not block those that the publisher can serve.
//
// [Client.Probe] diagnoses problems with a publisher's addresses and chain.
//
// # Serving
//
// [NewHandler] serves any [Source]; [Memory] is the simplest one. Package streams serves the handler over libp2p.
//
// # Errors
//
// The sentinel errors are [ErrNotFound], [ErrNoHead], [ErrBadHead], [ErrTooLarge], [ErrTimeout], [ErrStalled],
// [ErrPrivateAddress] and [ErrNoAddress]. An unsuccessful HTTP response results in a [StatusError]. Any other error is
// a network error and may be temporary.
package ipnihttp

import (
	"errors"
	"fmt"
	"net/http"
	"time"
)

// Path is the path, relative to a publisher's base URL, under which it serves its chain. It is also the protocol ID.
const Path = "/ipni/v1/ad"

// HintHeader is the request header that tells the publisher what kind of block is requested.
const HintHeader = "Ipni-Cid-Schema-Type"

// Hint is a value of [HintHeader]. Publishers may ignore it.
type Hint string

// The hints that the protocol defines. HintEntryChunk is also used for HAMT nodes.
const (
	HintAdvertisement Hint = "Advertisement"
	HintEntryChunk    Hint = "EntryChunk"
)

var (
	// ErrNotFound means that the publisher responded but does not have the block.
	ErrNotFound = errors.New("not found")
	// ErrNoHead means that the publisher responded but its chain is empty.
	ErrNoHead = errors.New("publisher has no head")
	// ErrBadHead means that the signed head is malformed, has an invalid signature, or is not signed by the publisher's
	// key.
	ErrBadHead = errors.New("bad signed head")
	// ErrTooLarge means that the decompressed response exceeds its size limit.
	ErrTooLarge = errors.New("answer too large")
	// ErrTimeout means that the response headers did not arrive in time.
	ErrTimeout = errors.New("no answer in time")
	// ErrStalled means that the response body arrived too slowly.
	ErrStalled = errors.New("answer stalled")
	// ErrPrivateAddress means that a connection was blocked because its IP address is not on the public Internet.
	ErrPrivateAddress = errors.New("address is not on the public internet")
	// ErrNoAddress means that none of a publisher's addresses is usable.
	ErrNoAddress = errors.New("no usable publisher address: want an HTTP address such as /ip4/192.0.2.1/tcp/3104/http or " +
		"/dns/example.com/tcp/443/https, or a libp2p address such as /ip4/192.0.2.1/tcp/4001; relays and /unix are not supported")
)

// StatusError reports an unsuccessful HTTP response. If Code is 404, it matches [ErrNotFound].
type StatusError struct {
	URL  string // the requested URL, before redirects
	Code int
	// RetryAfter is the delay from the Retry-After header, or zero if there was none.
	RetryAfter time.Duration
}

func (e *StatusError) Error() string {
	text := fmt.Sprintf("fetch %s: status %d %s", e.URL, e.Code, http.StatusText(e.Code))
	if e.RetryAfter > 0 {
		text += fmt.Sprintf(", retry after %v", e.RetryAfter.Round(time.Second))
	}
	return text
}

// Is reports whether target is ErrNotFound and the status code is 404.
func (e *StatusError) Is(target error) bool {
	return target == ErrNotFound && e.Code == http.StatusNotFound
}
