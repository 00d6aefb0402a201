package load

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/offchain"
	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// An advertisement that one store has applied and another cannot fetch is off-chain content, like an import. It gets a name, and
// the pool then counts, copies and protects it like any other off-chain part.

// LedgerKey implements storeapi.Bulk.
func (c Store) LedgerKey(ad cid.Cid) []byte { return c.s.KeySecret.LedgerKey(ad)[1:] }

// keysPerRead limits how long Applied keeps other transactions waiting.
const keysPerRead = 256

// Applied implements storeapi.Bulk.
func (c Store) Applied(publisher peer.ID, keys [][]byte) (applied [][]byte, err error) {
	if err := c.s.Enter(); err != nil {
		return nil, err
	}
	defer c.s.Exit()
	for batch := range slices.Chunk(keys, keysPerRead) {
		err := c.s.Read(func(t *state.Tx) error {
			for _, key := range batch {
				entry, by, known, err := chains.LedgerAt(t, append([]byte{rows.PrefixLedger}, key...))
				if err != nil {
					return err
				}
				if known && by == publisher && entry.Verdict == rows.Applied {
					applied = append(applied, key)
				}
			}
			return nil
		})
		if err != nil {
			return nil, engine.Named("compare the ledger of", publisher, err)
		}
	}
	return applied, nil
}

// NameUnserved implements storeapi.Bulk.
func (c Store) NameUnserved(publisher peer.ID, keys [][]byte) (string, error) {
	sum := sha256.Sum256(bytes.Join(slices.SortedFunc(slices.Values(keys), bytes.Compare), nil))
	var name rows.ChainID
	copy(name[:], append([]byte(offchain.UnservedPrefix), sum[:]...))
	named := true
	err := c.s.AdministerPeer("name the unserved content of", publisher, func(t *state.Tx) error {
		before := t.Publisher(publisher).Runs
		after := before.WithLeft([]rows.ChainID{name})
		if slices.Equal(before.LeftNames(), after.LeftNames()) {
			named = slices.Contains(before.LeftNames(), name)
			return engine.ErrStop
		}
		t.ChangePublisher(publisher).Runs = after
		return nil
	})
	if err == nil && !named {
		err = errors.New("the chain has no room for another off-chain part")
	}
	return storeapi.FormatNames([]rows.ChainID{name})[0], err
}
