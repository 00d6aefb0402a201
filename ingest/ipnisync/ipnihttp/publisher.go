package ipnihttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/schema"
)

// maxAddresses is the maximum number of addresses that are tried for one publisher. An announce can contain thousands,
// and each may take a full timeout to fail.
const maxAddresses = 16

// Publisher fetches the chain of one publisher. It is safe for concurrent use.
//
// It tries the publisher's addresses in order until one serves a block or the head. From then on it uses only that
// address, even if the address responds with an error. It tries the other addresses again only if that address becomes
// unreachable.
type Publisher struct {
	client      *Client
	id          peer.ID
	peer        *peerState
	endpoints   []*endpoint
	lastWorking atomic.Pointer[endpoint] // the endpoint that most recently served the chain; initially nil
}

// Publisher returns a Publisher for info.ID. It uses the first 16 HTTP addresses in info.Addrs or, if there are none,
// the first 16 libp2p addresses. It returns [ErrNoAddress] if no address is usable. It does not connect.
func (c *Client) Publisher(info peer.AddrInfo) (*Publisher, error) {
	if err := info.ID.Validate(); err != nil {
		return nil, fmt.Errorf("publisher: %w", err)
	}
	p := &Publisher{client: c, id: info.ID, peer: c.peers.Of(info.ID)}
	for _, addr := range info.Addrs {
		e := c.httpEndpoint(info.ID, addr)
		if e == nil || slices.ContainsFunc(p.endpoints, func(has *endpoint) bool { return *has.root == *e.root }) {
			continue
		}
		p.endpoints = append(p.endpoints, e)
		if len(p.endpoints) == maxAddresses {
			break
		}
	}
	if len(p.endpoints) > 0 {
		return p, nil
	}
	e, err := c.streamEndpoint(info)
	if err != nil {
		return nil, fmt.Errorf("publisher %s at %v: %w", info.ID, info.Addrs, err)
	}
	p.endpoints = []*endpoint{e}
	return p, nil
}

// ID returns the publisher's peer ID.
func (p *Publisher) ID() peer.ID { return p.id }

// Addr returns the address that worked most recently, or the first address if none has worked yet. The result has no
// /p2p component.
func (p *Publisher) Addr() multiaddr.Multiaddr { return p.current().address() }

// current returns the endpoint that worked most recently, or the first endpoint if none has worked yet.
func (p *Publisher) current() *endpoint {
	return cmp.Or(p.lastWorking.Load(), p.endpoints[0])
}

// Stats returns a snapshot of the publisher's statistics. They cover all Publisher values of the Client with the same
// peer ID. Stats is cheap to call.
func (p *Publisher) Stats() Stats {
	e := p.current()
	return Stats{
		RTT: time.Duration(e.rtt.Load()), AnswerTimeout: p.peer.blockTimeout.current().answer,
		Requests: p.peer.requests.Load(), Retries: p.peer.retries.Load(),
		Timeouts: p.peer.timeouts.Load(), Stalls: p.peer.stalls.Load(),
		Bytes: p.peer.bytes.Load(), InFlight: int(p.peer.inFlight.Load()),
	}
}

// Head fetches the signed head and verifies that it is signed by p.ID(). It returns [ErrNoHead] if the chain is empty
// and [ErrBadHead] if the head is invalid. The package documentation lists the other errors.
func (p *Publisher) Head(ctx context.Context) (*schema.SignedHead, error) {
	head, _, err := p.head(ctx)
	return head, err
}

// head is like Head, but also returns the response.
func (p *Publisher) head(ctx context.Context) (*schema.SignedHead, *response, error) {
	var head *schema.SignedHead // already set if address discovery has verified the response
	a, err := p.get(ctx, request{
		resource:   "head",
		forHead:    true,
		limitBytes: schema.MaxHeadBytes,
		check: func(body []byte) (err error) {
			head, err = p.verifyHead(body)
			return err
		},
	})
	if hasStatus(err, http.StatusNoContent) {
		return nil, nil, ErrNoHead
	}
	if err != nil {
		return nil, nil, err
	}
	if head == nil {
		head, err = p.verifyHead(a.body)
	}
	return head, a, err
}

func (p *Publisher) verifyHead(body []byte) (*schema.SignedHead, error) {
	head, err := schema.DecodeSignedHead(body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadHead, err)
	}
	signer, err := head.Verify()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadHead, err)
	}
	if signer != p.id {
		return nil, fmt.Errorf("%w: %w", ErrBadHead, &signerError{signer})
	}
	return head, nil
}

// Block fetches block c, which must not exceed schema.MaxBlockBytes. It does not verify the block against its CID; the
// decoders in package schema do that. The hint may be empty. If the publisher does not have the block, the error
// matches [ErrNotFound].
func (p *Publisher) Block(ctx context.Context, c cid.Cid, hint Hint) ([]byte, error) {
	b, err := p.Fetch(ctx, c, hint, nil)
	return b.Bytes, err
}

// Block is a fetched block and the memory reserved for it.
//
// This is an implementation detail of Signpost.
type Block struct {
	Bytes  []byte
	memory *reservation
}

// Release returns the block's memory to the budget. Bytes must not be used afterwards. Release may be called more than
// once, and on the zero Block.
func (b Block) Release() { b.memory.release() }

// Recycle is like Release, but also allows a later fetch to reuse the buffer. It must be called at most once, and only
// when no references to Bytes remain.
func (b Block) Recycle() {
	b.Release()
	if b.memory != nil { // a block without a reservation may not own its buffer
		recycle(b.Bytes)
	}
}

// Fetch is like [Publisher.Block], but charges the block's memory to budget, which may be nil. Memory is reserved
// incrementally as the body arrives and stays reserved until the Block is released. On error, nothing stays reserved.
//
// If the budget is exhausted, Fetch waits until memory is available or ctx is done. That wait does not count toward the
// publisher's timeouts.
//
// This is an implementation detail of Signpost. Use [Publisher.Block].
func (p *Publisher) Fetch(ctx context.Context, c cid.Cid, hint Hint, budget *Budget) (Block, error) {
	if !c.Defined() {
		return Block{}, errors.New("fetch block: undefined CID")
	}
	if block, ok := schema.Inlined(c); ok {
		return Block{Bytes: block}, nil
	}
	a, err := p.get(ctx, request{
		resource:   c.String(),
		hint:       hint,
		forEntries: hint == HintEntryChunk,
		limitBytes: schema.MaxBlockBytes,
		budget:     budget,
		check:      func(body []byte) error { return schema.CheckBlock(c, body) },
	})
	if err != nil {
		return Block{}, err
	}
	return Block{Bytes: a.body, memory: a.memory}, nil
}

// tryEndpoints makes one pass over the publisher's endpoints. It starts with the endpoint that worked last. If there is
// none or it is unreachable, the other endpoints are tried in order. The first one that serves the request is
// remembered for later requests.
func (p *Publisher) tryEndpoints(ctx context.Context, r request) (*response, error) {
	var goodErr error
	var errs []error
	good := p.lastWorking.Load()
	if good != nil {
		a, err := good.ask(ctx, r)
		if err == nil || gotResponse(err) || ctx.Err() != nil {
			return a, err
		}
		goodErr = err
	}
	for _, e := range p.endpoints {
		if e == good {
			continue
		}
		a, err := e.ask(ctx, r)
		if servesChain(err) {
			p.lastWorking.Store(e)
			return a, err
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	if goodErr != nil {
		// The address that is known to have the chain is temporarily unreachable. Report its error, rather than an
		// error such as "not found" from an address that has never worked.
		return nil, goodErr
	}
	return nil, mostInformativeError(errs)
}

// mostInformativeError selects the most informative error when no address has ever worked. It prefers an HTTP error
// response to a connection failure. It prefers any other response to "not found", because the caller may treat "not
// found" as permanent.
func mostInformativeError(errs []error) error {
	var notFound error
	for _, err := range errs {
		switch {
		case !gotResponse(err):
		case !errors.Is(err, ErrNotFound):
			return err
		case notFound == nil:
			notFound = err
		}
	}
	if notFound != nil {
		return notFound
	}
	return errors.Join(errs...)
}

// servesChain reports whether the result of a request shows that the address serves the chain. That is the case if the
// request succeeded, or if it returned 204, which indicates an empty chain.
func servesChain(err error) bool {
	return err == nil || hasStatus(err, http.StatusNoContent)
}

// gotResponse reports whether err describes a response from the server, as opposed to a transport failure.
func gotResponse(err error) bool {
	return statusOf(err) != 0 || errors.Is(err, ErrTooLarge) || errors.Is(err, errImplausible)
}

func hasStatus(err error, codes ...int) bool {
	return slices.Contains(codes, statusOf(err))
}

// errImplausible indicates a 200 response whose body is not the requested resource.
var errImplausible = errors.New("unexpected response body")
