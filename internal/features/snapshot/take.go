package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/internal/network/objects"
	"github.com/signpost-index/signpost/internal/network/s3client"
)

// workers is the number of files that are processed concurrently.
const workers = 4

// TakeConfig specifies the source and target of a snapshot. The fields URL, Checkpoint and Head are required. Head is
// the template for the new manifest: Take fills in its Version, ID and Files, and the checksums in State.
type TakeConfig struct {
	URL        string // the backup location, in the syntax of objects.Parse
	Checkpoint string // the directory of a store's checkpoint
	Head       Manifest
	// Private lists secret files to include. It maps IdentityFile or SecretFile to the local path of that file.
	Private map[string]string
	// Keep is the number of snapshots to retain, including the new one. Zero retains all.
	Keep int
	// RateBytes limits copying and verification, in bytes per second. Zero means no limit.
	RateBytes int64
	// Held is an optional function that checks the caller's lease on the checkpoint. It must return an error once the
	// lease is lost. Take then discards the snapshot.
	Held   func(context.Context) error
	Logger *slog.Logger // nil discards log messages
}

// Taken is the result of Take.
type Taken struct {
	Manifest    Manifest
	CopiedFiles int
	CopiedBytes int64
	Removed     int // number of old snapshots removed
	RemovedFile int // number of unreferenced files removed
	Elapsed     time.Duration
}

// taker holds the state of one Take.
type taker struct {
	cfg              TakeConfig
	remote           backupfile.Sources // empty for a local checkpoint
	place            *place
	minVerifiedBytes int64
	ids              []string        // IDs of the existing snapshots, oldest first
	known            map[string]File // files of the newest readable snapshot, by path
	hasLostFiles     bool            // one of those is missing at the backup location, or has the wrong size
	archivedWarning  sync.Once

	mu       sync.Mutex
	stored   map[string]objects.Info // the files in the backup location, by name
	verified map[string]time.Time    // File.Verified, by checksum
	copied   map[string]bool         // checksums of the files that this Take has written
	taken    Taken
}

// Take stores a checkpoint as a new snapshot, copying only the files that the backup location lacks or that prove
// to be damaged, and then prunes old snapshots. After an error there is no new snapshot, unless only the pruning failed.
// A retry reuses the files that were already copied.
func Take(ctx context.Context, cfg TakeConfig) (Taken, error) { return TakeFrom(ctx, cfg, nil) }

// TakeFrom is like Take, but reads the given files instead of cfg.Checkpoint, if there are any. It is internal to Signpost, and may change.
func TakeFrom(ctx context.Context, cfg TakeConfig, remote backupfile.Sources) (Taken, error) {
	return takeVerifying(ctx, cfg, remote, minVerifiedBytes)
}

// takeVerifying implements TakeFrom. It verifies at least minBytes of the files that it reuses.
func takeVerifying(ctx context.Context, cfg TakeConfig, remote backupfile.Sources, minBytes int64) (Taken, error) {
	start := time.Now()
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Held == nil {
		cfg.Held = func(context.Context) error { return nil }
	}
	p, err := openPlace(ctx, cfg.URL, objects.Config{Write: true, RateBytes: cfg.RateBytes}, transferPatience, cfg.Logger)
	if err != nil {
		return Taken{}, fmt.Errorf("take snapshot: %w", err)
	}
	defer p.Close()
	t := &taker{
		cfg: cfg, remote: remote, place: p, minVerifiedBytes: minBytes, verified: make(map[string]time.Time), copied: make(map[string]bool),
	}
	if err := t.take(ctx); err != nil {
		return t.taken, fmt.Errorf("take snapshot: %w", err)
	}
	if err := t.prune(ctx); err != nil {
		return t.taken, fmt.Errorf("snapshot %s is complete, but older snapshots could not be removed: %w", t.taken.Manifest.ID, err)
	}
	t.taken.Elapsed = time.Since(start)
	return t.taken, nil
}

func (t *taker) take(ctx context.Context) (err error) {
	if t.ids, err = listIDs(ctx, t.place); err != nil {
		return err
	}
	if err := t.loadLastManifest(ctx); err != nil {
		return err
	}
	if t.stored, err = t.place.list(ctx, filesDir); err != nil {
		return err
	}
	for _, f := range t.known {
		t.verified[f.SHA256] = f.Verified
		t.hasLostFiles = t.hasLostFiles || f.Bytes > 0 && !t.isStored(f.SHA256, f.Bytes)
	}
	if t.hasLostFiles {
		t.cfg.Logger.Warn("files of the previous snapshot are missing or have the wrong size; verifying all files that are reused")
	}
	m := t.cfg.Head
	m.Version, m.ID = manifestVersion, nextID(m.Time, t.ids)
	m.State = slices.Clone(m.State)
	for n, f := range m.State {
		m.State[n].SHA256 = f.sum()
	}
	if m.Files, err = t.copyAll(ctx); err != nil {
		return err
	}
	if err := m.check(); err != nil {
		return err
	}
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if err := errors.Join(t.place.flush(), t.cfg.Held(ctx)); err != nil {
		return err
	}
	if err := t.place.put(ctx, bytes.NewReader(b), func(string) string { return manifestName(m.ID) }); err != nil {
		return err
	}
	// Check that the caller still has its lease on the checkpoint. If not, another Take may have started, and may have
	// pruned files that this manifest references.
	if err := errors.Join(t.place.flush(), t.cfg.Held(ctx)); err != nil {
		return errors.Join(err, t.place.Remove(context.WithoutCancel(ctx), manifestName(m.ID)))
	}
	t.taken.Manifest, t.ids = m, append(t.ids, m.ID)
	return nil
}

// loadLastManifest loads the file list of the newest readable manifest into t.known, and checks that the manifest
// belongs to this node.
func (t *taker) loadLastManifest(ctx context.Context) error {
	for n := len(t.ids) - 1; n >= 0; n-- {
		m, err := readManifest(ctx, t.place, t.ids[n])
		if s3client.IsArchived(err) {
			t.noteArchived(manifestName(t.ids[n]), err)
			continue
		}
		if errors.Is(err, ErrDamaged) {
			t.cfg.Logger.Warn("an older snapshot cannot be read", "snapshot", t.ids[n], "err", err)
			continue
		}
		if err != nil {
			return err
		}
		if m.Node != t.cfg.Head.Node {
			return fmt.Errorf("%w: %s; give each indexer its own destination", ErrOtherNode, m.Node)
		}
		t.known = make(map[string]File, len(m.Files))
		for _, f := range m.Files {
			t.known[f.Path] = f
		}
		return nil
	}
	return nil
}

// copyAll copies the checkpoint and the secret files to the backup location, and returns their manifest entries.
func (t *taker) copyAll(ctx context.Context) ([]File, error) {
	sources, err := t.cfg.allSources(t.remote)
	if err != nil {
		return nil, err
	}
	files := make([]File, len(sources))
	if err := t.copyMissing(ctx, sources, files); err != nil {
		return nil, err
	}
	damaged, err := t.verifyReused(ctx, files)
	if err != nil {
		return nil, err
	}
	for _, sum := range damaged {
		t.stored[sum] = objects.Info{} // the file exists, but matches no source
	}
	if err := t.copyMissing(ctx, sources, files); err != nil {
		return nil, err
	}
	for n, f := range files {
		files[n].Verified = t.verified[f.SHA256]
	}
	return files, nil
}

// copyMissing copies each source and sets its entry in files, unless that entry already refers to a stored file.
func (t *taker) copyMissing(ctx context.Context, sources []backupfile.Source, files []File) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for n, source := range sources {
		if t.isStored(files[n].SHA256, source.Bytes) {
			continue
		}
		g.Go(func() (err error) {
			if err := ctx.Err(); err != nil {
				return err
			}
			if files[n], err = t.copyOne(ctx, source); err != nil {
				return fmt.Errorf("copy %s: %w", source.Path, err)
			}
			return nil
		})
	}
	return g.Wait()
}

func (t *taker) copyOne(ctx context.Context, source backupfile.Source) (File, error) {
	f := File{Path: source.Path, Bytes: source.Bytes, Changed: source.Changed.UTC()}
	if f.Bytes == 0 {
		f.SHA256 = emptySum
		return f, nil
	}
	if old, ok := t.known[f.Path]; ok && old.Bytes == f.Bytes && old.Changed.Equal(f.Changed) && t.isStored(old.SHA256, f.Bytes) {
		return old, nil
	}
	from, err := source.Open(ctx)
	if err != nil {
		return f, err
	}
	defer from.Close()
	copied := false
	var markErr error
	err = t.place.put(ctx, from, func(sum string) string {
		f.SHA256, copied = sum, !t.isStored(sum, f.Bytes)
		if !copied {
			return ""
		}
		if markErr = t.markUploaded(ctx, sum); markErr != nil {
			return ""
		}
		return path.Join(filesDir, sum)
	})
	if err := errors.Join(err, markErr); err != nil {
		return f, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if copied {
		t.stored[f.SHA256] = objects.Info{SizeBytes: f.Bytes}
		t.copied[f.SHA256], t.verified[f.SHA256] = true, time.Now().UTC()
		t.taken.CopiedFiles++
		t.taken.CopiedBytes += f.Bytes
	}
	return f, nil
}

// isStored reports whether the backup location has a file with the given checksum and size.
func (t *taker) isStored(sum string, sizeBytes int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	info, ok := t.stored[sum]
	return ok && info.SizeBytes == sizeBytes
}
