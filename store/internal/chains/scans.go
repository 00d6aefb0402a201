package chains

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// AddScanned records the progress of a chain walk. It adds the visited ads, which must be ordered newest first,
// as AddPending does, and stores the walk's new resume point.
//
// from is the position of the previous resume point, or 0 for a new walk. next is the new resume point, or nil
// if the walk has finished. A walk whose resume point is at or below the progress mark is also finished.
func (c *Store) AddScanned(publisher peer.ID, ads []rows.AdRef, from rows.Position, next *rows.Scan) error {
	if err := checkScanned(ads, next); err != nil {
		return err
	}
	return c.s.Change("add scanned ads of", publisher, func(t *state.Tx) error {
		if err := addPending(t, publisher, ads); err != nil {
			return err
		}
		return moveScan(t, publisher, from, next)
	})
}

func checkScanned(ads []rows.AdRef, next *rows.Scan) error {
	if err := rows.CheckRefs(ads); err != nil {
		return err
	}
	for i := range ads[min(1, len(ads)):] {
		if ads[i+1].Pos >= ads[i].Pos {
			return fmt.Errorf("scanned ad at %d after one at %d: %w", ads[i+1].Pos, ads[i].Pos, rows.ErrInvalid)
		}
	}
	if next == nil {
		return nil
	}
	if err := rows.CheckRef(rows.AdRef{Ad: next.Next, Pos: next.Pos}); err != nil {
		return err
	}
	if next.Depth < 0 {
		return fmt.Errorf("scan of depth %d: %w", next.Depth, rows.ErrInvalid)
	}
	if n := len(ads); n > 0 && next.Pos >= ads[n-1].Pos {
		return fmt.Errorf("scan goes on at %d after an ad at %d: %w", next.Pos, ads[n-1].Pos, rows.ErrInvalid)
	}
	return nil
}

// moveScan replaces the resume point at from with next.
func moveScan(t *state.Tx, pub peer.ID, from rows.Position, next *rows.Scan) error {
	if _, err := drop(t, rows.PrefixScan, pub, from); err != nil {
		return err
	}
	if next == nil || t.Progress(pub).Passed(next.Pos) {
		if from != 0 {
			noLongerWaits(t, pub)
		}
		return nil
	}
	known, err := has(t, rows.PrefixScan, pub, next.Pos)
	if err != nil {
		return err
	}
	return set(t, rows.PrefixScan, pub, next.Pos, known, next)
}

// noLongerWaits asks the background task to check whether the progress mark can now move to a new branch. It is
// called when a chain walk ends, or when an ad or walk fails, because either may have been blocking the move.
func noLongerWaits(t *state.Tx, pub peer.ID) {
	if t.Progress(pub).Above > 0 {
		t.After(func() { finishLater(t.State, pub) })
	}
}

// Scans returns up to MaxListed unfinished chain walks of a publisher, newest first.
func (c *Store) Scans(publisher peer.ID) (scans []rows.Scan, err error) {
	err = c.s.Look("list scans of", publisher, func(r engine.Reader) (err error) {
		scans, err = ListScans(r, publisher)
		return err
	})
	return scans, err
}

// ListScans is like Scans, but reads from r.
func ListScans(r engine.Reader, pub peer.ID) ([]rows.Scan, error) {
	prefix := rows.PeerKey(rows.PrefixScan, pub)
	return collect(engine.ScanBack, r, prefix, rows.KeyEnd(prefix), records.MaxListed, decodeScan)
}

func decodeScan(k, v []byte) (rows.Scan, error) {
	_, pos, err := rows.ParsePeerPosKey(rows.PrefixScan, k)
	if err != nil {
		return rows.Scan{}, err
	}
	w, err := rows.Decode[rows.Scan](v)
	w.Pos = pos
	return w, err
}

// SetScanTrouble stores the retry state of the chain walk that resumes at pos. The zero Trouble clears it.
// SetScanTrouble does nothing if there is no such walk.
func (c *Store) SetScanTrouble(publisher peer.ID, pos rows.Position, trouble rows.Trouble) error {
	return c.s.Change("change scan of", publisher, func(t *state.Tx) error {
		w, ok, err := engine.GetRow(t.Batch, rows.PeerPosKey(rows.PrefixScan, publisher, pos), rows.Decode[rows.Scan])
		if err != nil || !ok {
			return err
		}
		w.Trouble = trouble
		noLongerWaits(t, publisher)
		return set(t, rows.PrefixScan, publisher, pos, true, &w)
	})
}

// DropScan deletes the chain walk that resumes at pos, if there is one. The ads that it has already visited
// remain pending.
func (c *Store) DropScan(publisher peer.ID, pos rows.Position) error {
	return c.s.Change("change scan of", publisher, func(t *state.Tx) error { return moveScan(t, publisher, pos, nil) })
}
