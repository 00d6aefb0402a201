package bench

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
	"github.com/signpost-index/signpost/store"
)

const (
	// fillAd is the number of multihashes in each advertisement that fillStore writes.
	fillAd = 1_000_000
	// fillChunk is the number of multihashes in each call to Put.
	fillChunk = 16 << 10
	// fillSample is the sampling interval for lookups: one in fillSample stored multihashes is looked up.
	fillSample = 997
)

// fillStore writes n multihashes of a provider directly to the store of a stopped indexer, which is much faster than ingesting them over
// HTTP. It returns every oneIn-th multihash as a sample.
func fillStore(t *testing.T, data, secretFile string, provider peer.ID, node, n, oneIn int) []multihash.Multihash {
	t.Helper()
	sample, _ := fillChain(t, data, secretFile, "fills stores", provider, node, n, oneIn)
	return sample
}

// fillChain is like fillStore, but for a given publisher. It also returns the last advertisement, from which the chain can continue.
func fillChain(
	t *testing.T, data, secretFile string, publisher, provider peer.ID, node, n, oneIn int,
) (sample []multihash.Multihash, head cid.Cid) {
	t.Helper()
	secret, err := os.ReadFile(secretFile)
	if err != nil { // no secret exists until the first indexer has started, so create one
		secret = make([]byte, 32)
		if err := os.WriteFile(secretFile, secret, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s, err := store.Open(store.Config{Dir: filepath.Join(data, "store"), Secret: secret, MemoryBytes: 2 << 30})
	if err != nil {
		t.Fatal(err)
	}
	// Put does not retain its argument, so all chunks share one buffer.
	buffer := make([]multihash.Multihash, fillChunk)
	chain := storefill.NewChain(publisher, provider)
	for first := 0; first < n; first += fillAd {
		ad := chain.Next(facts.Addition, fmt.Sprint(node, " ", first), string(harness.Bitswap))
		if err := storefill.Record(s.Reader, publisher, ad); err != nil {
			t.Fatal(err)
		}
		w, err := s.Reader.Begin(publisher, ad.CID)
		if err != nil {
			t.Fatal(err)
		}
		for from, end := first, min(first+fillAd, n); from < end; from += fillChunk {
			mhs := buffer[:min(fillChunk, end-from)]
			for i := range mhs {
				mhs[i] = appendNumbered(mhs[i][:0], node, from+i)
				if (from+i)%oneIn == 0 {
					sample = append(sample, slices.Clone(mhs[i]))
				}
			}
			if err := w.Put(mhs); err != nil {
				t.Fatal(err)
			}
		}
		err = w.Commit()
		w.Close()
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return sample, chain.Head
}

// appendNumbered appends the k-th synthetic multihash to dst. Each value of node, which numbers an indexer, gives a different sequence of
// multihashes.
func appendNumbered(dst multihash.Multihash, node, k int) multihash.Multihash {
	dst = append(dst, multihash.SHA2_256, 32)
	for i := range 4 {
		dst = binary.LittleEndian.AppendUint64(dst, splitMix(uint64(node)<<40|uint64(4*k+i)))
	}
	return dst
}

// splitMix returns the n-th output of SplitMix64 (Steele, Lea and Flood 2014).
func splitMix(n uint64) uint64 {
	z := (n + 1) * 0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}
