package store

import (
	"context"

	"github.com/signpost-index/signpost/store/internal/integrity"
)

// Check reads every row, index bucket and log frame on disk, verifies their checksums and checks that they are
// consistent with each other. It calls fn for each problem, and stops if fn returns an error. Check modifies
// nothing, and the store remains usable while it runs.
//
// To restore damaged postings, call Repair and then reprocess the ads of all publishers. To restore damaged
// rows, use a copy made by Checkpoint, or start with an empty directory.
func (s *Store) Check(ctx context.Context, fn func(Damage) error) error {
	return integrity.Check(ctx, s.state, fn)
}

// Repair discards the damaged parts of the postings index and returns a description of each. It reads the whole index
// once. The store also repairs the index automatically when it encounters damage.
//
// The store remembers which hash ranges may have lost postings. Until MarkWhole is called, a lookup that finds
// nothing in such a range returns ErrLost.
func (s *Store) Repair(ctx context.Context) (taken []Damage, err error) {
	return integrity.Repair(ctx, s.state)
}

// MarkWhole clears the store's record of lost postings. Call it after reprocessing all ads, or to accept that
// some lookups will miss.
func (s *Store) MarkWhole() error { return integrity.MarkWhole(s.state) }

// CheckDir is like Check for a store that is not open. It also calls fn in two more cases: for damage that prevents the
// store from opening, and for an earlier loss of postings that MarkWhole has not cleared. In the second case,
// Damage.Part is "lost".
//
// CheckDir works on a temporary copy inside the directory, using hard links if the file system supports them.
// It returns ErrInUse, ErrOtherSecret, ErrNewerFormat, ErrOldFormat, fs.ErrNotExist if there is no store, or an
// error from fn or the file system. After an error, the check is inconclusive.
func CheckDir(ctx context.Context, cfg Config, fn func(Damage) error) error {
	return integrity.CheckDir(ctx, cfg, fn)
}

// Quarantine repairs a damaged store so that it can be opened. The store must not be open. Damaged parts are never
// deleted, but are moved to quarantineDir, which must not exist yet. A store in which CheckDir finds no damage is left
// unchanged.
//
// Quarantine returns the errors of CheckDir, and ErrCorrupt if the format cannot be read. After an error, the call can
// be retried with a different quarantine directory.
func Quarantine(ctx context.Context, cfg Config, quarantineDir string) (Quarantined, error) {
	return integrity.Quarantine(ctx, cfg, quarantineDir)
}
