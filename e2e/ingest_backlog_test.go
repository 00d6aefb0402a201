package e2e

import (
	"encoding/binary"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
)

// TestNewHeadIsFoundBehindALongBacklog publishes a new ad while an indexer with minimal memory performs the first sync of a long chain. The
// new ad's content must be found within a minute. The chain has 3,000 ads, or 100,000 with SIGNPOST_SOAK=1. Setting SIGNPOST_ADS overrides
// that number, and makes the publisher respond without its artificial delay. For 10,000,000 ads, the publisher needs 9 GiB and an hour.
func TestNewHeadIsFoundBehindALongBacklog(t *testing.T) {
	ads := 3_000
	if soak() {
		ads = 100_000
	}
	delay := time.Millisecond // limits the sync to 750 ads per second
	if n, err := strconv.Atoi(os.Getenv("SIGNPOST_ADS")); err == nil {
		ads, delay = n, 0
	}
	t.Parallel()
	c := newChain(t, "long")
	genesis, blocks := c.long(ads)
	w := newWire(c, delay)
	w.archive = blocks
	w.start()
	ix := startIndexer(t, workDir(t), "indexer", "--freeze-at", "-1",
		"--store-memory", strconv.Itoa(memoryStore), "--ingest-memory", strconv.Itoa(memoryFetch))
	c.announce(ix.Ingest)
	eventually(t, "the first ads are in", func() error { return foundIn(ix, longMhs(ads - 1)[1]) })
	fresh := multihashes("fresh", 10)
	c.add("fresh", fresh)
	w.publish(c)
	start := time.Now()
	c.announce(ix.Ingest)
	eventually(t, "the new ad is found", func() error { return foundIn(ix, fresh[9]) })
	took := time.Since(start)
	if took > time.Minute {
		t.Errorf("the new ad was found after %v, want a minute at most", took)
	}
	if st, err := getAdStatus(ix.Ingest, genesis); err != nil || st.Indexed {
		t.Errorf("the backlog was done before the new ad, so nothing is shown: %+v, %v", st, err)
	}
	untilDurable(t, ix, c, genesis)
	t.Logf("%d ads in %v, the new one was found after %v", ads, time.Since(start), took)
	for n := 0; n < ads; n += ads / 500 {
		if err := foundIn(ix, longMhs(n)[0]); err != nil {
			t.Fatalf("ad %d: %v", n, err)
		}
	}
	withinMemory(t, ix)
}

// TestLargeAdsStayWithinMemory checks that an indexer with minimal memory stays within its budget while it ingests two large ads. In a soak
// run, one has 400 full entry chunks, and the other has a HAMT with a million keys. In a normal run, both are a tenth of that size.
func TestLargeAdsStayWithinMemory(t *testing.T) {
	chunks, keys := 40, 100_000
	if soak() {
		chunks, keys = 400, 1_000_000
	}
	t.Parallel()
	c := newChain(t, "large")
	large, tree := multihashes("large", chunks*benchChunkSize), multihashes("tree", keys)
	c.push(c.ad("large", c.entries(large, benchChunkSize)[0]))
	c.codec = schema.DagCBOR
	c.push(c.ad("tree", c.hamt(tree)))
	ix := startIndexer(t, workDir(t), "indexer", "--freeze-at", "-1",
		"--store-memory", strconv.Itoa(memoryStore), "--ingest-memory", strconv.Itoa(memoryFetch))
	start := time.Now()
	c.announce(ix.Ingest)
	untilDurable(t, ix, c, c.genesis())
	t.Logf("%d chunks and %d keys in %v", chunks, keys, time.Since(start))
	for n := 0; n < keys; n += keys / 500 {
		if err := foundIn(ix, tree[n]); err != nil {
			t.Fatalf("key %d of the HAMT: %v", n, err)
		}
	}
	for n := 0; n < len(large); n += len(large) / 500 {
		if err := foundIn(ix, large[n]); err != nil {
			t.Fatalf("multihash %d of the large ad: %v", n, err)
		}
	}
	withinMemory(t, ix)
}

// archive stores millions of blocks in a few large allocations, which the garbage collector does not have to scan. A nil archive
// is empty.
type archive struct {
	pieces [][]byte
	at     map[[16]byte]span
}

type span struct{ piece, from, to uint32 }

// archivePiece is the size of each allocation. It is much larger than any block.
const archivePiece = 64 << 20

// archiveKey returns a short key for a base32 CID: its last 16 characters, which are part of the digest.
func archiveKey(resource string) (key [16]byte) {
	copy(key[:], resource[len(resource)-len(key):])
	return key
}

func (a *archive) put(link cid.Cid, b []byte) {
	if n := len(a.pieces); n == 0 || len(a.pieces[n-1])+len(b) > archivePiece {
		a.pieces = append(a.pieces, make([]byte, 0, archivePiece))
	}
	n := len(a.pieces) - 1
	from := len(a.pieces[n])
	a.pieces[n] = append(a.pieces[n], b...)
	a.at[archiveKey(link.String())] = span{uint32(n), uint32(from), uint32(from + len(b))}
}

func (a *archive) get(resource string) ([]byte, bool) {
	if a == nil || len(resource) < 16 {
		return nil, false
	}
	s, ok := a.at[archiveKey(resource)]
	if !ok {
		return nil, false
	}
	return a.pieces[s.piece][s.from:s.to], true
}

// longMhs returns the two multihashes of the n-th ad that chain.long publishes.
func longMhs(n int) []multihash.Multihash { return multihashes(fmt.Sprint("long ", n), 2) }

// long publishes the given number of ads with two multihashes each. It stores the blocks only in the returned archive and not in
// c, to avoid a second copy of millions of blocks.
func (c *chain) long(ads int) (genesis cid.Cid, blocks *archive) {
	c.t.Helper()
	blocks = &archive{at: make(map[[16]byte]span, 2*ads)}
	put := func(b []byte, err error) cid.Cid {
		if err != nil {
			c.t.Fatal(err)
		}
		link := schema.LinkOf(c.codec, b)
		blocks.put(link, b)
		return link
	}
	head := cid.Undef
	for n := range ads {
		ad := c.ad(fmt.Sprint(n), put((&schema.EntryChunk{Entries: longMhs(n)}).Encode(c.codec)))
		ad.PreviousID = head
		if err := ad.Sign(c.key); err != nil {
			c.t.Fatal(err)
		}
		head = put(ad.Encode(c.codec))
		if n == 0 {
			genesis = head
		}
	}
	c.setHead(head)
	return genesis, blocks
}

func foundIn(ix *indexer, mh multihash.Multihash) error {
	got, err := findJSON(ix.Find, raw(mh))
	if err == nil && len(got) != 1 {
		err = fmt.Errorf("%s is held by %q", mh.B58String(), got)
	}
	return err
}

// withinMemory checks the daemon's peak memory against its configured budget.
func withinMemory(t *testing.T, ix *indexer) {
	t.Helper()
	peak, limit := peakMemory(t, ix.process), int64(memoryStore+memoryFetch+memoryProcess)
	t.Logf("peak %d MiB, given %d MiB", peak>>20, limit>>20)
	if peak > limit {
		t.Errorf("peak memory %d MiB, above the %d MiB given", peak>>20, limit>>20)
	}
}

// hamt stores a HAMT of the usual shape in DAG-CBOR, and returns its root. It distributes the keys by position instead of by
// hash, which makes no difference to a reader that only enumerates them.
func (c *chain) hamt(mhs []multihash.Multihash) cid.Cid {
	c.t.Helper()
	node := c.hamtNode(mhs)
	b := append([]byte{0xa3}, cborText("hamt")...)
	b = append(b, node...)
	b = append(append(b, cborText("hashAlg")...), 0x18, 0x22)
	b = append(append(b, cborText("bucketSize")...), 3)
	return c.mem.Put(b, schema.DagCBOR)
}

// hamtNode encodes a node with 256 slots, each of which is a link or a bucket of at most 3 keys.
func (c *chain) hamtNode(mhs []multihash.Multihash) []byte {
	const places = 256
	per := (len(mhs) + places - 1) / places
	b := append([]byte{0x82}, cborHead(2, 32)...)
	for range 32 {
		b = append(b, 0xff)
	}
	b = append(b, cborHead(4, min(places, (len(mhs)+per-1)/per))...)
	for len(mhs) > 0 {
		part := mhs[:min(per, len(mhs))]
		mhs = mhs[len(part):]
		if len(part) <= 3 {
			b = append(b, cborHead(4, len(part))...)
			for _, mh := range part {
				b = append(append(append(b, 0x82), cborHead(2, len(mh))...), mh...)
				b = append(b, 0xf5)
			}
			continue
		}
		link := c.mem.Put(c.hamtNode(part), schema.DagCBOR).Bytes()
		b = append(append(append(b, 0xd8, 0x2a), cborHead(2, len(link)+1)...), 0)
		b = append(b, link...)
	}
	return b
}

func cborHead(major byte, n int) []byte {
	switch {
	case n < 24:
		return []byte{major<<5 | byte(n)}
	case n < 256:
		return []byte{major<<5 | 24, byte(n)}
	}
	return binary.BigEndian.AppendUint16([]byte{major<<5 | 25}, uint16(n))
}

func cborText(s string) []byte { return append(cborHead(3, len(s)), s...) }
