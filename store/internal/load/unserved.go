package load

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/offchain"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// An advertisement that one store has applied and another cannot fetch is off-chain content, like an import. It gets a name, and
// the pool then counts, copies and protects it like any other off-chain part.

// LedgerKey returns the LedgerRow.Key of an advertisement.
func (c Store) LedgerKey(ad cid.Cid) []byte { return c.s.KeySecret.LedgerKey(ad)[1:] }

// keysPerRead limits how long Applied keeps other transactions waiting.
const keysPerRead = 256

// Applied returns those of the ledger keys whose advertisements the store has applied in a publisher's chain.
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

// NameUnserved records that the store has the content of advertisements that another store could not fetch. They become an
// off-chain part, whose name is derived from their ledger keys and is returned as in RoleState.OffChainParts. A copy of
// that part includes all of the publisher's records. The name is durable when NameUnserved returns.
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
	return exchange.FormatNames([]rows.ChainID{name})[0], err
}
