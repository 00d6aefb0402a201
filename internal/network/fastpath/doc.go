// Package fastpath serves simple HTTP lookups without net/http's server. For a typical lookup, net/http costs more than
// the handler does, because of its general parser, its buffers, and the goroutine that detects client disconnects.
//
// Only lookup listeners use the fast path: the public listener of a frontend, and the find listener of an indexer. They
// opt in by passing a [Handler] to api.ServeDraining. All other listeners are served by net/http alone.
//
// # Design
//
// A [Listener] reads each new connection itself, and calls the server's handler directly for as long as the requests
// are simple lookups. At the first request of any other kind, the Listener passes the connection and the unprocessed
// bytes to net/http, which keeps the connection from then on. A TLS connection goes to net/http right after its
// handshake unless it speaks HTTP/1.1. A request is a simple lookup if:
//
//   - it is an HTTP/1.1 GET of a path below /cid/, /multihash/ or /routing/v1/providers/;
//   - its path consists of ASCII letters, digits and single slashes;
//   - it has one Host header, which consists of ASCII letters, digits and the characters ".:-[]";
//   - it has at most 32 header lines, none of which is Content-Length, Transfer-Encoding, Expect, Upgrade, Trailer, or
//     a Connection header other than "keep-alive";
//   - it is already complete when parsing starts, and fits into 4 KiB.
//
// The fast path never rejects a request. Whatever it does not understand is left to net/http, so only net/http decides
// what is malformed. The tests send the same bytes to both servers and compare the responses.
//
// # Differences from net/http
//
// A handler of simple lookups must allow for these differences in the request:
//
//   - The request, its URL and its header map are reused for the next request on the connection. The handler must not
//     modify the header, or use any of them after it returns.
//   - All requests on a connection share one context, so it is not canceled when the handler returns. It has no values
//     for [http.ServerContextKey] and [http.LocalAddrContextKey].
//   - A client disconnect cancels the context only after the handler has run for a second, and not at all if the client
//     has already sent the start of another request.
//   - "Pragma: no-cache" does not add a Cache-Control header to the request.
//
// The handler must also allow for these differences in the [ResponseWriter]:
//
//   - It supports Flush, SetWriteDeadline and trailers, but not Hijack, SetReadDeadline or EnableFullDuplex.
//   - The first call of WriteHeader is final, so informational (1xx) responses are not supported.
//   - Date and Transfer-Encoding headers set by the handler are ignored. Header names are not validated, and responses
//     without a body keep their Content-Type.
//   - A panic closes the connection, but is not logged. Package api logs panics in its own middleware.
//
// Clients can observe these differences:
//
//   - Response headers are not sorted.
//   - A body of up to 32 KiB that the handler does not flush is sent with a Content-Length. net/http switches to
//     chunked encoding above 2 KiB.
//   - Timeouts may expire up to 5 seconds early or late, because deadlines are not updated for every request.
//
// # Raw system calls
//
// The first ordinary system call after an idle period wakes the runtime's sysmon thread, which then polls every 20 µs
// for blocked calls. A daemon that serves a few lookups at a time goes idle thousands of times per second, and these
// wakeups can consume a quarter of its CPU time. [RawConn] therefore reads and writes non-blocking sockets with raw
// system calls, which bypass the Go scheduler. A Listener applies RawConn to all of its TCP connections, and package
// find applies it to the client side of a multiplexed lookup connection. A trickle of announces has the same problem, so
// [RawListener] and [RawDial] apply it to the connections of announces, of publishers, between the members of a pool,
// and below TLS.
//
// Raw system calls are used only on Linux. They are also disabled under the race detector, which relies on ordinary
// calls to see that a read happens after a write.
package fastpath
