package chains

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// The ledger has one row per ad, keyed by a hash of the ad's CID. The row records the ad's outcome and position; the checkpoint is stored
// separately. Entries are kept indefinitely, because each uses only about 35 bytes on disk.

// SetLedger records the outcome of an ad in the ledger, and attributes the ad to the publisher pub. The parameter prior must be the ad's
// current entry, as returned by Ledger.
func SetLedger(t *state.Tx, pub peer.ID, ad rows.AdRef, v rows.Verdict, reason string, prior rows.Ledger) error {
	n, err := t.MakeNumber(pub)
	if err != nil {
		return err
	}
	w := rows.Ledger{Publisher: n, Pos: ad.Pos, Verdict: v, Time: time.Now(), Reason: rows.CutReason(reason)}
	return PutLedger(t, t.State.KeySecret.LedgerKey(ad.Ad), pub, w, prior)
}

// Ledger returns the ledger entry (stored outcome) of an ad, and the publisher that the entry is attributed to. ok is
// false if there is no entry, or if that publisher's progress was reset after the entry was written.
func Ledger(t *state.Tx, ad cid.Cid) (w rows.Ledger, by peer.ID, ok bool, err error) {
	return LedgerAt(t, t.State.KeySecret.LedgerKey(ad))
}

// NoteImported records that the content of the advertisement with this ledger key was imported.
//
// storetheindex does not store which chain an advertisement belongs to, so a new entry names the pseudo publisher
// rows.Imported. Only AdState returns these entries. Transactions ignore them, and overwrite them when the
// advertisement is found in a chain.
//
// An entry already exists if the import has made this advertisement a publisher's checkpoint. That entry keeps its publisher and
// position.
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
	entry.Reason = exchange.ImportedReason
	entry.Time = time.Time{}
	return t.Set(key, rows.Encode(&entry))
}

// LedgerAt is like Ledger, but takes the key of the entry.
func LedgerAt(t *state.Tx, key []byte) (w rows.Ledger, by peer.ID, ok bool, err error) {
	if w, ok, err = engine.GetRow(t.Batch, key, rows.Decode[rows.Ledger]); err != nil || !ok {
		return rows.Ledger{}, "", false, err
	}
	if by, err = t.State.Peers.Name(t.Batch, w.Publisher); err != nil || by == rows.Imported || w.Pos <= t.Progress(by).Epoch {
		return rows.Ledger{}, "", false, err
	}
	return w, by, true, nil
}

// LedgerIfUnknown writes a ledger entry unless the ad already has a final outcome, which may come from another
// publisher's chain.
func LedgerIfUnknown(t *state.Tx, pub peer.ID, ad rows.AdRef, v rows.Verdict) error {
	w, _, ok, err := Ledger(t, ad.Ad)
	if err != nil || ok && (w.Verdict != rows.Pending || v == rows.Pending) {
		return err
	}
	return SetLedger(t, pub, ad, v, "", w)
}

// AdState returns the processing status of an ad. ok is false if the store does not know the ad.
//
// If the ad is in the chains of several publishers, the status is normally that of the latest commit. The exception is
// an ad that is Applied or Superseded in one publisher's chain. Commits for other publishers do not replace that status
// while the ad remains done in that chain.
func (c *Store) AdState(ad cid.Cid) (st AdState, ok bool, err error) {
	// Read from one snapshot, to avoid seeing only half of a concurrent commit, which changes the ledger entry and also
	// deletes the pending row.
	err = c.s.ReadSnapshot("read state of ad", ad, func(r engine.Reader) (err error) {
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

// InChain reports whether AdState would attribute an ad to the given publisher's chain. A chain walk calls InChain for
// each ad, and then records the ad. InChain reads within a transaction, which loads the ad's row into the row cache, so
// recording the ad needs no second database read.
func (c *Store) InChain(publisher peer.ID, ad cid.Cid) (found bool, err error) {
	if err := c.s.Enter(); err != nil {
		return false, err
	}
	defer c.s.Exit()
	if rows.CheckCID("ad", ad) != nil {
		return false, nil
	}
	err = c.s.Read(func(t *state.Tx) (err error) {
		_, found, err = LedgerEntry(t, publisher, ad)
		return err
	})
	return found, engine.Named("read state of ad", ad, err)
}

// readAdState reads an ad's status from r. The status normally has the outcome in the ad's ledger entry. However, SetMark and DropAgain
// stop waiting for ads without updating their entries, which therefore still say Pending. readAdState reports such ads as MarkedDone.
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

// AppliedBy returns the publisher in whose chain the store applied this exact ad. ok is true only if the ad's content
// is still present, which requires that:
//
//   - the ad's ledger entry is Applied,
//   - the ad's record has metadata, and
//   - one of the record's generations (groups of postings) covers the ad's position.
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

// AppliedByOther reports whether an ad is already Applied or Superseded in the chain of a publisher other than pub. The
// caller supplies the ad's ledger entry. If the result is true, the caller must not overwrite the entry, because the
// entry records where the content came from.
func AppliedByOther(t *state.Tx, pub peer.ID, ad cid.Cid, entry rows.Ledger, entryPublisher peer.ID) (bool, error) {
	if entryPublisher == pub || (entry.Verdict != rows.Applied && entry.Verdict != rows.Superseded) {
		return false, nil
	}
	if entry.Pos <= t.Progress(entryPublisher).Mark.Pos {
		return true, nil
	}
	return isAbove(t, entryPublisher, rows.AdRef{Ad: ad, Pos: entry.Pos})
}

// ledgerPending sets an ad's outcome to Pending when the ad is queued for reprocessing. It changes nothing if the
// outcome is Applied, or if AppliedByOther reports true for the ad.
func ledgerPending(t *state.Tx, pub peer.ID, ad rows.AdRef) error {
	w, by, _, err := Ledger(t, ad.Ad)
	if err != nil || w.Verdict == rows.Applied {
		return err
	}
	if others, err := AppliedByOther(t, pub, ad.Ad, w, by); err != nil || others {
		return err
	}
	return SetLedger(t, pub, ad, rows.Pending, "", w)
}

// LedgerEntry returns the ledger entry of an ad, and reports whether the entry is valid and belongs to the
// chain of pub.
func LedgerEntry(t *state.Tx, pub peer.ID, ad cid.Cid) (rows.Ledger, bool, error) {
	w, by, ok, err := Ledger(t, ad)
	return w, ok && by == pub, err
}

// AdState is the processing status of one advertisement: its ledger entry and its retry state.
type AdState struct {
	Publisher peer.ID
	Pos       rows.Position
	Verdict   rows.Verdict
	Reason    string
	// Time is when the status last changed. It is zero if the ad is MarkedDone because SetMark skipped it.
	Time time.Time

	Trouble rows.Trouble // retry state, if the ad is waiting to be applied
	Durable bool         // this status would survive a power loss

	// IsElsewhere and Change are the same as in reconcile.Status.
	IsElsewhere bool
	Change      segment.Name
}

// Indexed reports whether the ad was applied to this store.
func (a AdState) Indexed() bool { return a.Verdict == rows.Applied }
