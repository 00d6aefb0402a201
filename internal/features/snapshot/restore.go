package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/internal/network/objects"
	"github.com/signpost-index/signpost/store"
)

// restoreTempDir is the name of the temporary directory that a restore writes to. Nodes ignore it. It is inside the
// data directory, because the data directory may be a mount point, and renames cannot cross file systems.
const restoreTempDir = "restore.tmp"

const (
	dirMode  = 0o700
	fileMode = 0o600
)

func isMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// RestoreConfig specifies the source and target of a restore. URL and Dir are required.
type RestoreConfig struct {
	URL string
	ID  string // the snapshot to restore; empty means the newest
	Dir string // the data directory, which must be empty or not exist
	// Secret is the pool's index secret. It may be nil if the snapshot includes the secret.
	Secret []byte
	// Identity is the contents of the node's private key file. If Identity is nil and the snapshot contains a key, that
	// key is used.
	Identity []byte
	Logger   *slog.Logger // nil discards log messages
}

// Restored is the result of Restore.
type Restored struct {
	Manifest Manifest
	Elapsed  time.Duration
}

// List returns the manifests of the snapshots at url, oldest first. If some manifests are unreadable, it returns the
// readable ones together with an error.
func List(ctx context.Context, url string) (list []Manifest, err error) {
	p, err := openPlace(ctx, url, objects.Config{}, listPatience, nil)
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	defer p.Close()
	ids, err := listIDs(ctx, p)
	for _, id := range ids {
		m, readErr := readManifest(ctx, p, id)
		if readErr != nil {
			err = errors.Join(err, readErr)
			continue
		}
		list = append(list, m)
	}
	return list, err
}

// Restore creates a data directory from a snapshot. Before writing anything, it checks that this binary supports the
// store format and that the index secret matches. Its errors include ErrNotFound, ErrNotEmpty, ErrDamaged and those of
// package store. After any of these errors, no store has been added to the data directory.
func Restore(ctx context.Context, cfg RestoreConfig) (Restored, error) {
	start := time.Now()
	p, err := openPlace(ctx, cfg.URL, objects.Config{}, transferPatience, cfg.Logger)
	if err != nil {
		return Restored{}, fmt.Errorf("restore: %w", err)
	}
	defer p.Close()
	m, err := choose(ctx, p, cfg.ID)
	if err == nil {
		err = restore(ctx, p, m, cfg)
	}
	if err != nil {
		return Restored{Manifest: m}, fmt.Errorf("restore from %s: %w", text.Name(cfg.URL), err)
	}
	return Restored{Manifest: m, Elapsed: time.Since(start)}, nil
}

func choose(ctx context.Context, p *place, id string) (m Manifest, err error) {
	ids, err := listIDs(ctx, p)
	if err != nil {
		return m, err
	}
	if id == "" {
		if len(ids) == 0 {
			return m, fmt.Errorf("%w: there is none", ErrNotFound)
		}
		id = ids[len(ids)-1]
	}
	if idOf(id+".json") == "" {
		return m, fmt.Errorf("%w: %q is not a snapshot ID", ErrNotFound, id)
	}
	return readManifest(ctx, p, id)
}

func restore(ctx context.Context, p *place, m Manifest, cfg RestoreConfig) error {
	if err := store.CheckFormat(m.Format); err != nil {
		return fmt.Errorf("snapshot %s: %w", m.ID, err)
	}
	unkeyed := m.Secret == store.SecretID(nil) // the store was created without a secret, and needs none
	if !unkeyed && cfg.Secret != nil && store.SecretID(cfg.Secret) != m.Secret {
		return fmt.Errorf("snapshot %s: %w", m.ID, store.ErrOtherSecret)
	}
	if !unkeyed && cfg.Secret == nil && !m.Has(SecretFile) {
		return fmt.Errorf("snapshot %s: %w", m.ID, ErrNoSecret)
	}
	if err := checkEmpty(cfg.Dir); err != nil {
		return err
	}
	given := map[string][]byte{SecretFile: cfg.Secret, IdentityFile: cfg.Identity, restoredFile: {}}
	for _, f := range m.State {
		if f.Path == backupfile.Intents || f.Path == backupfile.Roster {
			given[f.Path] = f.Content
		}
	}
	if err := checkNoOverwrite(cfg.Dir, m, given); err != nil {
		return err
	}
	tmp := filepath.Join(cfg.Dir, restoreTempDir)
	if err := os.MkdirAll(tmp, dirMode); err != nil {
		return err
	}
	lock, err := durable.LockDir(tmp)
	if errors.Is(err, durable.ErrLocked) {
		return fmt.Errorf("another restore into %s is running", text.Name(cfg.Dir))
	}
	if err == nil { // some network file systems cannot lock a directory
		defer lock.Close()
	}
	if err := removeStale(tmp, m); err != nil {
		return err
	}
	if err := fetchAll(ctx, p, m, tmp); err != nil {
		return err
	}
	for name, b := range given {
		if b == nil {
			continue
		}
		if err := durable.Write(filepath.Join(tmp, name), b, fileMode); err != nil {
			return err
		}
	}
	if err := checkNoOverwrite(cfg.Dir, m, given); err != nil { // the download may have taken hours
		return err
	}
	return moveIn(cfg.Dir, tmp)
}

// fetchAll downloads the files of m into tmp and makes them durable.
func fetchAll(ctx context.Context, p *place, m Manifest, tmp string) error {
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for _, f := range m.Files {
		to := filepath.Join(tmp, filepath.FromSlash(f.Path))
		g.Go(func() error {
			if err := gctx.Err(); err != nil {
				return err
			}
			if err := fetch(gctx, p, f, to); err != nil {
				return fmt.Errorf("fetch %s: %w", f.Path, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return filepath.WalkDir(tmp, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			err = durable.SyncDir(path)
		}
		return err
	})
}

// topLevelFiles lists the files that a restore moves into the data directory before it moves the store.
var topLevelFiles = []string{IdentityFile, SecretFile, restoredFile, backupfile.Intents, backupfile.Roster}

// moveIn moves the restored files into the data directory. It moves the store last.
func moveIn(dir, tmp string) error {
	if err := os.Remove(filepath.Join(dir, backupfile.MustJoin)); err != nil && !isMissing(err) {
		return err
	}
	for _, name := range append(slices.Clone(topLevelFiles), storeDir) {
		err := os.Rename(filepath.Join(tmp, name), filepath.Join(dir, name))
		if err != nil && (name == storeDir || !isMissing(err)) {
			return err
		}
	}
	return errors.Join(os.Remove(tmp), durable.SyncDir(dir), durable.SyncDir(filepath.Dir(dir)))
}
