package integrity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// verifyRowTables verifies the checksums of all blocks in the tables of the row database whose first key is in [start, end), and calls fn
// for each damaged table. A nil end means no limit.
//
// A scan of the rows does not suffice. It reads no filters, and an open database does not read the footer or the properties of a table
// again. Damage there would appear only when the store or one of its snapshots is opened.
func verifyRowTables(ctx context.Context, s *state.State, start, end []byte, fn func(Damage) error) error {
	levels, err := s.Rows.SSTables()
	if err != nil {
		return err
	}
	for _, table := range slices.Concat(levels...) {
		first := table.Smallest.UserKey
		if bytes.Compare(first, start) < 0 || end != nil && bytes.Compare(first, end) >= 0 {
			continue
		}
		name := table.BackingSSTNum.String() + ".sst"
		err := verifyTable(s, s.Disk.PathJoin(s.Config.Dir, "rows", name))
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil, isMissing(err): // a compaction has replaced it
			continue
		case database.IsEnvironmental(err):
			return err
		}
		if err := fn(Damage{Part: "rows", What: "table " + name, Err: fmt.Errorf("%w: %w", rows.ErrCorrupt, err)}); err != nil {
			return err
		}
	}
	return nil
}

func verifyTable(s *state.State, path string) error {
	r, err := database.OpenTable(s.PebbleOptions(), path)
	if err != nil {
		return err
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}
