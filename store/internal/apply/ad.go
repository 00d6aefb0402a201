package apply

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/postings"
)

// AdWriter applies one advertisement. Package store says how it is used.
type AdWriter struct {
	s    *state.State
	life uint64 // of the store, when the ad was begun
	ad   records.Ad

	leansOn  peer.ID         // the publisher whose chain has the ad's content, if Plan found one
	prepared bool            // written is known
	written  records.Written // id 0: nothing may be added any more
	// resumable: a row says how far the ad is put. If that row is gone, multihashes may be lost.
	resumable bool

	ended   bool
	verdict rows.Verdict // recorded by Commit
	fresh   bool         // the record was not held before
}

var errEnded = errors.New("ad writer was committed or aborted")

// Begin starts writing ad.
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
	return &AdWriter{s: s, life: s.Lives, ad: ad}, nil
}

// Put adds multihashes to the ad's record, and keeps neither mhs nor what it holds.
// Repetition is harmless. After ErrFrozen, ErrNoSpace and ErrInvalid, which says that a
// multihash is too long, nothing was added. After ErrFailed the ad has to be begun again.
func (w *AdWriter) Put(mhs []multihash.Multihash) error {
	if err := w.enter(); err != nil {
		return err
	}
	defer w.s.Exit()
	if err := checkAll(mhs); err != nil {
		return err
	}
	err := w.put(mhs)
	if err != nil && !errors.Is(err, engine.ErrFrozen) {
		err = fmt.Errorf("put %d multihashes of ad %s: %w", len(mhs), w.ad.Ad, err)
	}
	return err
}

func checkAll(mhs []multihash.Multihash) error {
	for _, mh := range mhs {
		if err := records.CheckMultihash(mh); err != nil {
			return err
		}
	}
	return nil
}

func (w *AdWriter) put(mhs []multihash.Multihash) error {
	err := w.s.Admit(w.ad.Publisher, len(mhs)*len(postings.Hash{}), func() error { return w.prepare(len(mhs)) })
	if err != nil || w.written.ID == 0 {
		return err
	}
	buf := putBuffers.Get().(*putBuffer)
	defer buf.release()
	buf.hs = w.s.Index.HashAll(buf.hs[:0], mhs)
	hs := buf.dedupe()
	err = w.s.Admit(w.ad.Publisher, 0, func() error { // the store may have frozen during the hashing
		err := w.s.LogPostings(w.written.ID, hs)
		return cmp.Or(w.s.Disk.Err(), err)
	})
	if err != nil {
		return err
	}
	w.written.Count += uint64(len(hs))
	w.s.Metrics.Puts.Add(float64(len(hs)))
	return nil
}

// prepare finds or makes the generation the ad belongs to, on the first Put.
// Its row is written before any posting that carries its ID.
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
		w.written.ID, w.written.First, err = records.JoinGeneration(t, w.ad)
		return err
	})
	w.prepared = err == nil
	return err
}

// Abort gives the ad up. Multihashes that were Put stay, and count when the ad is begun again.
// Abort after Commit does nothing, so the caller can defer it.
func (w *AdWriter) Abort() {
	w.ended = true
}

// Commit makes the ad's effect visible and records the ad as done, in one atomic batch.
// The commit is durable when Durable has reached the returned number. After an error nothing
// has changed, and the caller can begin the ad again. After ErrConflict the caller must do so,
// as the ad's multihashes are lost. A second commit of an ad changes only its ledger entry.
// Ads at or below the mark have to be applied oldest first.
//
// Commit refuses content with ErrFrozen as Put does, even if all Puts came before the freeze.
// Removals, metadata and addresses go on.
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

// Verdict is the one that Commit recorded: that of its Effect, or SkippedFrozen.
func (w *AdWriter) Verdict() rows.Verdict { return w.verdict }

// Fresh tells, of an ad that was committed, whether its record was not held
// before.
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

// commitAd does everything of one Commit. Progress is worked out before the
// rows are written, as they forget what the mark has passed.
func commitAd(t *state.Tx, w *AdWriter, e records.Effect) error {
	now := time.Now()
	ad := w.ad
	if err := chains.CheckEpoch(t, ad); err != nil {
		return err
	}
	if err := roles.CheckTakes(t, ad, e); err != nil {
		return err
	}
	if e.Verdict == rows.SkippedFrozen { // content that is here stays
		if missed, err := chains.MissAgain(t, ad.Publisher, ad.AdRef, false); err != nil || missed {
			return err
		}
	}
	if w.leansOn != "" && e.Kind == records.EffectNone {
		if err := chains.NoteLeaning(t, ad.Publisher, w.leansOn); err != nil {
			return err
		}
	}
	c := &records.Change{Tx: t, Ad: ad, Again: ad.Pos <= t.Progress(ad.Publisher).Mark.Pos}
	if err := c.LoadRecord(w.written); err != nil {
		return err
	}
	w.fresh = !c.Rec.Held()
	prior, by, _, err := chains.Ledger(t, ad.Ad)
	if err != nil {
		return err
	}
	known, err := chains.Done(t, ad.Publisher, ad.AdRef, now)
	if err != nil {
		return err
	}
	others, err := chains.AppliedByOther(t, ad.Publisher, ad.Ad, prior, by)
	if err != nil {
		return err
	}
	c.Counted = prior.Verdict == rows.Applied && by == ad.Publisher || others && known
	if e.Kind == records.EffectContent && w.written.Count > 0 {
		t.ChangeProgress(ad.Publisher).Multihashes += w.written.Count
	}
	if e.HeldOnly || e.Verdict == rows.SkippedFrozen {
		if e, err = c.OnlyHeld(e); err != nil {
			return err
		}
		w.verdict = e.Verdict
		if w.verdict == rows.SkippedFrozen && !known && t.State.Latched {
			t.ChangePublisher(ad.Publisher).LeftOut++
		}
	}
	if err := c.ChangeRecord(w.written, e); err != nil {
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
	return chains.SetLedger(t, ad.Publisher, ad.AdRef, e.Verdict, e.Reason)
}

// enter is EnterWrite for a writer that has not ended. If the store has recovered from a failure since Begin, enter
// refuses the writer, as its multihashes may be lost.
func (w *AdWriter) enter() error {
	if w.ended {
		return errEnded
	}
	if err := w.s.EnterWrite(); err != nil {
		return err
	}
	if w.life != w.s.Lives {
		w.s.Exit()
		return fmt.Errorf("ad %s was begun before the store recovered, begin it again: %w", w.ad.Ad, engine.ErrFailed)
	}
	return nil
}
