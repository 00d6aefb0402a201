package storetest

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// AppliedBy returns the publisher through which the store has the content of an advertisement. ok is false if it has none.
func AppliedBy(s *state.State, ad cid.Cid, provider peer.ID, contextID []byte) (by peer.ID, ok bool, err error) {
	err = s.Read(func(t *state.Tx) (err error) {
		by, ok, err = chains.AppliedBy(t, ad, provider, contextID)
		return err
	})
	return by, ok, err
}

// RemovedAt reports whether the store remembers that the publisher has removed a context at or after a position.
func RemovedAt(s *state.State, publisher, provider peer.ID, contextID []byte, pos rows.Position) (removed bool, err error) {
	err = s.Read(func(t *state.Tx) error {
		_, rec, err := records.Record(t, provider, contextID)
		removed = pos <= rec.SeenList.Of(publisher).Removed
		return err
	})
	return removed, err
}
