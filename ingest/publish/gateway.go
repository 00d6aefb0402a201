package publish

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/ipfs/boxo/blockstore"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
	format "github.com/ipfs/go-ipld-format"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// maxListedContents is the maximum number of published content items that the index page shows.
const maxListedContents = 1000

// Handler returns an HTTP handler that serves the publisher's chain and content:
//
//	/ipni/v1/ad/head, /ipni/v1/ad/{cid}   the chain, for all indexers
//	/signpost/v1/chain/{publisher}        lists of advertisements, for Signpost indexers
//	/signpost/v1/blocks/{cid},{cid}       batches of small chain blocks, for Signpost indexers
//	/.well-known/libp2p/protocols         protocol discovery (also at /.well-known/libp2p)
//	/ipfs/{cid}?format=raw|car            a trustless gateway for the content
//	/                                     a plain-text summary
//
// The gateway responds with a raw block or a CAR, depending on the format parameter or the Accept header. It serves
// only the blocks in the publisher's CARs. It responds with 404 for other blocks, and with 500 for a block whose CAR
// file was moved or changed.
func (p *Publisher) Handler() http.Handler {
	mux := http.NewServeMux()
	chain := ipnihttp.NewHandler(p)
	mux.Handle("/ipni/v1/ad/", chain)
	mux.Handle(ipnihttp.ListPath, chain)
	mux.Handle(ipnihttp.BlocksPath, chain)
	mux.Handle("/.well-known/libp2p/", chain)
	mux.Handle("/.well-known/libp2p", chain)
	mux.Handle("/ipfs/", p.gateway)
	mux.HandleFunc("GET /{$}", p.serveIndex)
	return mux
}

// serveIndex serves the summary page. It shows root CIDs, which are public anyway, but no local paths.
func (p *Publisher) serveIndex(w http.ResponseWriter, _ *http.Request) {
	s, head := p.current.Load(), "none"
	if s.head.Defined() {
		head = s.head.String()
	}
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	contents := s.joined()
	fmt.Fprintf(w, "signpost publisher %s\nprovider %s\nhead %s, %d advertisements\n"+
		"chain /ipni/v1/ad/head\nblocks /ipfs/{cid}?format=raw and ?format=car\n\n%d contents\n",
		p.id, p.provider, head, s.ads, len(contents))
	for _, d := range contents[:min(len(contents), maxListedContents)] {
		fmt.Fprintf(w, "%d multihashes, %d bytes", d.Multihashes, d.Bytes)
		for _, root := range d.Sources[0].Roots {
			fmt.Fprintf(w, " /ipfs/%s", root)
		}
		fmt.Fprintln(w)
	}
	if more := len(contents) - maxListedContents; more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
}

// ReadBlock returns a block of the published content, verified against its CID. If the block is not published, the
// error satisfies format.IsNotFound.
func (p *Publisher) ReadBlock(ctx context.Context, k cid.Cid) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var failed *source
	var cause error
	for _, s := range p.sourcesWithBlocks() {
		data, err := s.block(k)
		if err == nil {
			return data, nil
		}
		if !format.IsNotFound(err) {
			failed, cause = s, err
		}
	}
	if failed == nil {
		return nil, format.ErrNotFound{Cid: k}
	}
	unreadableBlocks.Inc()
	if failed.reported.CompareAndSwap(false, true) {
		p.cfg.Logger.Warn("published blocks cannot be read", "path", failed.Path, "err", cause)
	}
	return nil, fmt.Errorf("read block %s: %w", k, cause)
}

// servedSources lists the sources of a state that have blocks. Parts have none, and can be hundreds of times as many.
type servedSources struct {
	of      *state
	sources []*source
}

// sourcesWithBlocks returns the servedSources of the current state.
func (p *Publisher) sourcesWithBlocks() []*source {
	current := p.current.Load()
	if cached := p.served.Load(); cached != nil && cached.of == current {
		return cached.sources
	}
	var sources []*source
	for _, c := range current.contents {
		for _, s := range c.Sources {
			if s.index != nil {
				sources = append(sources, s)
			}
		}
	}
	p.served.Store(&servedSources{current, sources})
	return sources
}

// errUnreadableBlock is the error that clients see for a block that cannot be read. The underlying error contains local
// paths, so it is only logged.
var errUnreadableBlock = errors.New("the block is published, but the publisher cannot read it")

// blockReader adapts the published blocks to the Blockstore interface. It implements only the read methods that the
// gateway uses.
type blockReader struct {
	blockstore.Blockstore // nil; embedded only to satisfy the interface
	p                     *Publisher
}

func (r blockReader) read(ctx context.Context, k cid.Cid) ([]byte, error) {
	data, err := r.p.ReadBlock(ctx, k)
	switch {
	case err == nil, format.IsNotFound(err):
		return data, err
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return nil, errUnreadableBlock
}

func (r blockReader) Has(ctx context.Context, k cid.Cid) (bool, error) {
	_, err := r.read(ctx, k)
	if format.IsNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

func (r blockReader) Get(ctx context.Context, k cid.Cid) (blocks.Block, error) {
	data, err := r.read(ctx, k)
	if err != nil {
		return nil, err
	}
	return blocks.NewBlockWithCid(data, k)
}

func (r blockReader) GetSize(ctx context.Context, k cid.Cid) (int, error) {
	data, err := r.read(ctx, k)
	return len(data), err
}
