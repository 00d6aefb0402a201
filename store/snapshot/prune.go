package snapshot

import (
	"context"
	"path"

	"golang.org/x/sync/errgroup"
)

// prune removes all but the newest cfg.Keep snapshots, and then the files that no remaining snapshot references.
// Manifests are removed first, so an interruption never leaves a snapshot with missing files. If a remaining
// manifest cannot be read, no files are removed.
func (t *taker) prune(ctx context.Context) error {
	if t.cfg.Keep <= 0 {
		return nil
	}
	over := max(0, len(t.ids)-t.cfg.Keep)
	for _, id := range t.ids[:over] {
		if err := t.place.Remove(ctx, manifestName(id)); err != nil {
			return err
		}
		t.taken.Removed++
	}
	t.ids = t.ids[over:]
	if err := t.place.flush(); err != nil {
		return err
	}
	named := make(map[string]bool)
	for _, id := range t.ids {
		m, err := readManifest(ctx, t.place, id)
		if err != nil {
			return err
		}
		for _, f := range m.Files {
			named[f.SHA256] = true
		}
	}
	if err := t.cfg.Held(ctx); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for name := range t.storedSizes {
		if named[name] {
			continue
		}
		t.taken.RemovedFile++
		g.Go(func() error { return t.place.Remove(ctx, path.Join(filesDir, name)) })
	}
	return g.Wait()
}
