package postings

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// Compact moves all buckets into pages, so that a lookup reads a single page, and drops the entries of removed records
// from the regions that it rewrites. It rewrites the index at most once.
func (x *Index) Compact(ctx context.Context) error {
	if err := x.acquireOpen(); err != nil {
		return err
	}
	defer x.releaseOpen()
	if _, err := x.settleEach(ctx, nil, func(_ int, r *regionMeta) (bool, error) { return r.bucketEntries() > 0, nil }); err != nil {
		return fmt.Errorf("compact postings: %w", err)
	}
	return nil
}

// Reclaim rewrites all regions, a few at a time, without dead and duplicate entries. It returns the number of entries
// dropped. An entry is dead if Config.Alive returns false for its ID. If Reclaim succeeds, it has dropped every entry
// that was on disk and dead when the call started. Reclaim can be canceled through ctx at any time and called again,
// and the work done so far is kept. The second argument is ignored.
func (x *Index) Reclaim(ctx context.Context, _ float64) (dropped uint64, err error) {
	if err := x.acquireOpen(); err != nil {
		return 0, err
	}
	defer x.releaseOpen()
	dropped, err = x.settleEach(ctx, nil, func(int, *regionMeta) (bool, error) { return true, nil })
	if err != nil {
		return dropped, fmt.Errorf("reclaim: %w", err)
	}
	return dropped, nil
}

// Checkpoint writes a consistent copy of the durable part of the index to dir. The directory must not exist yet, but
// its parent must exist. The copy can be opened with Open, and contains all Puts up to the position that its Flushed
// method returns. Files are hard-linked if the file system supports it.
func (x *Index) Checkpoint(dir string) error {
	if err := x.acquireOpen(); err != nil {
		return err
	}
	defer x.releaseOpen()
	if err := x.cfg.FS.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make %s: %w", dir, err)
	}
	x.ingesting.Lock() // prevents the deletion of page files while they are being copied
	defer x.ingesting.Unlock()
	to := x.cfg.FS.PathJoin(dir, "buckets")
	err := x.db.Checkpoint(to)
	for _, p := range x.meta.Load().files() {
		if err == nil {
			err = vfs.LinkOrCopy(x.cfg.FS, x.cfg.FS.PathJoin(x.dbDir(), p.name), x.cfg.FS.PathJoin(to, p.name))
		}
	}
	if err != nil {
		return fmt.Errorf("checkpoint postings to %s: %w", dir, err)
	}
	return errors.Join(database.SyncDir(x.cfg.FS, to), database.SyncDir(x.cfg.FS, dir), database.SyncDir(x.cfg.FS, x.cfg.FS.PathDir(dir)))
}
