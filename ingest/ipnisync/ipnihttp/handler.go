package ipnihttp

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Source provides the chain that a handler serves. Its methods may be called concurrently.
type Source interface {
	// Head returns the signed head, or [ErrNoHead] for an empty chain.
	Head(ctx context.Context) (*schema.SignedHead, error)
	// Block returns the bytes of block c, or [ErrNotFound]. The caller must not modify the bytes.
	Block(ctx context.Context, c cid.Cid) ([]byte, error)
}

// Cache-Control values. The head must not be cached, whereas blocks are immutable.
const (
	headCacheControl  = "no-cache, no-store, must-revalidate"
	blockCacheControl = "public, max-age=29030400, immutable"
)

// protocols is the response to the protocol discovery request of libp2p HTTP clients.
const protocols = `{"` + Path + `":{"path":"` + Path + `"}}`

// NewHandler returns a handler that serves src at these paths:
//
//	GET, HEAD /ipni/v1/ad/head                 200; 204 if the chain is empty
//	GET, HEAD /ipni/v1/ad/{cid}                200; 404 for an unknown block
//	GET, HEAD /signpost/v1/chain/{publisher}   a list of advertisements (ListPath)
//	GET, HEAD /signpost/v1/blocks/{cid},{cid}  several small blocks (BlocksPath)
//	GET, HEAD /.well-known/libp2p/protocols    libp2p protocol discovery
//	GET, HEAD /.well-known/libp2p              the same, for older clients
//
// The handler responds with 400 to any other path or an invalid CID, and with 405 to any other method. If src fails
// with an unexpected error, it responds with 500 and does not log the error, so src should.
//
// Blocks are sent unchanged, regardless of their codec. [HintHeader] is ignored. To serve the chain under a path
// prefix, wrap the handler in [http.StripPrefix].
func NewHandler(src Source) http.Handler {
	return &handler{src: src, listing: make(chan struct{}, maxListing)}
}

type handler struct {
	src     Source
	listing chan struct{} // semaphore that limits concurrent list requests
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "method not allowed", http.StatusMethodNotAllowed)
		return
	}
	switch r.URL.Path {
	case "/.well-known/libp2p/protocols", "/.well-known/libp2p":
		serve(w, r, "application/json", []byte(protocols))
		return
	}
	if strings.HasPrefix(r.URL.Path, ListPath) {
		h.serveList(w, r)
		return
	}
	if list, ok := strings.CutPrefix(r.URL.Path, BlocksPath); ok {
		h.serveBlocks(w, r, list)
		return
	}
	resource, ok := strings.CutPrefix(r.URL.Path, Path+"/")
	if !ok {
		http.Error(w, "not a path of "+Path, http.StatusBadRequest)
		return
	}
	if resource == "head" {
		h.serveHead(w, r)
		return
	}
	c, err := userinput.CID(resource) // any multibase
	if err != nil {
		http.Error(w, userinput.Refusal("not a CID", err), http.StatusBadRequest)
		return
	}
	h.serveBlock(w, r, c)
}

func (h *handler) serveHead(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", headCacheControl)
	head, err := h.src.Head(r.Context())
	if errors.Is(err, ErrNoHead) {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if err != nil {
		http.Error(w, "cannot load the head", http.StatusInternalServerError)
		return
	}
	body, err := head.Encode()
	if err != nil {
		http.Error(w, "cannot encode the head", http.StatusInternalServerError)
		return
	}
	serve(w, r, contentType(cid.DagJSON), body)
}

func (h *handler) serveBlock(w http.ResponseWriter, r *http.Request, c cid.Cid) {
	block, err := h.src.Block(r.Context(), c)
	if errors.Is(err, ErrNotFound) {
		http.Error(w, "no block "+c.String(), http.StatusNotFound)
		return
	}
	if err != nil {
		http.Error(w, "cannot load block "+c.String(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Cache-Control", blockCacheControl)
	w.Header().Set("ETag", `"`+c.String()+`"`)
	w.Header().Set(blocksHeader, "1")
	serve(w, r, contentType(c.Type()), block)
}

func contentType(codec uint64) string {
	switch codec {
	case cid.DagJSON:
		return "application/vnd.ipld.dag-json"
	case cid.DagCBOR:
		return "application/vnd.ipld.dag-cbor"
	}
	return "application/octet-stream"
}

// serve writes body to w. http.ServeContent handles conditional and range requests.
func serve(w http.ResponseWriter, r *http.Request, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}
