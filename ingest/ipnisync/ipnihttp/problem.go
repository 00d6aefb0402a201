package ipnihttp

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"syscall"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Problem is a kind of problem with an address, for programs. The text beside it is
// for people.
type Problem string

// The problems that a probe may find, in the order of its checks.
const (
	ProblemAddress        Problem = "address"           // not one that can be dialled
	ProblemUnknownHost    Problem = "unknown-host"      // the name does not resolve
	ProblemPrivate        Problem = "private-address"   // not on the public Internet
	ProblemRefused        Problem = "refused"           // nobody listens on the port
	ProblemTimeout        Problem = "timeout"           // no connection, or no answer in time
	ProblemUnreachable    Problem = "unreachable"       // no connection for another reason
	ProblemTLS            Problem = "tls"               // certificate or handshake
	ProblemNotHTTP        Problem = "not-http"          // something else is spoken there
	ProblemNoStreamHTTP   Problem = "no-stream-http"    // libp2p without this protocol
	ProblemRedirects      Problem = "redirects"         // too many, or away from a stream
	ProblemNotFound       Problem = "not-found"         // 404 or 403 at both forms of the path
	ProblemStatus         Problem = "status"            // any other status
	ProblemStalled        Problem = "stalled"           // the answer came too slowly
	ProblemTooLarge       Problem = "too-large"         // the answer is longer than allowed
	ProblemEmpty          Problem = "empty"             // the chain has no head
	ProblemHead           Problem = "bad-head"          // not a signed head
	ProblemOtherKey       Problem = "other-key"         // head or peer of another identity
	ProblemHeadSignature  Problem = "head-signature"    // of the head
	ProblemAdMissing      Problem = "ad-missing"        // 404 for the newest advertisement
	ProblemAdHash         Problem = "ad-hash"           // its bytes are others
	ProblemAd             Problem = "bad-ad"            // it cannot be read or is not valid
	ProblemAdSignature    Problem = "ad-signature"      // of the advertisement
	ProblemNotProvider    Problem = "not-provider"      // signer, publisher and provider differ
	ProblemEntriesMissing Problem = "entries-missing"   // 404 for the first block of entries
	ProblemEntries        Problem = "bad-entries"       // it cannot be read
	ProblemOther          Problem = "connection-failed" // the connection broke
)

// signerError is part of an ErrBadHead: the key is another's.
type signerError struct{ signer peer.ID }

func (e *signerError) Error() string { return "signed by " + e.signer.String() }

func statusOf(err error) int {
	if status, ok := errors.AsType[*StatusError](err); ok {
		return status.Code
	}
	return 0
}

// failed says why what could not be fetched.
func (p *probe) failed(what string, e *endpoint, err error) {
	dial, at := dialProblem(err), e.address()
	switch {
	case statusOf(err) != 0:
		p.fail(ProblemStatus, "asked for %s the server answers %d %s", what, statusOf(err), http.StatusText(statusOf(err)))
	case errors.Is(err, errNoStreamHTTP):
		p.fail(ProblemNoStreamHTTP, "the peer is there, but: %v; let the publisher serve HTTP", err)
	case errors.Is(err, ErrPrivateAddress):
		p.fail(ProblemPrivate, "the address, or where its name or a redirect leads, is not on the public Internet: announce a public one, or start the indexer with --allow-private if it is on the same machine or private network")
	case dial.Problem == ProblemOtherKey:
		p.fail(ProblemOtherKey, "peer %s answers there, but %s was announced: the address is another's, or the peer ID is wrong", dial.Peer, p.id)
	case isNoSuchHost(err), dial.Problem == ProblemUnknownHost && !startsWithIP(at):
		p.fail(ProblemUnknownHost, "the name in %s does not resolve; is it spelt right, and in the public DNS?", at)
	case errors.Is(err, http.ErrSchemeMismatch):
		p.fail(ProblemTLS, "the address says https, but plain HTTP is spoken on that port")
	case isTLS(err):
		p.fail(ProblemTLS, "no TLS connection: %v; does the server send its whole chain of certificates? Indexers take a private authority with --tls-ca", err)
	case errors.Is(err, syscall.ECONNREFUSED):
		p.fail(ProblemRefused, "%s refuses connections: is the publisher running, and does it listen on that address?", at)
	case errors.Is(err, ErrStalled):
		p.fail(ProblemStalled, "%s came too slowly: %v", what, err)
	case errors.Is(err, ErrTooLarge):
		p.fail(ProblemTooLarge, "%s is too large: %v", what, err)
	case errors.Is(err, ErrTimeout):
		p.fail(ProblemTimeout, "the connection stands, but no answer came for %s: %v;"+
			" indexers retry with longer timeouts, up to %v", what, err, e.peer.headTimeout.limit)
	case errors.Is(err, errRedirects):
		p.fail(ProblemRedirects, "%v", err)
	case errors.Is(err, context.DeadlineExceeded) && e.rtt.Load() > 0:
		p.fail(ProblemTimeout, "%s did not come before the end of the probe's %v", what, probeTimeout)
	case isTimeout(err), errors.Is(err, context.DeadlineExceeded):
		p.fail(ProblemTimeout, "%s does not answer: is its port open in the firewall and forwarded to the publisher?", at)
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		p.fail(ProblemUnreachable, "there is no way to %s: %v", at, err)
	case strings.Contains(err.Error(), "malformed HTTP"), strings.Contains(err.Error(), spokeFirst):
		p.fail(ProblemNotHTTP, "what is spoken on that port is not HTTP: %v; if it is libp2p, announce the address without /http, if it is HTTPS, with /https", err)
	case errors.Is(err, errImplausible):
		p.fail(ProblemHead, "what is served as %s is something else: %v", what, err)
	default:
		p.fail(ProblemOther, "%s could not be fetched: %v", what, err)
	}
}

// spokeFirst is in the error that net/http has for a server that sends before it is asked, as libp2p
// does; there is no better way to tell.
const spokeFirst = "readLoopPeekFailLocked"
