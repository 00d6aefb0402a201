package engine

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// idAllocator allocates record IDs, starting at 1. An ID that is on disk is never allocated again, even after a crash.
//
// IDs are reserved in blocks, and each reservation is logged before or together with the first use of the block.
// Recovery replays a prefix of the log, so if a use of an ID survives a crash, the reservation does too. DB.txMu guards
// the allocator.
type idAllocator struct {
	next, reserved uint64
}

const idBlock = 1024

func (a *idAllocator) load(r pebble.Reader) error {
	id, _, err := GetRow(r, []byte(rows.KeyNextID), rows.DecodeSeq)
	if err != nil {
		return fmt.Errorf("load record IDs: %w", err)
	}
	a.reserved = max(id, 1)
	a.next = a.reserved
	return nil
}

// NewID allocates a record ID, reserving a new block in the transaction if necessary. If the transaction is not
// committed, its IDs remain available.
func (t *Tx) NewID() (uint64, error) {
	if t.ids.next == t.ids.reserved {
		t.ids.reserved += idBlock
		if err := t.Set([]byte(rows.KeyNextID), binary.BigEndian.AppendUint64(nil, t.ids.reserved)); err != nil {
			return 0, err
		}
	}
	t.ids.next++
	return t.ids.next - 1, nil
}
