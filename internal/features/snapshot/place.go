package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/network/objects"
)

const (
	// Subdirectories of a backup location.
	filesDir     = "files"
	manifestsDir = "snapshots"
	markersDir   = ".signpost-uploaded"

	// responseTimeout is how long a server may take to start a response.
	responseTimeout = time.Minute
	// maxObjects is the maximum number of files in a listing.
	maxObjects = 4 * maxFiles
)

// place is a directory or bucket prefix that holds snapshots. It is safe for concurrent use.
type place struct {
	objects.Files
	dir      string        // empty for a bucket
	patience time.Duration // the longest outage that retry outlasts
	log      *slog.Logger
	warnings rate.Sometimes
}

// openPlace opens the backup location at the given URL. The logger may be nil.
func openPlace(ctx context.Context, url string, cfg objects.Config, patience time.Duration, log *slog.Logger) (*place, error) {
	at, err := objects.Parse(url)
	if err != nil {
		return nil, err
	}
	p := &place{dir: at.Dir, patience: patience, log: cmp.Or(log, slog.New(slog.DiscardHandler))}
	p.warnings.Interval = time.Minute
	cfg.Private, cfg.Stall = true, responseTimeout
	err = p.retry(ctx, func() error {
		files, err := objects.Open(ctx, at, cfg)
		if err == nil {
			p.Files = files
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", text.Name(at.String()), text.QuotePath(err))
	}
	return p, nil
}

// list returns a map from the base names of the files in folder to their details. It ignores subfolders.
func (p *place) list(ctx context.Context, folder string) (map[string]objects.Info, error) {
	files := make(map[string]objects.Info)
	var listed int
	err := p.retry(ctx, func() error {
		listed = 0
		for info, err := range p.List(ctx, folder) {
			listed++
			if err != nil || listed > maxObjects {
				return err
			}
			if dir, name := path.Split(info.Name); dir == folder+"/" {
				files[name] = info
			}
		}
		return ctx.Err()
	})
	if listed > maxObjects {
		return nil, fmt.Errorf("more than %d files in %s", maxObjects, folder)
	}
	return files, err
}

// remove calls Remove, retrying transient errors.
func (p *place) remove(ctx context.Context, name string) error {
	return p.retry(ctx, func() error { return p.Remove(ctx, name) })
}

// put calls Put, retrying transient errors.
func (p *place) put(ctx context.Context, r io.ReadSeeker, name func(sum string) string) error {
	return p.retry(ctx, func() error {
		if _, err := r.Seek(0, io.SeekStart); err != nil {
			return err
		}
		return p.Put(ctx, r, name)
	})
}

// flush makes earlier puts and removals durable by syncing the directories. Buckets do not need this.
func (p *place) flush() (err error) {
	if p.dir == "" {
		return nil
	}
	for _, folder := range []string{markersDir, filesDir, manifestsDir, ""} {
		if e := durable.SyncDir(filepath.Join(p.dir, folder)); !isMissing(e) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// listIDs returns the IDs of the snapshots in p, oldest first.
func listIDs(ctx context.Context, p *place) ([]string, error) {
	names, err := p.list(ctx, manifestsDir)
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var ids []string
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if id := idOf(name); id != "" {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

func manifestName(id string) string { return path.Join(manifestsDir, id+".json") }

func readManifest(ctx context.Context, p *place, id string) (m Manifest, err error) {
	err = p.retry(ctx, func() error {
		r, err := p.Get(ctx, manifestName(id), 0)
		if isAbsent(err) {
			return fmt.Errorf("%w: %w", ErrNotFound, err)
		}
		if err != nil {
			return err
		}
		defer r.Close()
		m, err = decodeManifest(r, id)
		return err
	})
	if err != nil {
		return m, fmt.Errorf("read snapshot %s: %w", id, err)
	}
	return m, nil
}
