package apply

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// AdWriter applies one ad. Call Begin, then Put any number of times, then Commit. If the ad's record
// already has metadata, lookups may find the multihashes before Commit; no other effect of the ad is
// visible until then. If an error or a crash prevents the commit, start again with Begin. The result is the
// same as if the ad had been written once.
//
// An AdWriter is not safe for concurrent use. Any number of writers may be active concurrently and commit in any
// order, with two restrictions. An ad must have at most one writer. Two ads of one publisher that write the same
// record must not have writers at the same time.
type AdWriter struct {
	s           *state.State
	incarnation uint64 // value of DB.Incarnation when Begin was called
	ad          records.Ad

	dependsOn  peer.ID         // another publisher whose chain already supplied the ad's content; set by Plan
	prepared   bool            // true once prepare has set w.generation
	generation records.Written // the postings put so far; the ID is 0 if a newer ad removed the record
	// resumable is true if a cursor row exists for the ad. The row stores the resume point within the ad. If the row
	// later disappears, multihashes that were already put may have been lost.
	resumable bool

	ended   bool
	verdict rows.Verdict // the ad's outcome, as recorded by Commit
	fresh   bool         // the record had no metadata before the commit
}

var errEnded = errors.New("ad writer was committed or aborted")

// Begin returns a writer for an ad. It implements store.Store.Begin.
func Begin(s *state.State, ad records.Ad) (*AdWriter, error) {
	if err := s.EnterWrite(); err != nil {
		return nil, err
	}
	defer s.Exit()
	if err := rows.CheckPeer("publisher", ad.Publisher); err != nil {
		return nil, err
	}
	if err := rows.CheckRef(ad.AdRef); err != nil {
		return nil, err
	}
	ad.ContextID = slices.Clone(ad.ContextID)
	ad.Metadata = slices.Clone(ad.Metadata)
	return &AdWriter{s: s, incarnation: s.Incarnation, ad: ad}, nil
}

// Put adds multihashes to the ad's record. It is idempotent, and does not retain mhs or its elements.
//
// If Put returns ErrFrozen, ErrNoSpace or ErrInvalid (for example, because a multihash is too long), nothing
// was added, except that a disk quota may have admitted some of the multihashes.
// After ErrFailed, the caller must restart the ad with Begin.
func (w *AdWriter) Put(mhs []multihash.Multihash) error {
	if err := w.enter(); err != nil {
		return err
	}
	defer w.s.Exit()
	if err := records.CheckMultihashes(mhs); err != nil {
		return err
	}
	err := w.put(mhs)
	if err != nil && !errors.Is(err, engine.ErrFrozen) {
		err = fmt.Errorf("put %d multihashes of ad %s: %w", len(mhs), w.ad.Ad, err)
	}
	return err
}

func (w *AdWriter) put(mhs []multihash.Multihash) error {
	err := w.s.Admit(w.ad.Publisher, len(mhs)*len(postings.Hash{}), func() error { return w.prepare(len(mhs)) })
	if err != nil || w.generation.ID == 0 {
		return err
	}
	n, err := records.PutPostings(w.s, w.ad.Publisher, w.generation.ID, mhs)
	w.generation.Count += n
	return err
}

// prepare finds or creates the ad's generation on the first non-empty Put. A generation is a group of postings that
// share a record ID. Calling prepare first ensures that the generation's row is logged before any posting that uses its
// ID.
func (w *AdWriter) prepare(mhs int) error {
	if w.prepared || mhs == 0 {
		return nil
	}
	if err := records.CheckRecord(w.ad); err != nil {
		return err
	}
	_, err := w.s.Update(func(t *state.Tx) (err error) {
		if err := chains.CheckEpoch(t, w.ad); err != nil {
			return err
		}
		w.generation.ID, w.generation.First, err = records.JoinGeneration(t, w.ad)
		return err
	})
	w.prepared = err == nil
	return err
}

// Abort abandons the ad. Multihashes that were already put remain in the index, and take effect if the ad is
// restarted and committed. Abort does nothing after Commit, so it can be deferred.
func (w *AdWriter) Abort() {
	w.ended = true
}

// Commit makes the ad's effect visible and records the ad as done, in one atomic batch. The commit is durable once
// Durable reaches the returned Seq. Committing an ad a second time changes only its ledger entry (the stored outcome).
// Ads at or below the progress mark must be applied oldest first.
//
// After an error, nothing has changed, and the caller can restart the ad with Begin. After ErrConflict, a restart is
// required, because the multihashes that were put are lost.
//
// Like Put, Commit rejects content with ErrFrozen, even if all Puts preceded the freeze. It still accepts
// removals and updates of metadata and addresses.
func (w *AdWriter) Commit(e records.Effect) (engine.Seq, error) {
	if err := w.enter(); err != nil {
		return 0, err
	}
	defer w.s.Exit()
	if err := w.check(e); err != nil {
		return 0, err
	}
	w.Abort()
	w.verdict = e.Verdict
	seq, err := w.s.Update(func(t *state.Tx) error { return commitAd(t, w, e) })
	if err != nil {
		return 0, fmt.Errorf("commit ad %s of %s: %w", w.ad.Ad, w.ad.Publisher, err)
	}
	w.s.Metrics.Commits.WithLabelValues(w.verdict.String()).Inc()
	return seq, nil
}

// Verdict returns the outcome that Commit recorded, which is either the verdict of the Effect or SkippedFrozen.
func (w *AdWriter) Verdict() rows.Verdict { return w.verdict }

// Fresh reports whether the ad's record had no metadata before the ad was committed. It is valid only after
// Commit.
func (w *AdWriter) Fresh() bool { return w.fresh }

func (w *AdWriter) check(e records.Effect) error {
	allowed := e.Kind == records.EffectNone
	switch e.Verdict {
	case rows.Applied:
		allowed = e.Kind <= records.EffectRemove
	case rows.SkippedFrozen, rows.MarkedDone:
		allowed = allowed || e.Kind == records.EffectMetadata
	case rows.Superseded, rows.Rejected:
	default:
		allowed = false
	}
	if !allowed {
		return fmt.Errorf("verdict %s with effect %d: %w", e.Verdict, e.Kind, rows.ErrInvalid)
	}
	if e.Kind != records.EffectNone || e.Provider != nil {
		if err := records.CheckRecord(w.ad); err != nil {
			return err
		}
	}
	if e.Provider != nil {
		return records.CheckUpdate(*e.Provider)
	}
	return nil
}

// commitAd is the transaction that Commit runs. It advances the publisher's progress mark first, and then writes the
// record and provider rows. The order matters because writing those rows prunes their history of ads up to the mark.
func commitAd(t *state.Tx, w *AdWriter, e records.Effect) error {
	now := time.Now()
	ad := w.ad
	if err := chains.CheckEpoch(t, ad); err != nil {
		return err
	}
	if err := roles.CheckTakes(t, ad, e); err != nil {
		return err
	}
	if e.Verdict == rows.SkippedFrozen { // skipping a reprocessed ad must not discard its existing content
		if missed, err := chains.MissAgain(t, ad.Publisher, ad.AdRef, false); err != nil || missed {
			return err
		}
	}
	if w.dependsOn != "" && e.Kind == records.EffectNone {
		if err := chains.NoteLeaning(t, ad.Publisher, w.dependsOn); err != nil {
			return err
		}
	}
	c := &records.Change{Tx: t, Ad: ad, Again: ad.Pos <= t.Progress(ad.Publisher).Mark.Pos}
	if err := c.LoadRecord(w.generation); err != nil {
		return err
	}
	w.fresh = !c.Rec.Held()
	prior, by, _, err := chains.Ledger(t, ad.Ad)
	if err != nil {
		return err
	}
	skipped := e.Verdict == rows.SkippedFrozen || e.HeldOnly && e.Kind == records.EffectMetadata && w.fresh
	if skipped && prior.Verdict == rows.Rejected && by == ad.Publisher && ad.Pos <= t.StoppedAt(ad.Publisher) {
		// Neither an unfreeze nor the next owner goes back this far. Keep the rejection, so that the ad is still reported
		// as missing and can be retried.
		return chains.DropAgainAt(t, ad.Publisher, ad.Pos)
	}
	recordDone := chains.Done
	if e.Kind == records.EffectRemove {
		recordDone = chains.RemovalDone
		spans, spansErr := chains.SpansReflecting(t, ad.Publisher, ad.Pos, nil)
		ranges, rangesErr := chains.RangesReflecting(t, ad.Publisher, ad.Pos)
		if err := errors.Join(spansErr, rangesErr); err != nil {
			return err
		}
		c.Spared = append(spans, ranges...)
	}
	if !e.HeldOnly && (e.Verdict == rows.Applied || e.Verdict == rows.Superseded) {
		chains.NoteApplying(t, ad.Publisher, ad.AdRef, e.Kind == records.EffectContent)
	}
	known, err := recordDone(t, ad.Publisher, ad.AdRef, now)
	if err != nil {
		return err
	}
	others, err := chains.AppliedByOther(t, ad.Publisher, ad.Ad, prior, by)
	if err != nil {
		return err
	}
	c.Counted = prior.Verdict == rows.Applied && by == ad.Publisher || others && known
	if e.Kind == records.EffectContent && w.generation.Count > 0 {
		t.ChangeProgress(ad.Publisher).Multihashes += w.generation.Count
	}
	if e.HeldOnly || e.Verdict == rows.SkippedFrozen {
		if e, err = c.OnlyHeld(e); err != nil {
			return err
		}
		w.verdict = e.Verdict
		if w.verdict == rows.SkippedFrozen && !known && t.Committed().Frozen() {
			t.ChangePublisher(ad.Publisher).LeftOut++
		}
	}
	if err := c.ChangeRecord(w.generation, e); err != nil {
		return err
	}
	if e.Provider != nil {
		if err := c.Provider(*e.Provider, now); err != nil {
			return err
		}
	}
	if known, err := chains.DropCursor(t, ad.Publisher, ad.Pos); err != nil {
		return err
	} else if w.resumable && !known {
		return engine.ErrConflict
	}
	if err := chains.DropAgainAt(t, ad.Publisher, ad.Pos); err != nil || others {
		return err
	}
	return chains.SetLedger(t, ad.Publisher, ad.AdRef, e.Verdict, e.Reason, prior)
}

// enter calls EnterWrite, unless the writer has been committed or aborted. It returns ErrFailed if the store has
// recovered from a disk failure since Begin, because the recovery may have lost the multihashes that the writer has
// put.
func (w *AdWriter) enter() error {
	if w.ended {
		return errEnded
	}
	if err := w.s.EnterWrite(); err != nil {
		return err
	}
	if w.incarnation != w.s.Incarnation {
		w.s.Exit()
		return fmt.Errorf("ad %s was started before the store recovered, start it again: %w", w.ad.Ad, engine.ErrFailed)
	}
	return nil
}
