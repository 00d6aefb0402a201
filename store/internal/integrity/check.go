package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/wal"
)

// Damage describes a corrupt part of the data directory.
type Damage struct {
	Part string // "rows", "postings" or "log"; CheckDir also reports "format" and "lost"
	What string // human-readable description of the row, bucket or frame
	Err  error  // wraps ErrCorrupt, or is an error from the disk

	table string // name of the damaged file, if Part is "postings"
	fatal bool   // the damage prevents the store from opening
}

func (d Damage) String() string { return fmt.Sprintf("%s: %s: %v", d.Part, d.What, d.Err) }

// Check reads every row, index bucket and log frame on disk, verifies their checksums and consistency, and
// calls fn for each problem.
func Check(ctx context.Context, s *state.State, fn func(Damage) error) error {
	return s.UntilFailure(ctx, "check store", func(ctx context.Context) error { return check(ctx, s, fn) })
}

func check(ctx context.Context, s *state.State, fn func(Damage) error) error {
	inLog, err := checkLog(s)
	if err != nil {
		return err
	}
	for _, d := range inLog {
		if err := fn(d); err != nil {
			return err
		}
	}
	s.ForgetBlocks()
	snap := s.Rows.NewSnapshot()
	defer snap.Close()
	s.RecheckRows(func() bool {
		intact := true
		report := func(d Damage) error {
			intact = false
			return fn(d)
		}
		err = VerifyRows(ctx, s, snap, func(key []byte, err error) error {
			return report(Damage{Part: "rows", What: fmt.Sprintf("row %q", key), Err: err})
		})
		if intact && err == nil { // otherwise a damaged block would be reported twice
			err = verifyRowTables(ctx, s, nil, nil, report)
		}
		return intact && err == nil
	})
	if err != nil {
		return err
	}
	return s.Index.Check(ctx, func(d postings.Damage) error { return fn(postingsDamage(d)) })
}

func postingsDamage(d postings.Damage) Damage {
	what := fmt.Sprintf("table %s, hashes %x to %x", d.Table, d.First, d.Last)
	if d.None {
		what = fmt.Sprintf("table %s, no postings", d.Table)
	}
	return Damage{Part: "postings", What: what, Err: d.Err, table: d.Table}
}

// Repair replaces the damaged files of the postings index, and returns the damage that it found. If the log is
// damaged, Repair flushes both databases and drops all log segments except the newest.
func Repair(ctx context.Context, s *state.State) (taken []Damage, err error) {
	err = s.UntilFailure(ctx, "repair store", func(ctx context.Context) error {
		if taken, err = repairLog(ctx, s); err != nil {
			return err
		}
		found, err := s.Index.Salvage(ctx)
		for _, d := range found {
			taken = append(taken, postingsDamage(d))
		}
		return err
	})
	return taken, err
}

// MarkWhole clears the store's record of lost postings.
func MarkWhole(s *state.State) error {
	return s.Write("mark store as complete", nil, func() error { return cmp.Or(s.Index.MarkWhole(), s.Disk.Err()) })
}

func checkLog(s *state.State) ([]Damage, error) {
	err := s.WithoutTruncation(func() error {
		return s.Log.Replay(0, func(wal.Pos, byte, []byte) error { return nil })
	})
	if errors.Is(err, wal.ErrCorrupt) || database.IsDamage(err) {
		return []Damage{{Part: "log", What: "frames", Err: err}}, nil
	}
	return nil, err
}

// repairLog empties the log if it is damaged, and returns the damage. An open store has the log's content in memory.
func repairLog(ctx context.Context, s *state.State) ([]Damage, error) {
	found, err := checkLog(s)
	if len(found) == 0 {
		return nil, err
	}
	s.Config.Logger.Error("truncating a damaged log; nothing is lost", "err", found[0].Err)
	if err := s.Log.Rotate(); err != nil { // the active segment cannot be dropped
		return found, err
	}
	return found, s.TruncateLog(ctx, true)
}
