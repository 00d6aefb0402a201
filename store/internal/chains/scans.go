package chains

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// AddScanned remembers ads that a walk has passed, newest first (see AddPending), and where
// the walk goes on. from is where it was to go on, 0 if it begins. next is where it goes on
// now, nil if it has come to its end. A walk that would go on at or below the mark has come
// to its end too.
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

// moveScan replaces the scan row at from.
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

// noLongerWaits has the task look for a branch to which the mark can move: a walk before the branch
// has ended, or an ad or a walk before the branch fails.
func noLongerWaits(t *state.Tx, pub peer.ID) {
	if t.Progress(pub).Above > 0 {
		t.After(func() { finishLater(t.State, pub) })
	}
}

// Scans returns the walks of a publisher that have not come to their end, newest first, at
// most MaxListed.
func (c *Store) Scans(publisher peer.ID) (scans []rows.Scan, err error) {
	err = c.s.Look("list scans of", publisher, func(r engine.Reader) (err error) {
		scans, err = ListScans(r, publisher)
		return err
	})
	return scans, err
}

// ListScans returns the walks of a publisher, newest first, at most MaxListed.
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

// SetScanTrouble notes why the walk that goes on at a position could not go on. The zero
// Trouble takes the note away. If there is no such walk it notes nothing.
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

// DropScan forgets the walk that goes on at a position, if there is one. The ads that it has
// passed stay pending.
func (c *Store) DropScan(publisher peer.ID, pos rows.Position) error {
	return c.s.Change("change scan of", publisher, func(t *state.Tx) error { return moveScan(t, publisher, pos, nil) })
}
