package chains

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// The ledger has one row for each ad, under a hash of the ad's CID. People read the ledger;
// progress does not depend on it. The store keeps all entries, as one takes about 35 bytes on
// disk.

// SetLedger writes the ledger entry of an ad in the chain of pub.
func SetLedger(t *state.Tx, pub peer.ID, ad rows.AdRef, v rows.Verdict, reason string) error {
	n, err := t.MakeNumber(pub)
	if err != nil {
		return err
	}
	w := rows.Ledger{Publisher: n, Pos: ad.Pos, Verdict: v, Time: time.Now(), Reason: rows.CutReason(reason)}
	return t.Set(t.State.KeySecret.LedgerKey(ad.Ad), rows.Encode(&w))
}

// Ledger returns the ledger entry of an ad, and the publisher in whose chain the ad got it. false: there is
// none, or the store has forgotten that publisher's progress since.
func Ledger(t *state.Tx, ad cid.Cid) (w rows.Ledger, by peer.ID, ok bool, err error) {
	return LedgerAt(t, t.State.KeySecret.LedgerKey(ad))
}

// NoteImported records that the content of the advertisement with this ledger key was imported.
//
// storetheindex does not store which chain an advertisement belongs to, so the entry belongs to
// rows.Imported. Only AdState returns such an entry. Changes ignore it, and replace it when the
// advertisement is found in a chain. The entry of an imported mark keeps its publisher and position.
func NoteImported(t *state.Tx, key []byte) error {
	entry, _, known, err := LedgerAt(t, key)
	if err != nil || known && entry.Verdict != rows.MarkedDone {
		return err
	}
	if !known {
		entry.Pos = 1
		if entry.Publisher, err = t.MakeNumber(rows.Imported); err != nil {
			return err
		}
	}
	entry.Verdict = rows.Applied
	entry.Reason = bulk.ImportedReason
	entry.Time = time.Time{}
	return t.Set(key, rows.Encode(&entry))
}

// LedgerAt is Ledger for the key of an entry.
func LedgerAt(t *state.Tx, key []byte) (w rows.Ledger, by peer.ID, ok bool, err error) {
	if w, ok, err = engine.GetRow(t.Batch, key, rows.Decode[rows.Ledger]); err != nil || !ok {
		return rows.Ledger{}, "", false, err
	}
	if by, err = t.State.Peers.Name(t.Batch, w.Publisher); err != nil || by == rows.Imported || w.Pos <= t.Progress(by).Epoch {
		return rows.Ledger{}, "", false, err
	}
	return w, by, true, nil
}

// ledgerIfUnknown writes an entry unless the ad has one with a verdict other than
// Pending, as it may from the chain of another publisher.
func ledgerIfUnknown(t *state.Tx, pub peer.ID, ad rows.AdRef, v rows.Verdict) error {
	w, _, ok, err := Ledger(t, ad.Ad)
	if err != nil || ok && (w.Verdict != rows.Pending || v == rows.Pending) {
		return err
	}
	return SetLedger(t, pub, ad, v, "")
}

// AdState returns the state of an ad; false if the store does not know it. An ad in the
// chains of several publishers has the state of its last commit. But as long as one of them
// has applied or superseded it, and has it in what is done of its chain, the state is that
// publisher's.
func (c *Store) AdState(ad cid.Cid) (st AdState, ok bool, err error) {
	err = c.s.Look("read state of ad", ad, func(r engine.Reader) (err error) { // an ad just applied has no pending row any more
		if st, ok, err = readAdState(c.s, r, ad); err != nil || !ok {
			return err
		}
		return c.s.Syncer.Read(func(r engine.Reader) error {
			durable, _, err := readAdState(c.s, r, ad)
			st.Durable = durable == st
			return err
		})
	})
	return st, ok && err == nil, err
}

// readAdState reads an ad's row. An ad that was pending when SetMark jumped
// over it, or DropAgain forgot it, still says so in its row.
func readAdState(s *state.State, r engine.Reader, ad cid.Cid) (AdState, bool, error) {
	if rows.CheckCID("ad", ad) != nil {
		return AdState{}, false, nil
	}
	w, ok, err := engine.GetRow(r, s.KeySecret.LedgerKey(ad), rows.Decode[rows.Ledger])
	if err != nil || !ok {
		return AdState{}, false, err
	}
	publisher, err := s.Peers.Name(r, w.Publisher)
	if err != nil {
		return AdState{}, false, err
	}
	p, _, err := engine.Get[rows.Progress](r, publisher)
	if err != nil || w.Pos <= p.Epoch {
		return AdState{}, false, err
	}
	st := AdState{Publisher: publisher, Pos: w.Pos, Verdict: w.Verdict, Reason: w.Reason, Time: w.Time}
	if st.Verdict != rows.Pending && p.Again == 0 {
		return st, true, nil
	}
	done := st.Pos <= p.Mark.Pos
	for _, prefix := range []byte{rows.PrefixPending, rows.PrefixAgain, rows.PrefixAbove} {
		row, _, err := engine.GetRow(r, rows.PeerPosKey(prefix, publisher, st.Pos), rows.Decode[rows.PendingAd])
		switch {
		case err != nil:
			return AdState{}, false, err
		case !ad.Equals(row.Ad):
		case prefix != rows.PrefixAbove:
			st.Trouble = row.Trouble
			return st, true, nil
		default:
			done = true
		}
	}
	if st.Verdict == rows.Pending && done {
		st.Verdict, st.Time = rows.MarkedDone, time.Time{}
	}
	return st, true, nil
}

// Stands tells whether the store has the content of an ad because it applied this very ad,
// and names the publisher in whose chain it did. For an ad without multihashes the answer
// may be false.
//
// Deprecated: use Plan, which tells all that is left to do of an ad.
func (c *Store) Stands(ad cid.Cid, provider peer.ID, contextID []byte) (by peer.ID, ok bool, err error) {
	err = c.s.Look("look for content of ad", ad, func(engine.Reader) error {
		return c.s.Read(func(t *state.Tx) (err error) {
			by, ok, err = AppliedBy(t, ad, provider, contextID)
			return err
		})
	})
	return by, ok, err
}

// AppliedBy tells in whose chain the store has applied this very ad, if its content is still there:
// the ledger says Applied, the record is held, and the generation at the ad's position is there.
func AppliedBy(t *state.Tx, ad cid.Cid, provider peer.ID, ctx []byte) (by peer.ID, ok bool, err error) {
	w, by, _, err := Ledger(t, ad)
	if err != nil || w.Verdict != rows.Applied {
		return "", false, err
	}
	id, rec, err := records.Record(t, provider, ctx)
	if err != nil || !rec.Held() {
		return "", false, err
	}
	gen, ok, err := records.GenerationAt(t, id, rec, w.Publisher, w.Pos)
	if err != nil || !ok || gen.Last < w.Pos {
		return "", false, err
	}
	return by, true, nil
}

// AppliedByOther tells whether an ad's ledger entry w, which is of the chain of by, is that of another
// publisher than pub, and the ad is Applied or Superseded there and counts as done. Such an entry
// stays, whatever becomes of the ad in the chain of pub: it says where the ad's content
// came from.
func AppliedByOther(t *state.Tx, pub peer.ID, ad cid.Cid, w rows.Ledger, by peer.ID) (bool, error) {
	if by == pub || (w.Verdict != rows.Applied && w.Verdict != rows.Superseded) {
		return false, nil
	}
	if w.Pos <= t.Progress(by).Mark.Pos {
		return true, nil
	}
	return isAbove(t, by, rows.AdRef{Ad: ad, Pos: w.Pos})
}

// ledgerPending makes the entry of an ad that is to be applied again pending.
func ledgerPending(t *state.Tx, pub peer.ID, ad rows.AdRef) error {
	w, by, _, err := Ledger(t, ad.Ad)
	if err != nil || w.Verdict == rows.Applied {
		return err
	}
	if others, err := AppliedByOther(t, pub, ad.Ad, w, by); err != nil || others {
		return err
	}
	return SetLedger(t, pub, ad, rows.Pending, "")
}

// LedgerEntry returns the ledger entry of an ad, and whether it is of the chain of pub
// as the store knows the chain now.
func LedgerEntry(t *state.Tx, pub peer.ID, ad cid.Cid) (rows.Ledger, bool, error) {
	w, by, ok, err := Ledger(t, ad)
	return w, ok && by == pub, err
}

// AdState is the ledger entry of one advertisement, with the ad's trouble.
type AdState struct {
	Publisher peer.ID
	Pos       rows.Position
	Verdict   rows.Verdict
	Reason    string
	Time      time.Time    // of the last change; zero for MarkedDone by a mark set above it
	Trouble   rows.Trouble // why an ad that waits could not be applied
	Durable   bool         // this state survives power loss
}

// Indexed tells whether the ad's content is served from this store.
func (a AdState) Indexed() bool { return a.Verdict == rows.Applied }
