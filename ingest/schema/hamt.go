package schema

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

// HAMTLimits bounds the walk over one HAMT. A zero field stands for the default.
type HAMTLimits struct {
	// MaxDepth is the number of nodes from the root to a leaf, both included.
	MaxDepth int
	// MaxBlocks is the number of nodes visited, repeated ones counted again.
	MaxBlocks int
	// MaxBlockBytes bounds each node's block.
	MaxBlockBytes int
}

// DefaultHAMTLimits suits every HAMT that publishers build: 64 levels are used
// up only if 192 bits of two keys' hashes agree at the smallest width, 3, and a
// million nodes hold some 7 million multihashes (of the usual width, 8, and
// bucket size, 3, a node holds 7 on average).
var DefaultHAMTLimits = HAMTLimits{MaxDepth: 64, MaxBlocks: 1 << 20, MaxBlockBytes: MaxBlockBytes}

func (l HAMTLimits) orDefault() HAMTLimits {
	l.MaxDepth = cmp.Or(l.MaxDepth, DefaultHAMTLimits.MaxDepth)
	l.MaxBlocks = cmp.Or(l.MaxBlocks, DefaultHAMTLimits.MaxBlocks)
	l.MaxBlockBytes = cmp.Or(l.MaxBlockBytes, DefaultHAMTLimits.MaxBlockBytes)
	return l
}

// hamtBatch bounds the multihashes of one call to WalkHAMT's fn.
const hamtBatch = 4096

// WalkHAMT enumerates the keys of the HAMT at root, which are multihashes, in
// the order of the tree. Multihashes that are none, or outside mhLimits, are
// left out. fetch gives the bytes of a block, which are checked here; it is
// called for one block after the other. fn gets batches of at most 4096; the
// slice is valid during the call only, the multihashes in it for good. When the
// walk ends with an error, fn may have got a part of the keys.
//
// The values of the HAMT and the function that spread the keys are of no
// interest here and not checked: whatever is in the tree is in the index.
//
// Errors: ErrTooLarge for every limit, ErrUnsupported, ErrHashMismatch,
// ErrMalformed; those of fetch, fn and ctx as they are.
func WalkHAMT(ctx context.Context, root cid.Cid, fetch HAMTFetch, limits HAMTLimits, mhLimits Limits, fn func([]multihash.Multihash) error) error {
	w := hamtWalk{
		limits: limits.orDefault(),
		mhs:    mhLimits.orDefault(),
		fetch:  fetch,
		fn:     fn,
		met:    1,
	}
	if err := w.visit(ctx, root, 1); err != nil {
		return fmt.Errorf("HAMT %s: %w", root, err)
	}
	return w.flush()
}

// HAMTFetch gives the bytes of block c; next are blocks after it, or nil if they are not known.
type HAMTFetch func(ctx context.Context, c cid.Cid, next []cid.Cid) ([]byte, error)

// hamtWalk visits the tree depth first, left to right.
type hamtWalk struct {
	limits HAMTLimits
	mhs    Limits
	fetch  HAMTFetch
	fn     func([]multihash.Multihash) error
	met    int // nodes that were visited or will be; at most limits.MaxBlocks
	batch  []multihash.Multihash
}

// visit enumerates the keys at and below a node. The root has depth 1.
func (w *hamtWalk) visit(ctx context.Context, c cid.Cid, depth int) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	block, err := w.fetch(ctx, c, nil)
	if err != nil {
		return fmt.Errorf("fetch node %s: %w", c, err)
	}
	node, err := decodeHAMTNode(c, block, depth == 1, w.limits.MaxBlockBytes, w.mhs.MaxEntries)
	if err != nil {
		return err
	}
	if len(node.links) > 0 && depth == w.limits.MaxDepth {
		return fmt.Errorf("%w: node %s: more than %d levels", ErrTooLarge, c, w.limits.MaxDepth)
	}
	if w.met += len(node.links); w.met > w.limits.MaxBlocks {
		return fmt.Errorf("%w: node %s: more than %d nodes", ErrTooLarge, c, w.limits.MaxBlocks)
	}
	for _, key := range node.keys {
		if !w.mhs.takes(key) {
			continue
		}
		if w.batch = append(w.batch, key); len(w.batch) == hamtBatch {
			if err := w.flush(); err != nil {
				return err
			}
		}
	}
	node.keys = nil // only one node's keys are in memory
	for _, child := range node.links {
		if err := w.visit(ctx, child, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (w *hamtWalk) flush() error {
	if len(w.batch) == 0 {
		return nil
	}
	err := w.fn(w.batch)
	w.batch = w.batch[:0]
	return err
}

// hamtNode is what enumeration needs of one block.
type hamtNode struct {
	links   []cid.Cid
	keys    [][]byte
	maxKeys int // of all buckets
}

func decodeHAMTNode(c cid.Cid, block []byte, root bool, maxBytes, maxEntries int) (*hamtNode, error) {
	codec, err := openBlock(c, block, maxBytes)
	if err != nil {
		return nil, fmt.Errorf("node: %w", err)
	}
	n := &hamtNode{maxKeys: maxEntries}
	read := n.read
	if root {
		read = n.readRoot
	}
	r := reader{codec: codec, b: block}
	if err := r.finish(read(&r)); err != nil {
		return nil, fmt.Errorf("node %s: %w", c, err)
	}
	return n, nil
}

// Two forms of HAMT are in use, which here may be mixed at will:
//
//	           as IPLD's HAMT specification has it    as the root of index-provider
//	node       [map bytes, [element…]]                {"map": bytes, "data": [element…]}
//	element    link                                   {"Link__HashMapNode": link}
//	           [pair…]                                {"Bucket": [pair…]}
//	pair       [key bytes, true]                      {"key": bytes, "value": true}
//
// The root is {"hashAlg": int, "bucketSize": int, "hamt": node}; the numbers are not looked at.
func (n *hamtNode) readRoot(r *reader) bool {
	number := func() bool { return r.skip(1) }
	return r.fields([]field{
		{"bucketSize", false, number},
		{"hamt", false, func() bool { return n.read(r) }},
		{"hashAlg", false, number},
	})
}

func (n *hamtNode) read(r *reader) bool {
	var bitmap []byte
	return tupleOrMap(r, []field{
		{"map", false, func() bool { return r.bytes(&bitmap) }},
		{"data", false, func() bool { return r.list(n.maxKeys, func() bool { return n.element(r) }) }},
	})
}

// tupleOrMap reads a map with these fields, or a list of their values in this order.
func tupleOrMap(r *reader, fields []field) bool {
	if !r.at('[', cborArray) {
		return r.fields(fields)
	}
	n := 0
	ok := r.list(math.MaxInt, func() bool {
		n++
		return n <= len(fields) && fields[n-1].read() || r.fail("the end of a list")
	})
	return ok && (n == len(fields) || r.fail("a longer list"))
}

// element reads a child or a bucket.
func (n *hamtNode) element(r *reader) bool {
	switch {
	case r.at('[', cborArray):
		return n.bucket(r)
	case r.codec == DagCBOR && r.at(0, cborTag):
		return n.child(r.link)
	}
	seen := false
	ok := r.keys(func(key []byte) bool {
		if seen {
			return r.fail("one key")
		}
		seen = true
		switch {
		case string(key) == "Bucket":
			return n.bucket(r)
		case string(key) == "Link__HashMapNode":
			return n.child(r.link)
		case string(key) == "/" && r.codec == DagJSON:
			return n.child(r.linkText)
		}
		return r.fail("a link or a bucket")
	})
	return ok && (seen || r.fail("a link or a bucket"))
}

func (n *hamtNode) child(read func(*cid.Cid) bool) bool {
	var c cid.Cid
	ok := read(&c)
	n.links = append(n.links, c)
	return ok
}

func (n *hamtNode) bucket(r *reader) bool {
	return r.list(n.maxKeys, func() bool {
		if len(n.keys) == n.maxKeys {
			return r.tooMany(n.maxKeys)
		}
		var key []byte
		var value bool
		ok := tupleOrMap(r, []field{
			{"key", false, func() bool { return r.bytes(&key) }},
			{"value", false, func() bool { return r.flag(&value) }},
		})
		n.keys = append(n.keys, key)
		return ok
	})
}
