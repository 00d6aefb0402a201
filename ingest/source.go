package ingest

import (
	"context"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// FromSource returns a Publisher for an in-process chain, such as an *ipnihttp.Memory. It does not use the network,
// and its Addr is nil.
func FromSource(id peer.ID, src ipnihttp.Source) Publisher { return local{src, id} }

type local struct {
	ipnihttp.Source
	id peer.ID
}

func (l local) ID() peer.ID               { return l.id }
func (l local) Addr() multiaddr.Multiaddr { return nil }
func (l local) Fetch(ctx context.Context, c cid.Cid, _ ipnihttp.Hint, _ *ipnihttp.Budget) (ipnihttp.Block, error) {
	if b, ok := schema.Inlined(c); ok {
		return ipnihttp.Block{Bytes: b}, nil
	}
	b, err := l.Source.Block(ctx, c)
	return ipnihttp.Block{Bytes: b}, err
}
