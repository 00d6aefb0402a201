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
)

// probeTimeout bounds a probe of all addresses, which are asked side by side.
const probeTimeout = 30 * time.Second

// Verdict is what a [Client.Probe] found, for the provider to act on.
type Verdict struct {
	// Publisher is the peer ID that was asked for.
	Publisher string `json:"publisher"`
	// OK: an indexer can fetch the chain, at one address at least.
	OK bool `json:"ok"`
	// Summary is one sentence for people.
	Summary string `json:"summary"`
	// Head is the CID of the newest advertisement; of the first address that is
	// well, where they differ.
	Head string `json:"head,omitempty"`
	// Addresses has one element for each address, in the order given, at most 16.
	Addresses []AddressVerdict `json:"addresses"`
}

// AddressVerdict is the part of one address.
type AddressVerdict struct {
	// Address is the multiaddr that was given.
	Address string `json:"address"`
	// URL is where the head was asked for; empty for libp2p streams.
	URL string `json:"url,omitempty"`
	// OK: head, newest advertisement and the first block of its entries are there
	// and good.
	OK bool `json:"ok"`
	// Problem is the kind of what is wrong; empty if nothing is.
	Problem Problem `json:"problem,omitempty"`
	// Text says in words what is wrong and what to do, or what is well.
	Text string `json:"text"`
	// Head is the CID of the newest advertisement, once the signed head is good.
	Head string `json:"head,omitempty"`
	// RTTMillis is the time from asking for the head to the answer, connection
	// not included, milliseconds.
	RTTMillis float64 `json:"rtt_ms,omitempty"`
	// HTTP is the version spoken, such as HTTP/2.0.
	HTTP string `json:"http,omitempty"`
}

// Probe asks every address of a publisher for the head, its advertisement and
// the first block of the entries, as an indexer would, and says what is wrong
// with each. It takes 30 s at most; nothing is tried twice.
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

// summarise fills in the fields about all addresses. more is the number of addresses that were not asked.
func (v *Verdict) summarise(more int) {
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
		if v.Head = cmp.Or(v.Head, a.Head); a.Head != v.Head && bad == nil {
			bad = &AddressVerdict{Address: a.Address, Text: "it has another head, " + a.Head}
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
	if more > 0 {
		v.Summary += fmt.Sprintf("; indexers ask no more than %d addresses, %d were left out", maxAddresses, more)
	}
}

// probe is the probing of one address.
type probe struct {
	id peer.ID
	v  *AddressVerdict
}

// fail records what is wrong.
func (p *probe) fail(problem Problem, format string, args ...any) {
	p.v.Problem, p.v.Text = problem, clip(fmt.Sprintf(format, args...))
}

// clip bounds a text, parts of which come from the publisher.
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

// endpoint makes of the address what an indexer would, or says why it would not.
func (p *probe) endpoint(c *Client, a multiaddr.Multiaddr) *endpoint {
	if e := c.httpEndpoint(p.id, a); e != nil {
		p.v.URL = e.root.JoinPath(Path, "head").String()
		return e
	}
	if _, named := peer.SplitAddr(a); named != "" && named != p.id {
		p.fail(ProblemAddress, "the address is that of peer %s, not of %s", named, p.id)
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

// head says why there is no signed head.
func (p *probe) head(e *endpoint, err error) {
	var signer *signerError
	switch {
	case errors.Is(err, ErrNoHead):
		p.fail(ProblemEmpty, "the publisher answers and its chain is empty: publish something first")
	case errors.As(err, &signer):
		p.fail(ProblemOtherKey, "the head is signed by %s, but %s was announced: the address is another publisher's, or the peer ID is wrong", signer.signer, p.id)
	case errors.Is(err, schema.ErrBadSignature):
		p.fail(ProblemHeadSignature, "the signature of the head is wrong: %v", err)
	case errors.Is(err, ErrBadHead):
		p.fail(ProblemHead, "what is served as head is not a signed head: %v", err)
	case hasStatus(err, 404, 403):
		p.fail(ProblemNotFound, "status %d: nothing is served at %s, nor without %s; is the path part of the address right?", statusOf(err), cmp.Or(p.v.URL, p.v.Address), Path)
	default:
		p.failed("the head", e, err)
	}
}

// block fetches a block that the chain names, or says why it does not come.
func (p *probe) block(ctx context.Context, pub *Publisher, what string, c cid.Cid, hint Hint, missing Problem) (block []byte, ok bool) {
	block, err := pub.Block(ctx, c, hint)
	switch {
	case errors.Is(err, ErrNotFound):
		p.fail(missing, "the chain names %s %s, but it is not served (404)", what, c)
	case errors.Is(err, ErrTimeout), errors.Is(err, ErrStalled):
		p.fail(ProblemStalled,
			"the publisher serves its head, but is too slow with the %s: %v; indexers retry with longer timeouts, up to %v",
			what, err, pub.peer.blockTimeout.limit)
	case err != nil:
		p.failed(what+" "+c.String(), pub.current(), err)
	}
	return block, err == nil
}

// advertisement fetches and judges the newest advertisement; nil if it is not
// fit.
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
		p.fail(ProblemAdHash, "what is served as advertisement %s does not match that CID: are its bytes sent as they were hashed?", c)
	case errors.Is(err, schema.ErrBadSignature):
		p.fail(ProblemAdSignature, "the signature of advertisement %s is wrong: %v", c, err)
	case err != nil:
		p.fail(ProblemAd, "advertisement %s is not valid: %v", c, err)
	default:
		if provider, err := peer.Decode(ad.Provider); err == nil && signer == provider && p.id == provider {
			return ad
		}
		p.fail(ProblemNotProvider, "advertisement %s is for provider %s, signed by %s and published by %s:"+
			" indexers take it only if all three are the same, unless they allow any publisher", c, ad.Provider, signer, p.id)
	}
	return nil
}

// entries fetches and judges the first block of the advertisement's entries.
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
