package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/durable"
	"github.com/signpost-index/signpost/store/objects"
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
	dir string // empty for a bucket
}

// openPlace opens the backup location at the given URL. If forWriting is true, it creates a missing directory.
func openPlace(ctx context.Context, url string, forWriting bool, rateBytes int64) (*place, error) {
	at, err := objects.Parse(url)
	if err != nil {
		return nil, err
	}
	files, err := objects.Open(ctx, at, objects.Config{Write: forWriting, Private: true, Stall: responseTimeout, RateBytes: rateBytes})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", at, err)
	}
	return &place{files, at.Dir}, nil
}

// list returns a map from the base names of the files in folder to their sizes. It ignores subfolders.
func (p *place) list(ctx context.Context, folder string) (map[string]int64, error) {
	sizes := make(map[string]int64)
	for info, err := range p.List(ctx, folder) {
		if err != nil {
			return nil, err
		}
		if len(sizes) >= maxObjects {
			return nil, fmt.Errorf("more than %d files in %s", maxObjects, folder)
		}
		if dir, name := path.Split(info.Name); dir == folder+"/" {
			sizes[name] = info.SizeBytes
		}
	}
	return sizes, ctx.Err()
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
		if errors.Is(err, objects.ErrNotFound) {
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
