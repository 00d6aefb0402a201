package convert

import (
	"errors"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Import is a new store that is being filled with the data of a storetheindex. It has format 10, in which a record needs no log, so the
// next Open converts it like any older store. All methods are idempotent, so an import can resume after a crash.
type Import struct {
	engine.Store
	s       *state.State
	records *records.Store
}

// OpenImport creates or opens the store of an import.
func OpenImport(cfg engine.Config) (*Import, error) {
	cfg.Unconverted = true
	s := state.New(engine.New(cfg))
	if err := s.Open(s.Load); err != nil {
		return nil, err
	}
	return &Import{Store: s.Store, s: s, records: records.On(s)}, nil
}

// Close makes all changes durable, and closes the store.
func (im *Import) Close() error { return im.s.Close() }

// Find is like the method of store.Store.
func (im *Import) Find(mh multihash.Multihash) ([]records.Value, error) { return im.records.Find(mh) }

// RegisterProvider is like the method of store.Store.
func (im *Import) RegisterProvider(p records.Provider) error { return im.records.RegisterProvider(p) }

// SetPolicy is like the method of store.Store.
func (im *Import) SetPolicy(policy []byte) error { return im.s.SetPolicy(policy) }

// UpdatePublisherState is like the method of store.Store.
func (im *Import) UpdatePublisherState(publisher peer.ID, change func(*rows.PublisherState)) (rows.PublisherState, error) {
	return im.s.UpdatePublisherState(publisher, change)
}

// importedAt is the position of an imported checkpoint.
const importedAt = rows.Position(1) << 32

// SetMark sets a publisher's checkpoint, unless it has one. It must precede the publisher's records, and AddAds.
func (im *Import) SetMark(publisher peer.ID, ad cid.Cid) error {
	if err := rows.CheckCID("advertisement", ad); err != nil {
		return err
	}
	return im.s.Change("set the checkpoint of", publisher, func(t *state.Tx) error {
		if t.Progress(publisher).Mark.Ad.Defined() {
			return nil
		}
		w := t.ChangeProgress(publisher)
		w.Mark, w.MarkTime = rows.AdRef{Ad: ad, Pos: importedAt}, time.Now()
		w.Height = 1 // the older advertisements cannot be counted
		key := t.State.KeySecret.LedgerKey(ad)
		if isShared, err := t.Has(key); err != nil || isShared {
			return err
		}
		number, err := t.MakeNumber(publisher)
		entry := rows.Ledger{Publisher: number, Pos: importedAt, Verdict: rows.MarkedDone, Time: w.MarkTime}
		return errors.Join(err, t.Set(key, rows.Encode(&entry)))
	})
}

// AddAds records that storetheindex has applied some advertisements. It does not store which chain an advertisement belongs to, so all
// except the checkpoints get the pseudo publisher rows.Imported.
func (im *Import) AddAds(ads []cid.Cid) error {
	return im.s.Write("import advertisements", nil, func() error {
		_, err := im.s.Update(func(t *state.Tx) error {
			for _, ad := range ads {
				if err := addImportedAd(t, ad); err != nil {
					return err
				}
			}
			return nil
		})
		return err
	})
}

func addImportedAd(t *state.Tx, ad cid.Cid) error {
	if rows.CheckCID("advertisement", ad) != nil {
		return nil
	}
	key := t.State.KeySecret.LedgerKey(ad)
	entry, known, err := engine.GetRow(t.Batch, key, rows.Decode[rows.Ledger])
	if err == nil && !known {
		entry.Pos = 1
		entry.Publisher, err = t.MakeNumber(rows.Imported)
	}
	if err != nil {
		return err
	}
	entry.Verdict, entry.Reason, entry.Time = rows.Applied, rows.ImportedReason, time.Time{}
	return t.Set(key, rows.Encode(&entry))
}
