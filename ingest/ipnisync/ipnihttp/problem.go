package ipnihttp

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"syscall"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Problem is a machine-readable code for a problem with an address. [AddressVerdict.Text] is the corresponding
// human-readable description.
type Problem string

// The problems that a probe can report, in the order in which it checks for them.
const (
	ProblemAddress        Problem = "address"           // the address cannot be dialed
	ProblemUnknownHost    Problem = "unknown-host"      // the host name does not resolve
	ProblemPrivate        Problem = "private-address"   // the address is not on the public Internet
	ProblemRefused        Problem = "refused"           // the connection was refused
	ProblemTimeout        Problem = "timeout"           // the connection or the response timed out
	ProblemUnreachable    Problem = "unreachable"       // there is no route to the host
	ProblemTLS            Problem = "tls"               // invalid certificate or failed handshake
	ProblemNotHTTP        Problem = "not-http"          // the server does not speak HTTP
	ProblemNoStreamHTTP   Problem = "no-stream-http"    // the libp2p peer does not support this protocol
	ProblemRedirects      Problem = "redirects"         // too many redirects, or a redirect away from a libp2p peer
	ProblemNotFound       Problem = "not-found"         // the head request got 404 or 403 at every URL tried
	ProblemStatus         Problem = "status"            // any other unexpected HTTP status
	ProblemStalled        Problem = "stalled"           // the response arrived too slowly
	ProblemTooLarge       Problem = "too-large"         // the response exceeds its size limit
	ProblemEmpty          Problem = "empty"             // the chain has no head
	ProblemHead           Problem = "bad-head"          // the response is not a signed head
	ProblemOtherKey       Problem = "other-key"         // the server has a different peer ID than announced
	ProblemHeadSignature  Problem = "head-signature"    // the head's signature is invalid
	ProblemAdMissing      Problem = "ad-missing"        // 404 for the newest advertisement
	ProblemAdHash         Problem = "ad-hash"           // the advertisement does not match its CID
	ProblemAd             Problem = "bad-ad"            // the advertisement is malformed or invalid
	ProblemAdSignature    Problem = "ad-signature"      // the advertisement's signature is invalid
	ProblemNotProvider    Problem = "not-provider"      // the signer or publisher is not the provider
	ProblemEntriesMissing Problem = "entries-missing"   // 404 for the first block of entries
	ProblemEntries        Problem = "bad-entries"       // the first block of entries is malformed
	ProblemOther          Problem = "connection-failed" // any other connection failure
)

// signerError is wrapped together with ErrBadHead when the head is signed by a peer other than the publisher.
type signerError struct{ signer peer.ID }

func (e *signerError) Error() string { return "signed by " + e.signer.String() }

func statusOf(err error) int {
	if status, ok := errors.AsType[*StatusError](err); ok {
		return status.Code
	}
	return 0
}

// recordFetchError classifies a fetch error and records it as the problem. resourceName appears in the message.
func (p *probe) recordFetchError(resourceName string, e *endpoint, err error) {
	dial, at := dialProblem(err), e.address()
	switch {
	case statusOf(err) != 0:
		p.fail(ProblemStatus, "the request for %s returned %d %s", resourceName, statusOf(err), http.StatusText(statusOf(err)))
	case errors.Is(err, errNoStreamHTTP):
		p.fail(ProblemNoStreamHTTP, "the peer is reachable, but: %v; make the publisher serve HTTP", err)
	case errors.Is(err, ErrPrivateAddress):
		p.fail(ProblemPrivate, "the address is not on the public Internet, or it resolves or redirects to a private address: "+
			"announce a public one, or start the indexer with --allow-private if the publisher is on the same machine or private network")
	case dial.Problem == ProblemOtherKey:
		p.fail(ProblemOtherKey,
			"peer %s responds there, but %s was announced: the address belongs to another peer, or the peer ID is wrong", dial.Peer, p.id)
	case isNoSuchHost(err), dial.Problem == ProblemUnknownHost && !startsWithIP(at):
		p.fail(ProblemUnknownHost, "the name in %s does not resolve; is it spelled correctly, and in the public DNS?", at)
	case errors.Is(err, http.ErrSchemeMismatch):
		p.fail(ProblemTLS, "the address says https, but that port serves plain HTTP")
	case isTLS(err):
		p.fail(ProblemTLS, "no TLS connection: %v; does the server send its complete certificate chain? Indexers trust a private "+
			"certificate authority only with --tls-ca", err)
	case errors.Is(err, syscall.ECONNREFUSED):
		p.fail(ProblemRefused, "%s refuses connections: is the publisher running, and does it listen on that address?", at)
	case errors.Is(err, ErrStalled):
		p.fail(ProblemStalled, "%s arrived too slowly: %v", resourceName, err)
	case errors.Is(err, ErrTooLarge):
		p.fail(ProblemTooLarge, "%s is too large: %v", resourceName, err)
	case errors.Is(err, ErrTimeout):
		p.fail(ProblemTimeout,
			"the connection was established, but the request for %s got no response: %v; indexers retry with longer timeouts, up to %v",
			resourceName, err, e.peer.headTimeout.limit)
	case errors.Is(err, errRedirects):
		p.fail(ProblemRedirects, "%v", err)
	case errors.Is(err, context.DeadlineExceeded) && e.rtt.Load() > 0:
		p.fail(ProblemTimeout, "%s did not arrive within the probe's limit of %v", resourceName, probeTimeout)
	case isTimeout(err), errors.Is(err, context.DeadlineExceeded):
		p.fail(ProblemTimeout, "%s does not answer: is its port open in the firewall and forwarded to the publisher?", at)
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		p.fail(ProblemUnreachable, "%s is unreachable: %v", at, err)
	case strings.Contains(err.Error(), "malformed HTTP"), strings.Contains(err.Error(), spokeFirst):
		p.fail(ProblemNotHTTP,
			"that port does not serve HTTP: %v; if it serves libp2p, announce the address without /http; if it serves HTTPS, "+
				"announce the address with /https",
			err)
	case errors.Is(err, errImplausible):
		p.fail(ProblemHead, "the response to the request for %s has unexpected content: %v", resourceName, err)
	default:
		p.fail(ProblemOther, "%s could not be fetched: %v", resourceName, err)
	}
}

// spokeFirst is a substring of the error that net/http returns when a server sends data before it has received a
// request, as libp2p servers do. There is no other way to detect that case.
const spokeFirst = "readLoopPeekFailLocked"
