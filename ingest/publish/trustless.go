package publish

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/ipfs/boxo/blockservice"
	"github.com/ipfs/boxo/blockstore"
	"github.com/ipfs/boxo/gateway"
	"github.com/ipfs/boxo/ipld/merkledag"
	"github.com/ipfs/boxo/ipld/unixfs"
	"github.com/ipfs/boxo/path"
	"github.com/ipfs/boxo/verifcid"
	"github.com/ipfs/go-cid"
	format "github.com/ipfs/go-ipld-format"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// The trustless gateway (https://specs.ipfs.tech/http-gateways/trustless-gateway/) is built on the gateway of boxo,
// with deserialized responses disabled. boxo is designed to fetch blocks from the network, so it commits to a status
// code before it has read any block. This file corrects its responses for a gateway whose blocks are all local:
//
//   - A request for a block or path that is not published gets 404, regardless of its format and preconditions.
//   - Only complete, successful responses can be cached. Errors have Cache-Control: no-store, and a CAR that cannot be
//     completed aborts the response.
//   - entity-bytes implies dag-scope=entity, and an empty range returns the entity's root block.
//   - A request without a format and without an Accept header gets 400.

const (
	// gatewayRequests bounds the number of concurrent requests; further ones get 429. A request holds one block in
	// memory, and for a CAR also the CIDs of the blocks that it has sent.
	gatewayRequests = 512
	// gatewayDuration bounds one request, and is long enough for a large CAR.
	gatewayDuration = 24 * time.Hour
	// writeIdle is how long a client may take to accept one write. It replaces the server's timeout for a whole
	// response, which a large CAR would exceed.
	writeIdle = time.Minute
)

type trustlessGateway struct {
	blocks blockstore.Blockstore
	boxo   http.Handler
}

func newGateway(p *Publisher) (http.Handler, error) {
	store := blockstore.NewIdStore(blockReader{p: p})
	service := blockservice.New(store, nil)
	backend, err := gateway.NewBlocksBackend(service)
	if err != nil {
		return nil, fmt.Errorf("publish: gateway: %w", err)
	}
	boxo := gateway.NewHandler(gateway.Config{
		DeserializedResponses: false,
		NoDNSLink:             true,
		DisableHTMLErrors:     true,
		MaxConcurrentRequests: gatewayRequests,
		MaxRequestDuration:    gatewayDuration,
		MetricsRegistry:       p.cfg.Registerer,
	}, localBackend{backend, merkledag.NewDAGService(service)})
	// Enable CORS, so that browsers can fetch and verify content too.
	return gateway.NewHeaders(nil).ApplyCors().Wrap(trustlessGateway{store, boxo}), nil
}

// headRequest is the context key that marks a HEAD request.
type headRequest struct{}

func (g trustlessGateway) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	r = r.Clone(context.WithValue(r.Context(), headRequest{}, r.Method == http.MethodHead))
	query := r.URL.Query()
	w := &gatewayWriter{
		ResponseWriter: rw,
		control:        http.NewResponseController(rw),
		noFormat:       !query.Has("format") && r.Header.Get("Accept") == "",
	}
	w.Header().Add("Vary", "Accept")

	if scope := query.Get("dag-scope"); query.Has("entity-bytes") && (scope == "" || scope == string(gateway.DagScopeAll)) {
		query.Set("dag-scope", string(gateway.DagScopeEntity))
		r.URL.RawQuery = query.Encode()
	}
	if root, ok := rootOf(r); ok {
		// Blocks whose hash function is not allowed are never published.
		if err := verifcid.ValidateCid(verifcid.DefaultAllowlist, root); err != nil {
			http.Error(w, err.Error(), http.StatusNotFound)
			return
		}
		if r.Header.Get("If-None-Match") != "" {
			// boxo would respond with 304 without checking that the block exists. Caches would then keep serving
			// removed content.
			if has, _ := g.blocks.Has(r.Context(), root); !has {
				r.Header.Del("If-None-Match")
			}
		}
	}

	g.boxo.ServeHTTP(w, r)

	// When a CAR stream fails, boxo sets this header, but too late for it to be sent. Abort the response instead,
	// provided that the handler runs under an http.Server, which recovers from the panic.
	if w.Header().Get("X-Stream-Error") != "" && r.Context().Value(http.ServerContextKey) != nil {
		w.Flush()
		panic(http.ErrAbortHandler)
	}
}

// rootOf returns the CID in the path of a GET or HEAD request.
func rootOf(r *http.Request) (root cid.Cid, ok bool) {
	name, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/ipfs/"), "/")
	root, err := userinput.CID(name)
	return root, err == nil && (r.Method == http.MethodGet || r.Method == http.MethodHead)
}

// gatewayWriter corrects boxo's error responses. It also extends the write deadline on each write, so that a response
// may take any time as long as the client keeps reading.
type gatewayWriter struct {
	http.ResponseWriter
	control  *http.ResponseController
	noFormat bool // the request names no response format
}

func (w *gatewayWriter) WriteHeader(status int) {
	if status == http.StatusNotAcceptable && w.noFormat {
		status = http.StatusBadRequest
	}
	if status >= http.StatusBadRequest {
		// boxo may already have set the headers for a successful response. Even a 404 must not be cached, because the
		// content may be published later.
		w.Header().Set("Cache-Control", "no-store")
		for _, name := range []string{"Etag", "Content-Disposition", "Content-Location"} {
			w.Header().Del(name)
		}
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *gatewayWriter) Write(b []byte) (int, error) {
	// This call fails only if the writer does not support deadlines, in which case there is no deadline to extend.
	_ = w.control.SetWriteDeadline(time.Now().Add(writeIdle))
	return w.ResponseWriter.Write(b)
}

func (w *gatewayWriter) Flush()                      { _ = w.control.Flush() }
func (w *gatewayWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// localBackend is a gateway backend that checks the first blocks of a requested CAR before streaming starts. If they
// are unavailable, the request fails with an error status.
type localBackend struct {
	*gateway.BlocksBackend
	nodes format.NodeGetter
}

func (b localBackend) GetCAR(
	ctx context.Context, p path.ImmutablePath, params gateway.CarParams,
) (gateway.ContentPathMetadata, io.ReadCloser, error) {
	resolved, err := b.ResolvePath(ctx, p)
	if err != nil {
		return resolved, nil, err
	}
	node, err := b.nodes.Get(ctx, resolved.LastSegment.RootCid())
	switch {
	case format.IsNotFound(err), errors.Is(err, errUnreadableBlock), ctx.Err() != nil:
		return resolved, nil, errors.Join(err, ctx.Err())
	case err != nil: // the block cannot be decoded with the codec in its CID
		return resolved, nil, gateway.NewErrorStatusCode(err, http.StatusBadRequest)
	case ctx.Value(headRequest{}) == true: // boxo would read the whole DAG and discard it
		return resolved, http.NoBody, nil
	}
	if isEmptyRange(node, params.Range) {
		params.Scope = gateway.DagScopeBlock
	}
	return b.BlocksBackend.GetCAR(ctx, p, params)
}

// isEmptyRange reports whether node is a UnixFS file and r selects none of its bytes. Negative offsets are relative to
// the end of the file.
func isEmptyRange(node format.Node, r *gateway.DagByteRange) bool {
	if r == nil {
		return false
	}
	file, err := unixfs.ExtractFSNode(node)
	if err != nil || file.Type() != unixfs.TFile {
		return false
	}
	size := int64(file.FileSize())
	first, last := r.From, size-1
	if first < 0 {
		first = max(size+first, 0)
	}
	if r.To != nil && *r.To < 0 {
		last = size + *r.To
	} else if r.To != nil {
		last = min(last, *r.To)
	}
	return first > last
}
