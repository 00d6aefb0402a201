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

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
)

// TestNewHeadIsFoundBehindALongBacklog publishes a new ad while an indexer with minimal memory performs the first sync of a long chain. The
// new ad's content must be found within a minute. The chain has 3,000 ads, or 100,000 with SIGNPOST_SOAK=1. Setting SIGNPOST_ADS overrides
// that number, and makes the publisher respond without its artificial delay. For 10,000,000 ads, the publisher needs 9 GiB and an hour.
func TestNewHeadIsFoundBehindALongBacklog(t *testing.T) {
	ads := 3_000
	if harness.Soak() {
		ads = 100_000
	}
	delay := time.Millisecond // limits the sync to 750 ads per second
	if n, err := strconv.Atoi(os.Getenv("SIGNPOST_ADS")); err == nil {
		ads, delay = n, 0
	}
	t.Parallel()
	c := harness.NewChain(t, "long")
	genesis, blocks := longEntries(c, ads)
	w := harness.NewWire(c, delay)
	w.Archive = blocks
	w.Start()
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer", "--freeze-at", "-1",
		"--store-memory", strconv.Itoa(memoryStore), "--ingest-memory", strconv.Itoa(memoryFetch))
	c.Announce(ix.Ingest)
	harness.Eventually(t, "the first ads are in", func() error { return foundIn(ix, longMhs(ads - 1)[1]) })
	fresh := harness.Multihashes("fresh", 10)
	c.Add("fresh", fresh)
	w.Publish(c)
	start := time.Now()
	c.Announce(ix.Ingest)
	harness.Eventually(t, "the new ad is found", func() error { return foundIn(ix, fresh[9]) })
	took := time.Since(start)
	if took > time.Minute {
		t.Errorf("the new ad was found after %v, want a minute at most", took)
	}
	if st, err := harness.GetAdStatus(ix.Ingest, genesis); err != nil || st.Indexed {
		t.Errorf("the backlog was done before the new ad, so nothing is shown: %+v, %v", st, err)
	}
	harness.UntilDurable(t, ix, c, genesis)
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
	if harness.Soak() {
		chunks, keys = 400, 1_000_000
	}
	t.Parallel()
	c := harness.NewChain(t, "large")
	large, tree := harness.Multihashes("large", chunks*harness.BenchChunkSize), harness.Multihashes("tree", keys)
	c.Push(c.Ad("large", c.Entries(large, harness.BenchChunkSize)[0]))
	c.Codec = schema.DagCBOR
	c.Push(c.Ad("tree", hamtEntries(c, tree)))
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer", "--freeze-at", "-1",
		"--store-memory", strconv.Itoa(memoryStore), "--ingest-memory", strconv.Itoa(memoryFetch))
	start := time.Now()
	c.Announce(ix.Ingest)
	harness.UntilDurable(t, ix, c, c.Genesis())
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

// longMhs returns the two multihashes of the n-th ad that chain.long publishes.
func longMhs(n int) []multihash.Multihash { return harness.Multihashes(fmt.Sprint("long ", n), 2) }

// longEntries publishes the given number of ads with two multihashes each. It stores the blocks only in the returned archive and not in
// c, to avoid a second copy of millions of blocks.
func longEntries(c *harness.Chain, ads int) (genesis cid.Cid, blocks *harness.Archive) {
	c.T.Helper()
	blocks = &harness.Archive{At: make(map[[16]byte]harness.Span, 2*ads)}
	put := func(b []byte, err error) cid.Cid {
		if err != nil {
			c.T.Fatal(err)
		}
		link := schema.LinkOf(c.Codec, b)
		blocks.Put(link, b)
		return link
	}
	head := cid.Undef
	for n := range ads {
		ad := c.Ad(fmt.Sprint(n), put((&schema.EntryChunk{Entries: longMhs(n)}).Encode(c.Codec)))
		ad.PreviousID = head
		if err := ad.Sign(c.Key); err != nil {
			c.T.Fatal(err)
		}
		head = put(ad.Encode(c.Codec))
		if n == 0 {
			genesis = head
		}
	}
	c.SetHead(head)
	return genesis, blocks
}

func foundIn(ix *harness.Indexer, mh multihash.Multihash) error {
	got, err := harness.FindJSON(ix.Find, harness.Raw(mh))
	if err == nil && len(got) != 1 {
		err = fmt.Errorf("%s is held by %q", mh.B58String(), got)
	}
	return err
}

// withinMemory checks the daemon's peak memory against its configured budget.
func withinMemory(t *testing.T, ix *harness.Indexer) {
	t.Helper()
	peak, limit := harness.PeakMemory(t, ix.Process), int64(memoryStore+memoryFetch+memoryProcess)
	t.Logf("peak %d MiB, given %d MiB", peak>>20, limit>>20)
	if peak > limit {
		t.Errorf("peak memory %d MiB, above the %d MiB given", peak>>20, limit>>20)
	}
}

// hamtEntries stores a HAMT of the usual shape in DAG-CBOR, and returns its root. It distributes the keys by position instead of by
// hash, which makes no difference to a reader that only enumerates them.
func hamtEntries(c *harness.Chain, mhs []multihash.Multihash) cid.Cid {
	c.T.Helper()
	node := hamtNode(c, mhs)
	b := append([]byte{0xa3}, cborText("hamt")...)
	b = append(b, node...)
	b = append(append(b, cborText("hashAlg")...), 0x18, 0x22)
	b = append(append(b, cborText("bucketSize")...), 3)
	return c.Mem.Put(b, schema.DagCBOR)
}

// hamtNode encodes a node with 256 slots, each of which is a link or a bucket of at most 3 keys.
func hamtNode(c *harness.Chain, mhs []multihash.Multihash) []byte {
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
		link := c.Mem.Put(hamtNode(c, part), schema.DagCBOR).Bytes()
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
