package snapshot

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/internal/network/objects"
	"github.com/signpost-index/signpost/internal/network/s3client"
)

// leaseCheckInterval is how often pruning checks its lease. The next holder of the lease may reuse a file that is about to be removed.
const leaseCheckInterval = 5 * time.Second

// markUploaded records that Signpost stores the file with the given checksum. A name does not prove that, because other
// programs also name files by their checksums. The marker is written before the file and removed after it.
func (t *taker) markUploaded(ctx context.Context, sum string) error {
	// The marker has content because some servers reject empty objects.
	return t.place.put(ctx, strings.NewReader("\n"), func(string) string { return path.Join(markersDir, sum) })
}

// PruneFrom removes old snapshots as Take does, but counts cfg.Keep from the given one. It returns the number of removed snapshots.
// cfg.Held and cfg.Logger are required. It is internal to Signpost, and may change.
func PruneFrom(ctx context.Context, cfg TakeConfig, complete backupfile.CompleteID) (int, error) {
	p, err := openPlace(ctx, cfg.URL, objects.Config{Write: true}, transferPatience, cfg.Logger)
	if err != nil {
		return 0, err
	}
	defer p.Close()
	t := &taker{cfg: cfg, place: p, taken: Taken{Manifest: Manifest{ID: string(complete)}}}
	if t.ids, err = listIDs(ctx, p); err != nil {
		return 0, err
	}
	if t.stored, err = p.list(ctx, filesDir); err != nil {
		return 0, err
	}
	err = t.prune(ctx)
	return t.taken.Removed, err
}

// prune removes all but the newest cfg.Keep snapshots of this node, and then the files that Signpost stored and that no
// remaining snapshot references. Manifests are removed first, so an interruption never leaves a snapshot with missing
// files.
func (t *taker) prune(ctx context.Context) error {
	if t.cfg.Keep <= 0 {
		return nil
	}
	expired, needed, err := t.findExpired(ctx)
	if s3client.IsArchived(err) { // the files that the snapshot needs are unknown
		t.cfg.Logger.Warn("no old snapshots are removed while a manifest is archived; exempt "+manifestsDir+"/ from the lifecycle rule",
			"err", err)
		return nil
	}
	if err != nil {
		return err
	}
	marked, err := t.place.list(ctx, markersDir)
	if err != nil {
		return err
	}
	// For the files of earlier releases, which have no markers, the expired manifests are the only proof of ownership.
	for sum, isNeeded := range needed {
		if _, ok := marked[sum]; ok || isNeeded {
			continue
		}
		if err := t.markUploaded(ctx, sum); err != nil {
			return err
		}
		marked[sum] = objects.Info{}
	}
	for _, id := range slices.Backward(expired) {
		if err := t.place.remove(ctx, manifestName(id)); err != nil {
			return err
		}
		t.taken.Removed++
	}
	if err := errors.Join(t.place.flush(), t.cfg.Held(ctx)); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	leaseChecked := time.Now()
	for sum := range marked {
		if needed[sum] || !isSum(sum) {
			continue
		}
		if time.Since(leaseChecked) > leaseCheckInterval {
			if err := t.cfg.Held(ctx); err != nil {
				return errors.Join(g.Wait(), err)
			}
			leaseChecked = time.Now()
		}
		_, stored := t.stored[sum]
		if stored {
			t.taken.RemovedFile++
		}
		g.Go(func() error {
			if stored {
				if err := t.place.remove(ctx, path.Join(filesDir, sum)); err != nil {
					return err
				}
			}
			return t.place.remove(ctx, path.Join(markersDir, sum))
		})
	}
	return g.Wait()
}

// findExpired returns the IDs of the snapshots to remove, newest first. needed has an entry for the checksum of every
// file in any snapshot, which is true if a remaining snapshot references the file.
//
// A file that is not a valid manifest never expires, because it may not be ours. If it is recent enough to be retained,
// findExpired fails, because the files that it needs are unknown.
func (t *taker) findExpired(ctx context.Context) (expired []string, needed map[string]bool, err error) {
	needed = make(map[string]bool)
	kept := 0
	for _, id := range slices.Backward(t.ids) {
		m, err := readManifest(ctx, t.place, id)
		if errors.Is(err, ErrDamaged) && kept == t.cfg.Keep {
			t.cfg.Logger.Warn("not removing a file that is not a valid manifest", "file", manifestName(id), "err", err)
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		remains := true
		switch {
		case m.Node != t.cfg.Head.Node, id > t.taken.Manifest.ID:
		case kept < t.cfg.Keep:
			kept++
		default:
			remains = false
			expired = append(expired, id)
		}
		for _, f := range m.Files {
			if f.Bytes > 0 {
				needed[f.SHA256] = needed[f.SHA256] || remains
			}
		}
	}
	return expired, needed, nil
}
