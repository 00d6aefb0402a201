package inventory

import (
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

// Unfinished reports whether a publisher has advertisements that are waiting to be applied or reprocessed.
func (c Store) Unfinished(publisher peer.ID) bool { return c.s.Known(publisher).Unfinished() }

// ProviderVersion returns a number that changes when a provider is added or removed, or gets another publisher.
func (c Store) ProviderVersion() uint64 { return c.s.ProviderVersions.Current() }

// Retrying reports whether single advertisements of a publisher, whose content is missing, are being reprocessed.
//
// A request for single advertisements is deleted once they are queued, whereas other
// requests remain until the queue is empty.
func (c Store) Retrying(publisher peer.ID) bool {
	if c.s.Logs != nil {
		return c.s.Logs.IsRetrying(publisher)
	}
	p := c.s.Known(publisher)
	return len(p.Requests.Ads) > 0 || p.Progress.Again > 0 && p.Requests.IsEmpty()
}
