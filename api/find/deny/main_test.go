package deny

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"go.uber.org/goleak"

	"github.com/signpost-index/signpost/api/find"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// mhOf returns the sha2-256 multihash of text.
func mhOf(text string) multihash.Multihash {
	mh, err := multihash.Sum([]byte(text), multihash.SHA2_256, -1)
	if err != nil {
		panic(err)
	}
	return mh
}

// peerOf returns a peer ID that is derived from text.
func peerOf(text string) peer.ID {
	id, err := peer.IDFromBytes(mhOf(text))
	if err != nil {
		panic(err)
	}
	return id
}

// index is a fake Finder with fixed results for each multihash. If err is not nil, every lookup yields it after the results.
type index struct {
	find.Finder
	results map[string][]find.ProviderResult
	err     error
	asked   atomic.Int64
}

func (x *index) Find(_ context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	x.asked.Add(1)
	return func(yield func(find.ProviderResult, error) bool) {
		for _, r := range x.results[string(mh)] {
			if !yield(r, nil) {
				return
			}
		}
		if x.err != nil {
			yield(find.ProviderResult{}, x.err)
		}
	}
}

func (x *index) Provider(_ context.Context, id peer.ID) (*find.ProviderInfo, error) {
	x.asked.Add(1)
	return &find.ProviderInfo{AddrInfo: peer.AddrInfo{ID: id}}, nil
}

func result(provider, contextID string) find.ProviderResult {
	return find.ProviderResult{ContextID: []byte(contextID), Metadata: []byte{0x80, 0x12}, Provider: &peer.AddrInfo{ID: peerOf(provider)}}
}
