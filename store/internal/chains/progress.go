package chains

import (
	"errors"
	"fmt"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store implements the methods of store.Store that concern publishers and their chains.
type Store struct{ s *state.State }

// On returns the Store for s.
func On(s *state.State) *Store { return &Store{s} }

// Progress describes how much of a publisher's chain is applied. Mark is the checkpoint: that ad and all older ads have been processed.
// The lists Applied and Holes contain only ads beyond the checkpoint.
type Progress struct {
	Mark     rows.AdRef // Mark.Ad is undefined if there is no checkpoint yet
	MarkTime time.Time
	// Applied lists up to MaxListed processed ads beyond the checkpoint, in ascending order. AppliedCount is their total number.
	Applied      []rows.AdRef
	AppliedCount int
	// Holes lists up to MaxListed pending ads beyond the checkpoint, in ascending order. Pending is their total number.
	Holes   []rows.AdRef
	Pending int
	// Scans lists up to MaxListed unfinished chain walks, newest first.
	Scans []rows.Scan
}

// Progress returns a publisher's committed progress, which matches what Find sees. It returns the zero Progress
// for an unknown publisher. If the rows cannot be read, it logs the error and also returns the zero Progress.
//
// Filling the lists Progress.Applied and Progress.Holes is expensive while the publisher has a backlog. Use
// ProgressSummary if the lists are not needed.
func (c *Store) Progress(publisher peer.ID) Progress {
	return c.progress(publisher, c.readCommitted, readProgress)
}

// DurableProgress is like Progress, but returns the state that would survive a power loss. Use it to report
// progress to other components of the pool.
func (c *Store) DurableProgress(publisher peer.ID) Progress {
	return c.progress(publisher, c.readDurable, readProgress)
}

// ProgressSummary is like Progress, but leaves Applied and Holes empty. Its cost does not depend on the backlog.
func (c *Store) ProgressSummary(publisher peer.ID) Progress {
	if w, ok := c.cachedProgress(publisher); ok && w.Scans == 0 {
		return summaryOf(w)
	}
	return c.progress(publisher, c.readCommitted, readSummary)
}

// DurableProgressSummary is like DurableProgress, but leaves Applied and Holes empty. Its cost does not depend on the
// backlog.
func (c *Store) DurableProgressSummary(publisher peer.ID) Progress {
	return c.progress(publisher, c.readDurable, readSummary)
}

// cachedProgress returns the in-memory copy of a publisher's progress row. If the row's counters show that there are no rows beyond the
// checkpoint, the caller can avoid taking a snapshot. ok is false if the store is not open, and also during a commit, when the in-memory
// copy may be older than the rows.
func (c *Store) cachedProgress(publisher peer.ID) (w rows.Progress, ok bool) {
	if c.s.Enter() != nil {
		return w, false
	}
	defer c.s.Exit()
	if c.s.Changes.Load()%2 != 0 {
		return w, false
	}
	return c.s.Known(publisher).Progress, true
}

// rowView calls fn with a consistent view of the rows.
type rowView func(fn func(engine.Reader) error) error

// readDurable calls fn with a snapshot of the durable rows.
func (c *Store) readDurable(fn func(engine.Reader) error) error { return c.s.Syncer.Read(fn) }

// readCommitted calls fn with a snapshot of the committed rows.
func (c *Store) readCommitted(fn func(engine.Reader) error) error {
	snap := c.s.Rows.NewSnapshot()
	return errors.Join(fn(snap), snap.Close())
}

// progress reads a publisher's progress, by calling readFn on the snapshot that view provides. After an error, it logs
// the error and returns the zero Progress.
func (c *Store) progress(publisher peer.ID, view rowView, readFn func(engine.Reader, peer.ID) (Progress, error)) (p Progress) {
	if c.s.Enter() != nil {
		return p
	}
	defer c.s.Exit()
	err := view(func(r engine.Reader) (err error) {
		p, err = readFn(r, publisher)
		return err
	})
	if err != nil {
		c.s.Metrics.ReadErrors.Inc()
		c.s.Config.Logger.Warn("read progress", "publisher", publisher, "err", err)
		return Progress{}
	}
	return p
}

func readSummary(r engine.Reader, pub peer.ID) (Progress, error) {
	w, _, err := engine.Get[rows.Progress](r, pub)
	if err != nil {
		return Progress{}, err
	}
	p := summaryOf(w)
	p.Scans, err = ListScans(r, pub, w)
	return p, err
}

// summaryOf returns a Progress without its lists. Like a stored time, its MarkTime has no monotonic clock reading.
func summaryOf(w rows.Progress) Progress {
	return Progress{Mark: w.Mark, MarkTime: w.MarkTime.Round(0), AppliedCount: int(w.Above), Pending: int(w.Pending)}
}

func readProgress(r engine.Reader, pub peer.ID) (Progress, error) {
	p, err := readSummary(r, pub)
	if err != nil {
		return p, err
	}
	p.Applied, err = ListRefs(r, rows.PrefixAbove, pub, p.Mark.Pos, min(p.AppliedCount, records.MaxListed))
	if err != nil {
		return p, err
	}
	p.Holes, err = ListRefs(r, rows.PrefixPending, pub, p.Mark.Pos, min(p.Pending, records.MaxListed))
	return p, err
}

// Publishers returns all publishers that the store knows, in unspecified order.
func (c *Store) Publishers() (ids []peer.ID) {
	c.s.View(func(v state.View) {
		for id, p := range v.Publishers() {
			if p.Known {
				ids = append(ids, id)
			}
		}
	})
	return ids
}

// Newest returns a publisher's known ad with the highest position. This is the progress mark, a completed ad
// above it, or a pending ad. ok is false if no ad is known.
func (c *Store) Newest(publisher peer.ID) (newest rows.AdRef, ok bool, err error) {
	if w, ok := c.cachedProgress(publisher); ok && w.Above == 0 && w.Pending == 0 {
		return w.Mark, w.Mark.Ad.Defined(), nil
	}
	return c.NewestBelow(publisher, rows.MaxPosition+1)
}

// NewestBelow is like Newest, but considers only the ads below a position.
func (c *Store) NewestBelow(publisher peer.ID, below rows.Position) (newest rows.AdRef, ok bool, err error) {
	err = c.s.ReadSnapshot("find newest ad of", publisher, func(r engine.Reader) error {
		w, _, err := engine.Get[rows.Progress](r, publisher)
		if w.Mark.Pos >= below {
			return err
		}
		newest = w.Mark
		for _, prefix := range []byte{rows.PrefixAbove, rows.PrefixPending} {
			ad, lastErr := NewestAd(r, prefix, publisher, newest.Pos, below)
			if err = errors.Join(err, lastErr); ad.Pos > newest.Pos {
				newest = ad
			}
		}
		return err
	})
	return newest, newest.Ad.Defined(), err
}

// NewestAd returns a publisher's newest ad under a prefix. It considers only positions between afterPos and below. The lower bound avoids
// iterating over the Pebble tombstones below the checkpoint, which is slow.
func NewestAd(r engine.Reader, prefix byte, pub peer.ID, afterPos, below rows.Position) (ad rows.AdRef, err error) {
	ads, err := collectRows(engine.ScanBack, r, rows.PeerPosKey(prefix, pub, afterPos+1), rows.PeerPosKey(prefix, pub, below),
		1, rows.DecodeAd)
	if err == nil && len(ads) > 0 {
		ad = ads[0].AdRef
	}
	return ad, err
}

// NewestReadBelow returns the newest ad that the store has read, among those whose position is lower than the given one. It returns the
// checkpoint if no such ad is beyond the checkpoint.
func NewestReadBelow(r engine.Reader, pub peer.ID, w rows.Progress, below rows.Position) (rows.AdRef, error) {
	newest := w.Mark
	for _, prefix := range []byte{rows.PrefixAbove, rows.PrefixPending} {
		ad, err := NewestAd(r, prefix, pub, newest.Pos, below)
		if err != nil {
			return newest, err
		}
		if ad.Pos > newest.Pos {
			newest = ad
		}
	}
	return newest, nil
}

// IsStuck reports whether an attempt to apply a publisher's oldest pending ad has failed.
func IsStuck(r engine.Reader, pub peer.ID, w rows.Progress) (bool, error) {
	start, end := rows.PeerPosKey(rows.PrefixPending, pub, w.Mark.Pos+1), rows.KeyEnd(rows.PeerKey(rows.PrefixPending, pub))
	oldest, err := collectRows(engine.Scan, r, start, end, 1, rows.DecodeAd)
	return len(oldest) > 0 && oldest[0].Trouble.Attempts > 0, err
}

// maxSearchedAds limits the number of processed ads that NewestApplied examines.
const maxSearchedAds = 64

// NewestApplied returns a publisher's newest applied ad beyond the checkpoint. It returns cid.Undef if none of the newest maxSearchedAds
// processed ads was applied. A borrowed ad counts as applied, as it does in the counter rows.Progress.Above.
func NewestApplied(s *state.State, r engine.Reader, pub peer.ID, w rows.Progress) (newest cid.Cid, err error) {
	start, end := rows.PeerPosKey(rows.PrefixAbove, pub, w.Mark.Pos+1), rows.KeyEnd(rows.PeerKey(rows.PrefixAbove, pub))
	searched := 0
	err = engine.ScanBack(r, start, end, func(k, v []byte) error {
		ad, err := rows.DecodeAd(k, v)
		if err != nil {
			return err
		}
		st, _, err := readAdState(s, r, ad.Ad)
		if err != nil {
			return err
		}
		if exchange.OutcomeOf(st.Verdict, st.Reason).CountsAsApplied() {
			newest = ad.Ad
		}
		if searched++; newest.Defined() || searched == maxSearchedAds {
			return engine.ErrStop
		}
		return nil
	})
	return newest, err
}

// NewestDoneHeight returns the height of a publisher's newest processed ad beyond the checkpoint. It finds the height by counting the ads
// from the checkpoint on, and so cannot look past a section of the chain that is still unread. It returns 0 if there is no processed ad
// between the checkpoint and the first such section.
//
// limit bounds the number of rows that each count reads, which has two effects:
//
//   - If more than limit pending ads precede the processed ad, the result is 0.
//   - If there are at least limit processed ads both before and after the first unread section, the result is only an upper bound.
func NewestDoneHeight(r engine.Reader, pub peer.ID, w rows.Progress, limit int) (uint64, error) {
	if w.Above == 0 {
		return 0, nil
	}
	scans, err := ListScans(r, pub, w)
	if err != nil {
		return 0, err
	}
	done, end := w.Above, rows.MaxPosition
	if len(scans) > 0 {
		end = scans[len(scans)-1].Pos
		if done, err = countDoneBelow(r, pub, w, end, limit); err != nil || done == 0 {
			return 0, err
		}
	}
	newest, err := NewestAd(r, rows.PrefixAbove, pub, w.Mark.Pos, end)
	if err != nil || !newest.Ad.Defined() {
		return 0, err
	}
	older, err := collectRows(engine.ScanBack, r, rows.PeerPosKey(rows.PrefixPending, pub, w.Mark.Pos+1),
		rows.PeerPosKey(rows.PrefixPending, pub, newest.Pos), limit+1, rows.DecodeAd)
	if err != nil || len(older) > limit {
		return 0, err
	}
	return w.Height + done + uint64(len(older)), nil
}

// countDoneBelow returns the number of processed ads between the checkpoint and a position. It reads at most the given number of rows on
// each side of the position. If both sides have more rows than that, the result is only an upper bound.
func countDoneBelow(r engine.Reader, pub peer.ID, w rows.Progress, pos rows.Position, limit int) (uint64, error) {
	skip := func(_, _ []byte) (struct{}, error) { return struct{}{}, nil }
	middle := rows.PeerPosKey(rows.PrefixAbove, pub, pos)
	older, err := collectRows(engine.Scan, r, rows.PeerPosKey(rows.PrefixAbove, pub, w.Mark.Pos+1), middle, limit, skip)
	if err != nil || len(older) < limit {
		return uint64(len(older)), err
	}
	newer, err := collectRows(engine.Scan, r, middle, rows.KeyEnd(rows.PeerKey(rows.PrefixAbove, pub)), limit, skip)
	return w.Above - uint64(len(newer)), err
}

// Top returns the highest position in use for a publisher, including positions from before a reset of its
// progress.
func (c *Store) Top(publisher peer.ID) (top rows.Position, err error) {
	if w, ok := c.cachedProgress(publisher); ok && w.Above+w.Pending+w.Again+w.Scans == 0 {
		return max(w.Mark.Pos, w.Epoch), nil
	}
	err = c.s.ReadSnapshot("find highest position of", publisher, func(r engine.Reader) error {
		w, _, err := engine.Get[rows.Progress](r, publisher) // the in-memory copy may be older than the snapshot
		if err == nil {
			top, err = TopWithin(r, publisher, w)
		}
		return err
	})
	return top, err
}

// TopWithin is like Top, but reads from r. w must be the publisher's progress row, as read from r.
func TopWithin(r engine.Reader, pub peer.ID, w rows.Progress) (rows.Position, error) {
	top := max(w.Mark.Pos, w.Epoch)
	for _, prefix := range rows.Counted {
		err := engine.ScanBack(r, rows.PeerPosKey(prefix, pub, top+1), rows.KeyEnd(rows.PeerKey(prefix, pub)), func(k, _ []byte) error {
			_, pos, err := rows.ParsePeerPosKey(prefix, k)
			top = max(top, pos)
			if err == nil {
				err = engine.ErrStop
			}
			return err
		})
		if err != nil {
			return 0, fmt.Errorf("highest position of %s: %w", pub, err)
		}
	}
	return top, nil
}
