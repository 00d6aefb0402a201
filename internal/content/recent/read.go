package recent

import (
	"bytes"
	"errors"
	"hash/maphash"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
)

// ErrMissing means that a cache does not have a block.
var ErrMissing = errors.New("the block is not among the recent blocks")

// MaxOutcomes is the largest number of outcomes that Cache.Outcomes returns.
const MaxOutcomes = 1 << 16

// Outcome is an advertisement that an indexer has finished.
type Outcome struct {
	Ad cid.Cid
	// Applied is false if the advertisement was superseded, rejected or skipped. Its entries are then not in the cache.
	Applied bool `json:",omitzero"`
}

// Outcomes returns the last MaxOutcomes outcomes of a publisher's advertisements, in the order in which they were added.
func (c *Cache) Outcomes(publisher peer.ID) ([]Outcome, error) {
	var all []Outcome
	for _, p := range slices.Backward(c.partsOf(publisher)) {
		var outcomes []Outcome
		err := p.open(func(in io.ReaderAt) error {
			return scanRecords(in, 0, p.size, func(r record) {
				if r.kind != kindApplied && r.kind != kindDone {
					return
				}
				if ad, err := cid.Cast(r.cid); err == nil {
					outcomes = append(outcomes, Outcome{ad, r.kind == kindApplied})
				}
			})
		})
		if err != nil {
			return nil, err
		}
		all = append(outcomes, all...)
		if len(all) >= MaxOutcomes {
			return all[len(all)-MaxOutcomes:], nil
		}
	}
	return all, nil
}

// Block returns a block that matches its CID, or ErrMissing.
func (c *Cache) Block(publisher peer.ID, id cid.Cid) ([]byte, error) {
	return c.find(publisher, kindBlock, id, func(block []byte) bool { return schema.CheckBlock(id, block) == nil })
}

// Head returns the encoded signed head that points to an advertisement, or ErrMissing.
func (c *Cache) Head(publisher peer.ID, ad cid.Cid) ([]byte, error) {
	return c.find(publisher, kindHead, ad, func(encoded []byte) bool {
		head, err := schema.DecodeSignedHead(encoded)
		return err == nil && head.Head == ad
	})
}

// find returns the data of the newest matching record that is valid.
func (c *Cache) find(publisher peer.ID, k kind, id cid.Cid, valid func([]byte) bool) ([]byte, error) {
	key := keyOf(k, id.Bytes())
	for _, p := range slices.Backward(c.partsOf(publisher)) {
		at, ok, err := p.locate(key)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		data := make([]byte, at.size)
		err = p.open(func(in io.ReaderAt) error {
			_, err := in.ReadAt(data, int64(at.offset))
			return ignoreEOF(err)
		})
		if err != nil {
			return nil, err
		}
		if valid(data) {
			return data, nil
		}
	}
	return nil, ErrMissing
}

// part is a reader's snapshot of a file or a segment.
type part struct {
	path  string // of a file
	data  []byte // of a segment
	size  int64
	index *index
}

// partsOf returns a publisher's records, oldest first. A segment that is being written can appear twice.
func (c *Cache) partsOf(publisher peer.ID) (parts []part) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ch := c.chains[publisher]; ch != nil {
		for _, f := range ch.files {
			parts = append(parts, part{path: f.path, size: f.size.Load(), index: &f.index})
		}
	}
	if t := c.tails[publisher]; t != nil {
		for _, s := range t.segments {
			parts = append(parts, part{data: s.data, size: int64(len(s.data)), index: s.index})
		}
	}
	return parts
}

// open calls fn with the content of the part. It does nothing for a file that has been deleted.
func (p part) open(fn func(io.ReaderAt) error) error {
	if p.path == "" {
		return fn(bytes.NewReader(p.data))
	}
	in, err := os.Open(p.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer in.Close()
	return fn(in)
}

// index locates the blocks and heads of one part. Repairs are rare, so it is built by the first read.
type index struct {
	mu      sync.Mutex // only readers of the same part wait for it
	records map[uint64]location
	scanned int64 // number of indexed bytes
	used    bool  // since the last call of freeIfUnused
}

type location struct{ offset, size uint32 }

var keySeed = maphash.MakeSeed()

// keyOf returns the key of a record in an index. A collision only makes a block appear to be missing.
func keyOf(k kind, id []byte) uint64 { return maphash.Bytes(keySeed, id) + uint64(k) }

func (p part) locate(key uint64) (at location, ok bool, err error) {
	x := p.index
	x.mu.Lock()
	defer x.mu.Unlock()
	x.used = true
	if x.scanned < p.size {
		if x.records == nil {
			x.records = make(map[uint64]location)
		}
		err := p.open(func(in io.ReaderAt) error {
			return scanRecords(in, x.scanned, p.size, func(r record) {
				if r.kind == kindBlock || r.kind == kindHead {
					x.records[keyOf(r.kind, r.cid)] = location{uint32(r.offset), uint32(r.size)}
				}
			})
		})
		if err != nil {
			return at, false, err
		}
		x.scanned = p.size
	}
	at, ok = x.records[key]
	return at, ok, nil
}

func (x *index) freeIfUnused() {
	if !x.mu.TryLock() {
		return
	}
	defer x.mu.Unlock()
	if !x.used {
		x.records, x.scanned = nil, 0
	}
	x.used = false
}
