package inventory

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// maxEmptyRecords limits the records that HasContent reads, because it serves a public API.
const maxEmptyRecords = 1000

// HasContent reports whether any record of a provider has both metadata and multihashes. It reads a bounded number of
// records, and returns true if there are more.
func (c Store) HasContent(provider peer.ID) (found bool, err error) {
	err = c.s.ReadSnapshot("look for content of", provider, func(r engine.Reader) error {
		var number uint32
		err := c.s.Read(func(t *state.Tx) (err error) {
			number, err = t.ProviderNumber(provider)
			return err
		})
		if err != nil || number == 0 {
			return err
		}
		read := 0
		return engine.ScanPrefix(r, rows.NumberKey(rows.PrefixContext, number), func(_, value []byte) error {
			id, err := rows.DecodeID(value)
			if err != nil {
				return err
			}
			rec, _, err := records.ReadRecord(r, id)
			read++
			found = rec.Held() && (rec.Own.ID != 0 || rec.Others > 0) || read > maxEmptyRecords
			if err == nil && found {
				return engine.ErrStop
			}
			return err
		})
	})
	return found, err
}

// WasDeleted reports whether Store.RemoveProvider has deleted content of a provider since the store last started the publisher's
// chain from scratch.
func (c Store) WasDeleted(publisher, provider peer.ID) (deleted bool, err error) {
	progress := c.s.Known(publisher).Progress
	err = c.s.ReadSnapshot("look for a deletion of", provider, func(r engine.Reader) error {
		number, renumbered, err := engine.GetRow(r, rows.PeerKey(rows.PrefixRenumbered, provider), rows.Decode[rows.Number])
		deleted = renumbered && (progress.Epoch == 0 || uint64(number) > progress.LastPeerAtRelease)
		return err
	})
	return deleted, err
}

// Counts returns the length of Store.Publishers, and the sum of their Progress.Pending.
func (c Store) Counts() (publishers, pendingAds int) {
	c.s.View(func(v state.View) {
		publishers = v.NumKnown()
		for _, p := range v.Unfinished() {
			pendingAds += int(p.Progress.Pending)
		}
	})
	return publishers, pendingAds
}

// ProviderVersion returns a number that changes when a provider is added or removed, or gets another publisher.
func (c Store) ProviderVersion() uint64 { return c.s.ProviderVersions.Current() }

// Retrying reports whether advertisements at or below a publisher's checkpoint are waiting to be fetched again. It overlooks such work
// while newer work is waiting too, which the reports show anyway.
func (c Store) Retrying(publisher peer.ID) bool {
	head := c.reader.Logs.Head(publisher)
	isWaiting := head.Reading.NeedsHead || head.Queued[rows.Unread]+head.Queued[rows.Unstored] > 0
	return isWaiting && !head.Refill && head.Reading.Checkpoint.Defined() && head.Reading.Checkpoint == head.Reading.Newest
}

// EstimatedHeight returns a publisher's checkpoint and its height. isEstimate is true if the log lacks the older part of the chain.
func (c Store) EstimatedHeight(publisher peer.ID) (mark cid.Cid, height uint64, isEstimate bool) {
	w := c.s.Known(publisher).Progress
	return w.Mark.Ad, w.Height, c.reader.Reading(publisher).IsPartial
}

// Quota returns the store's disk quota.
func (c Store) Quota() engine.Quota { return c.s.Quota }

// SetFreezeReason durably replaces the reason for which the store is frozen. It does nothing if the store is not frozen.
func (c Store) SetFreezeReason(why string) error {
	return c.s.Administer("change the reason of the freeze", func() error {
		return c.s.UpdateWithoutPuts(func(t *state.Tx) error {
			if !t.Committed().Frozen() {
				return nil
			}
			since, _ := t.Committed().LastFreeze()
			return t.Freeze(since, rows.CutReason(why))
		})
	})
}
