package ipnihttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// probeTimeout limits an entire probe. All addresses are probed concurrently.
const probeTimeout = 30 * time.Second

// Verdict is the result of [Client.Probe]. It is intended to help a provider fix its publisher.
type Verdict struct {
	// Publisher is the peer ID of the probed publisher.
	Publisher string `json:"publisher"`
	// OK reports whether an indexer can fetch the chain from at least one address.
	OK bool `json:"ok"`
	// Summary is a one-sentence, human-readable description of the result.
	Summary string `json:"summary"`
	// Head is the CID of the newest advertisement. If the addresses disagree, it comes from the first one that works.
	Head string `json:"head,omitempty"`
	// Addresses holds the results for the first 16 addresses, in the order given.
	Addresses []AddressVerdict `json:"addresses"`
}

// AddressVerdict is the result of probing one address.
type AddressVerdict struct {
	// Address is the probed multiaddr.
	Address string `json:"address"`
	// URL is the URL from which the head was requested. It is empty for libp2p streams.
	URL string `json:"url,omitempty"`
	// OK reports whether the head, the newest advertisement and the first block of its entries were all fetched and
	// found valid.
	OK bool `json:"ok"`
	// Problem classifies the failure. It is empty if OK is true.
	Problem Problem `json:"problem,omitempty"`
	// Text describes the problem and its remedy, or the successful result, in human-readable form.
	Text string `json:"text"`
	// Head is the CID of the newest advertisement. It is set only if the signed head is valid.
	Head string `json:"head,omitempty"`
	// RTTMillis is the round-trip time of the head request in milliseconds, excluding connection setup.
	RTTMillis float64 `json:"rtt_ms,omitempty"`
	// HTTP is the protocol version of the response, such as HTTP/2.0.
	HTTP string `json:"http,omitempty"`
}

// Probe checks each address of a publisher and reports any problems. Like an indexer, it fetches the signed head, the
// newest advertisement and the first block of its entries. It takes at most 30 s and does not retry.
func (c *Client) Probe(ctx context.Context, info peer.AddrInfo) Verdict {
	v := Verdict{Publisher: info.ID.String(), Addresses: []AddressVerdict{}}
	if err := info.ID.Validate(); err != nil {
		v.Summary = "the publisher has no peer ID"
		return v
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	addrs := info.Addrs[:min(len(info.Addrs), maxAddresses)]
	v.Addresses = make([]AddressVerdict, len(addrs))
	var all sync.WaitGroup
	for i, a := range addrs {
		all.Go(func() {
			p := probe{id: info.ID, v: &v.Addresses[i]}
			p.v.Address = a.String()
			p.run(ctx, c, a)
		})
	}
	all.Wait()
	v.summarise(len(info.Addrs) - len(addrs))
	return v
}

// summarise sets OK, Head and Summary from the per-address results. numIgnored is the number of addresses that were not
// probed because they exceed maxAddresses.
func (v *Verdict) summarise(numIgnored int) {
	var usable, good int
	var bad *AddressVerdict
	for i := range v.Addresses {
		a := &v.Addresses[i]
		usable++
		if !a.OK {
			if bad == nil {
				bad = a
			}
			continue
		}
		good++
		v.Head = cmp.Or(v.Head, a.Head)
		if a.Head != v.Head && bad == nil {
			bad = &AddressVerdict{Address: a.Address, Text: "this address serves a different head, " + a.Head}
		}
	}
	v.OK = good > 0
	switch {
	case usable == 0:
		v.Summary = "no address: announce where the chain is served, such as /dns/example.com/tcp/443/https"
	case bad == nil:
		v.Summary = "all is well: head " + v.Head
	default:
		v.Summary = fmt.Sprintf("%d of %d addresses serve the chain; %s: %s", good, usable, bad.Address, bad.Text)
	}
	if numIgnored > 0 {
		v.Summary += fmt.Sprintf("; indexers try at most %d addresses, so %d were ignored", maxAddresses, numIgnored)
	}
}

// probe holds the state for probing one address.
type probe struct {
	id peer.ID
	v  *AddressVerdict
}

// fail records a problem and its description in the result.
func (p *probe) fail(problem Problem, format string, args ...any) {
	p.v.Problem, p.v.Text = problem, clip(fmt.Sprintf(format, args...))
}

// clip truncates a message, which may include arbitrarily long text from the publisher.
func clip(text string) string {
	const most = 1000 // bytes
	if len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + "…"
	}
	return text
}

func (p *probe) run(ctx context.Context, c *Client, a multiaddr.Multiaddr) {
	e := p.endpoint(c, a)
	if e == nil {
		return
	}
	e.probing = true
	pub := &Publisher{client: c, id: p.id, peer: c.peers.Of(p.id), endpoints: []*endpoint{e}}
	head, answer, err := pub.head(ctx)
	if err != nil {
		p.head(e, err)
		return
	}
	p.v.Head, p.v.HTTP = head.Head.String(), answer.proto
	p.v.RTTMillis = float64(answer.rtt.Microseconds()) / 1000
	ad := p.advertisement(ctx, pub, head.Head)
	if ad == nil || !p.entries(ctx, pub, ad) {
		return
	}
	p.v.OK = true
	p.v.Text = fmt.Sprintf("all is well: head %s, %.1f ms, %s", p.v.Head, p.v.RTTMillis, p.v.HTTP)
}

// endpoint returns the endpoint that an indexer would use for the address. If the address is unusable, it records the
// reason and returns nil.
func (p *probe) endpoint(c *Client, a multiaddr.Multiaddr) *endpoint {
	if e := c.httpEndpoint(p.id, a); e != nil {
		p.v.URL = e.root.JoinPath(Path, "head").String()
		return e
	}
	if _, named := peer.SplitAddr(a); named != "" && named != p.id {
		p.fail(ProblemAddress, "the address belongs to peer %s, not to %s", named, p.id)
		return nil
	}
	e, err := c.streamEndpoint(peer.AddrInfo{ID: p.id, Addrs: []multiaddr.Multiaddr{a}})
	if err != nil {
		p.fail(ProblemAddress, "%v", err)
		return nil
	}
	return e
}

func hasCircuit(a multiaddr.Multiaddr) bool {
	_, err := a.ValueForProtocol(multiaddr.P_CIRCUIT)
	return err == nil
}

// head records why fetching the signed head failed.
func (p *probe) head(e *endpoint, err error) {
	var signer *signerError
	switch {
	case errors.Is(err, ErrNoHead):
		p.fail(ProblemEmpty, "the publisher responds, but its chain is empty: publish something first")
	case errors.As(err, &signer):
		p.fail(ProblemOtherKey,
			"the head is signed by %s, but %s was announced: the address belongs to another publisher, or the peer ID is wrong",
			signer.signer, p.id)
	case errors.Is(err, schema.ErrBadSignature):
		p.fail(ProblemHeadSignature, "the signature of the head is invalid: %v", err)
	case errors.Is(err, ErrBadHead):
		p.fail(ProblemHead, "the response to the head request is not a signed head: %v", err)
	case hasStatus(err, 404, 403):
		p.fail(ProblemNotFound,
			"status %d: nothing is served at %s, with or without %s; is the path in the address correct?",
			statusOf(err), cmp.Or(p.v.URL, p.v.Address), Path)
	default:
		p.recordFetchError("the head", e, err)
	}
}

// block fetches a block that the chain links to. On failure it records the problem and returns false.
func (p *probe) block(ctx context.Context, pub *Publisher, what string, c cid.Cid, hint Hint, missing Problem) (block []byte, ok bool) {
	block, err := pub.Block(ctx, c, hint)
	switch {
	case errors.Is(err, ErrNotFound):
		p.fail(missing, "the chain links to %s %s, but it is not served (404)", what, c)
	case errors.Is(err, ErrTimeout), errors.Is(err, ErrStalled):
		p.fail(ProblemStalled,
			"the publisher serves its head, but is too slow with the %s: %v; indexers retry with longer timeouts, up to %v",
			what, err, pub.peer.blockTimeout.limit)
	case err != nil:
		p.recordFetchError(what+" "+c.String(), pub.current(), err)
	}
	return block, err == nil
}

// advertisement fetches and validates the newest advertisement. On failure it records the problem and returns nil.
func (p *probe) advertisement(ctx context.Context, pub *Publisher, c cid.Cid) *schema.Advertisement {
	block, ok := p.block(ctx, pub, "advertisement", c, HintAdvertisement, ProblemAdMissing)
	if !ok {
		return nil
	}
	var signer peer.ID
	ad, err := schema.DecodeAdvertisement(c, block)
	if err == nil {
		signer, err = ad.Verify()
	}
	if err == nil {
		err = ad.CheckIngest()
	}
	switch {
	case errors.Is(err, schema.ErrHashMismatch):
		p.fail(ProblemAdHash, "the bytes served for advertisement %s do not match that CID: "+
			"does the server send exactly the bytes that were hashed?", c)
	case errors.Is(err, schema.ErrBadSignature):
		p.fail(ProblemAdSignature, "the signature of advertisement %s is invalid: %v", c, err)
	case err != nil:
		p.fail(ProblemAd, "advertisement %s is not valid: %v", c, err)
	default:
		if provider, err := userinput.PeerID(ad.Provider); err == nil && signer == provider && p.id == provider {
			return ad
		}
		p.fail(ProblemNotProvider, "advertisement %s is for provider %s, signed by %s and published by %s: by default, "+
			"indexers require all three to be the same peer", c, ad.Provider, signer, p.id)
	}
	return nil
}

// entries fetches and validates the first block of the advertisement's entries, and reports whether it succeeded.
func (p *probe) entries(ctx context.Context, pub *Publisher, ad *schema.Advertisement) bool {
	c := ad.Entries
	if ad.IsRm || c == schema.NoEntries {
		return true
	}
	block, ok := p.block(ctx, pub, "entries", c, HintEntryChunk, ProblemEntriesMissing)
	if !ok {
		return false
	}
	kind, err := schema.Classify(c, block)
	if err == nil && kind == schema.KindHAMT {
		err = schema.CheckBlock(c, block)
	} else if err == nil {
		_, err = schema.DecodeEntryChunk(c, block)
	}
	if err != nil {
		p.fail(ProblemEntries, "entries %s cannot be read: %v", c, err)
	}
	return err == nil
}
