package schema

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

// HAMTLimits limits the traversal of one HAMT. A zero field selects the value in [DefaultHAMTLimits].
type HAMTLimits struct {
	// MaxDepth is the maximum number of nodes on a path from the root to a leaf, inclusive.
	MaxDepth int
	// MaxBlocks is the maximum number of nodes visited. A node that occurs several times is counted each time.
	MaxBlocks int
	// MaxBlockBytes is the maximum size of a node's block.
	MaxBlockBytes int
}

// DefaultHAMTLimits is sufficient for the HAMTs that publishers build. Even at the smallest bit width of 3, a depth of
// 64 is reached only if the hashes of two keys share their first 192 bits. With the usual bit width of 8 and bucket
// size of 3, a node holds 7 keys on average, so a million nodes hold about 7 million multihashes.
var DefaultHAMTLimits = HAMTLimits{MaxDepth: 64, MaxBlocks: 1 << 20, MaxBlockBytes: MaxBlockBytes}

func (l HAMTLimits) orDefault() HAMTLimits {
	l.MaxDepth = cmp.Or(l.MaxDepth, DefaultHAMTLimits.MaxDepth)
	l.MaxBlocks = cmp.Or(l.MaxBlocks, DefaultHAMTLimits.MaxBlocks)
	l.MaxBlockBytes = cmp.Or(l.MaxBlockBytes, DefaultHAMTLimits.MaxBlockBytes)
	return l
}

// hamtBatch is the maximum number of multihashes that WalkHAMT passes to its callback in one call.
const hamtBatch = 4096

// WalkHAMT traverses the HAMT with the given root depth-first, and passes its keys, which are multihashes, to fn. It
// skips keys that are invalid multihashes or violate mhLimits. It ignores the values, and does not check that each key
// is in the position that the HAMT's hash function dictates.
//
// WalkHAMT calls fetch for one block at a time and verifies each block. It calls fn with batches of up to 4096 keys. fn
// must not retain the slice, but may retain the multihashes in it. If WalkHAMT fails, fn may already have received some
// of the keys.
//
// Errors match [ErrTooLarge] if any limit is exceeded, [ErrUnsupported], [ErrHashMismatch] or [ErrMalformed]. Errors
// from fetch, fn and ctx are passed through.
func WalkHAMT(
	ctx context.Context, root cid.Cid, fetch HAMTFetch, limits HAMTLimits, mhLimits Limits, fn func([]multihash.Multihash) error,
) error {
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

// HAMTFetch returns the bytes of block c. Its last argument optionally lists blocks that will be requested afterwards.
// [WalkHAMT] always passes nil.
type HAMTFetch func(ctx context.Context, c cid.Cid, next []cid.Cid) ([]byte, error)

// hamtWalk visits the tree depth first, left to right.
type hamtWalk struct {
	limits HAMTLimits
	mhs    Limits
	fetch  HAMTFetch
	fn     func([]multihash.Multihash) error
	met    int // nodes discovered so far, visited or not; at most limits.MaxBlocks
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
	w.met += len(node.links)
	if w.met > w.limits.MaxBlocks {
		return fmt.Errorf("%w: node %s: more than %d nodes", ErrTooLarge, c, w.limits.MaxBlocks)
	}
	for _, key := range node.keys {
		if !w.mhs.accepts(key) {
			continue
		}
		w.batch = append(w.batch, key)
		if len(w.batch) == hamtBatch {
			if err := w.flush(); err != nil {
				return err
			}
		}
	}
	node.keys = nil // keep only one node's keys in memory during the recursion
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

// hamtNode holds the child links and keys of one decoded HAMT node.
type hamtNode struct {
	links   []cid.Cid
	keys    [][]byte
	maxKeys int // limit on the total number of keys in all buckets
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

// readRoot decodes the root block, which has the form {"hashAlg": int, "bucketSize": int, "hamt": node}. The two
// integers are ignored.
//
// Two encodings of nodes are in use, and the decoder accepts any mixture of them:
//
//	           IPLD HAMT specification                root block written by index-provider
//	node       [map bytes, [element…]]                {"map": bytes, "data": [element…]}
//	element    link                                   {"Link__HashMapNode": link}
//	           [pair…]                                {"Bucket": [pair…]}
//	pair       [key bytes, true]                      {"key": bytes, "value": true}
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

// tupleOrMap reads either a map with the given fields or a list of their values in the given order.
func tupleOrMap(r *reader, fields []field) bool {
	if !r.nextIs('[', cborArray) {
		return r.fields(fields)
	}
	n := 0
	ok := r.list(math.MaxInt, func() bool {
		n++
		return n <= len(fields) && fields[n-1].read() || r.fail("the end of a list")
	})
	return ok && (n == len(fields) || r.fail("a longer list"))
}

// element reads one element of a node, which is either a link to a child or a bucket.
func (n *hamtNode) element(r *reader) bool {
	switch {
	case r.nextIs('[', cborArray):
		return n.bucket(r)
	case r.codec == DagCBOR && r.nextIs(0, cborTag):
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
