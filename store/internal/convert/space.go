package convert

import (
	"errors"
	"fmt"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

const (
	// These are the estimated bytes by which a store grows for each item and each ledger row. BenchmarkConvert measures their sum.
	itemBytes    = 70
	outcomeBytes = 30
	// oldItemBytes is the size of the row that an item has in a pool until it is named.
	oldItemBytes = 80
	// Rows that are not compacted yet take up to twice the growth again. In a large store, the upper levels of the database limit that.
	maxWorkingBytes = 512 << 20
)

// checkSpace returns engine.ErrNoSpace if the conversion is unlikely to fit on the disk. It then gives the directory format 10
// back, because a store that runs out of space halfway cannot be opened by any version until it has more.
func (c *converter) checkSpace(outcomes uint64) error {
	cfg := c.s.Config
	usage, err := cfg.FS.GetDiskUsage(cfg.Dir)
	if err != nil {
		return nil // as in the engine, a file system that does not report its usage is assumed to have room
	}
	items := c.s.CurrentCounts().Records
	err = engine.ScanPrefix(c.s.Rows, []byte{rows.PrefixGeneration}, func(_, _ []byte) error {
		items++
		return nil
	})
	growth := items*itemBytes + outcomes*outcomeBytes
	if cfg.PoolMember {
		growth += items * oldItemBytes
	}
	needed := growth + min(2*growth, maxWorkingBytes+growth/4)
	if err != nil || usage.AvailBytes >= needed {
		return err
	}
	full := fmt.Errorf("%w: %d MiB are free, and about %d MiB are required: free space there, or give the store a larger disk",
		engine.ErrNoSpace, usage.AvailBytes>>20, needed>>20+1)
	if isChanged, err := engine.HasPrefix(c.s.Rows, []byte{rows.PrefixConversion}); err != nil || isChanged {
		return errors.Join(full, err)
	}
	if err := engine.WriteFormat(cfg.FS, cfg.Dir, engine.UnconvertedFormat); err != nil {
		return errors.Join(full, err)
	}
	return fmt.Errorf("%w; until then the store keeps format %d", full, engine.UnconvertedFormat)
}
