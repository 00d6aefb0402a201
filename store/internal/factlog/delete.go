package factlog

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// DeleteIfEmpty deletes the head of a log that has no segments, and reports whether the publisher then has no log. The store thereby loses
// the time that was passed to Forget, so the caller must know that no other member can still send older segments.
func (c *Store) DeleteIfEmpty(st *state.Tx, publisher peer.ID) (bool, error) {
	l := c.logs[publisher]
	if l == nil || len(l.segments) > 0 || l.head.IsUnnamed {
		return l == nil, nil
	}
	st.After(func() {
		delete(c.logs, publisher)
		delete(c.behind, publisher) // without segments, the upkeep's remaining steps would find no rows
	})
	return true, st.Delete(rows.LogKey(rows.PrefixHead, l.number))
}

// ViewIn is like View, as part of a larger transaction. It does not call fn if the publisher has no log.
func (c *Store) ViewIn(st *state.Tx, publisher peer.ID, fn func(*Tx)) error {
	l := c.logs[publisher]
	if l == nil {
		return nil
	}
	return c.newTx(st.Batch, publisher, l).inspect(fn)
}
