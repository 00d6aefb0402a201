package publish

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/ipfs/boxo/blockservice"
	"github.com/ipfs/boxo/blockstore"
	"github.com/ipfs/boxo/gateway"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
	format "github.com/ipfs/go-ipld-format"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

const (
	// gatewayRequests bounds the gateway's requests at one time; more are
	// answered 429. A request holds one block, or for a CAR one block and the
	// places of those already sent.
	gatewayRequests = 512
	// gatewayDuration bounds one request, long enough for a large CAR.
	gatewayDuration = 24 * time.Hour
	// writeIdle is how long a client may take for one write; it replaces the
	// server's time-out for a whole answer, which a CAR would run into.
	writeIdle = time.Minute
	// listed bounds the contents named on the index page.
	listed = 1000
)

// Handler serves everything the publisher has:
//
//	/ipni/v1/ad/head, /ipni/v1/ad/{cid}   the chain, for indexers
//	/signpost/v1/chain/{publisher}        lists of it, for indexers of ours
//	/signpost/v1/blocks/{cid},{cid}       small blocks of it together, for the same
//	/.well-known/libp2p/protocols         where the chain is (also .../libp2p)
//	/ipfs/{cid}?format=raw|car            a trustless gateway, for everyone
//	/                                     what is here, as text
//
// The gateway is boxo's with deserialized responses off: it answers raw blocks
// and CARs, asked for by ?format or Accept, of exactly the blocks that are in
// the publisher's CARs. 404 for others, 500 for a block whose CAR has changed.
func (p *Publisher) Handler() http.Handler {
	mux := http.NewServeMux()
	chain := ipnihttp.NewHandler(p)
	mux.Handle("/ipni/v1/ad/", chain)
	mux.Handle(ipnihttp.ListPath, chain)
	mux.Handle(ipnihttp.BlocksPath, chain)
	mux.Handle("/.well-known/libp2p/", chain)
	mux.Handle("/.well-known/libp2p", chain)
	mux.Handle("/ipfs/", patient(p.gateway))
	mux.HandleFunc("GET /{$}", p.serveIndex)
	return mux
}

func newGateway(p *Publisher) (http.Handler, error) {
	store := blockstore.NewIdStore(blockReader{p: p})
	backend, err := gateway.NewBlocksBackend(blockservice.New(store, nil))
	if err != nil {
		return nil, fmt.Errorf("publish: gateway: %w", err)
	}
	h := gateway.NewHandler(gateway.Config{
		DeserializedResponses: false,
		NoDNSLink:             true,
		DisableHTMLErrors:     true,
		MaxConcurrentRequests: gatewayRequests,
		MaxRequestDuration:    gatewayDuration,
		MetricsRegistry:       p.cfg.Registerer,
	}, backend)
	return gateway.NewHeaders(nil).ApplyCors().Wrap(h), nil // browsers fetch and verify too
}

// serveIndex says what is here. It names roots, which any client may fetch, not paths.
func (p *Publisher) serveIndex(w http.ResponseWriter, _ *http.Request) {
	s, head := p.now.Load(), "none"
	if s.head.Defined() {
		head = s.head.String()
	}
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintf(w, "signpost publisher %s\nprovider %s\nhead %s, %d advertisements\nchain /ipni/v1/ad/head\nblocks /ipfs/{cid}?format=raw and ?format=car\n\n%d contents\n",
		p.id, p.provider, head, s.ads, len(s.contents))
	keys := s.keys()
	for _, k := range keys[:min(len(keys), listed)] {
		d := s.contents[k]
		fmt.Fprintf(w, "%d multihashes, %d bytes", d.Multihashes, d.Bytes)
		for _, root := range d.Sources[0].Roots {
			fmt.Fprintf(w, " /ipfs/%s", root)
		}
		fmt.Fprintln(w)
	}
	if more := len(keys) - listed; more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
}

// patient lets an answer take as long as its client keeps reading.
func patient(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(&patientWriter{w, http.NewResponseController(w)}, r)
	})
}

type patientWriter struct {
	http.ResponseWriter
	control *http.ResponseController
}

func (w *patientWriter) Write(b []byte) (int, error) {
	// Writers without deadlines, as in tests, need none.
	_ = w.control.SetWriteDeadline(time.Now().Add(writeIdle))
	return w.ResponseWriter.Write(b)
}

func (w *patientWriter) Flush()                      { _ = w.control.Flush() }
func (w *patientWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// ReadBlock returns a block of the published content, compared with its CID. The
// error is one for which format.IsNotFound holds if no content has it.
func (p *Publisher) ReadBlock(ctx context.Context, k cid.Cid) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var failed error
	for _, c := range p.now.Load().contents {
		for _, s := range c.Sources {
			data, err := s.block(k)
			if err == nil {
				return data, nil
			}
			if !format.IsNotFound(err) {
				failed = err
				p.unreadable(s, err)
			}
		}
	}
	if failed != nil {
		return nil, fmt.Errorf("read block %s: %w", k, failed)
	}
	return nil, format.ErrNotFound{Cid: k}
}

// unreadable counts a block that should have been there, and logs the first of a source.
func (p *Publisher) unreadable(s *source, err error) {
	unreadableBlocks.Inc()
	if s.reported.CompareAndSwap(false, true) {
		p.cfg.Logger.Warn("published blocks cannot be read", "path", s.Path, "err", err)
	}
}

// blockReader is the published blocks as a blockstore, of which the gateway only reads.
type blockReader struct {
	blockstore.Blockstore // nil
	p                     *Publisher
}

func (r blockReader) Has(ctx context.Context, k cid.Cid) (bool, error) {
	_, err := r.p.ReadBlock(ctx, k)
	if format.IsNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

func (r blockReader) Get(ctx context.Context, k cid.Cid) (blocks.Block, error) {
	data, err := r.p.ReadBlock(ctx, k)
	if err != nil {
		return nil, err
	}
	return blocks.NewBlockWithCid(data, k)
}

func (r blockReader) GetSize(ctx context.Context, k cid.Cid) (int, error) {
	data, err := r.p.ReadBlock(ctx, k)
	return len(data), err
}
