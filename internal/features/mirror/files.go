package mirror

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/network/objects"
)

// files is the storage backend of a mirror: a directory, a bucket or an HTTP server. Its methods behave like those of
// objects.Files, and must be safe for concurrent use.
type files interface {
	Move(ctx context.Context, path, name string) error
	Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error)
	Close()
}

// shardedFiles is the storage backend for a mirror in a directory or a bucket. In a directory, the file
// .filestore-config.json specifies how files are sharded into subdirectories. As in the reference implementation, that
// file is created only if the directory is empty. Buckets, and directories without that file, are not sharded.
type shardedFiles struct {
	objects.Files
	split []int // for each subdirectory level, how many characters of the file name it uses
}

const (
	// The name and format of layoutFile come from filestore/local.go in storetheindex.
	layoutFile    = ".filestore-config.json"
	layoutVersion = "v1"
	maxSplits     = 8
)

// defaultSplit matches DefaultPathSplit in the reference implementation. The first 11 characters of a CID name the
// directory, and the next 2 name the subdirectory. All dag-json CIDs share their first 9 characters, so there are 1,024
// directories with 1,024 subdirectories each.
var defaultSplit = []int{11, 2}

type layout struct {
	Version   string
	PathSplit []int
}

func openPlace(ctx context.Context, place objects.Place, cfg Config) (*shardedFiles, error) {
	all, err := objects.Open(ctx, place, objects.Config{Write: cfg.SpoolDir != "", Stall: cfg.StallTimeout})
	if err != nil {
		return nil, err
	}
	s := &shardedFiles{Files: all}
	if place.Dir == "" {
		return s, nil
	}
	if cfg.SpoolDir != "" {
		err = writeLayoutIfEmpty(place.Dir)
	}
	if err == nil {
		s.split, err = readLayout(place.Dir)
	}
	return s, err
}

func writeLayoutIfEmpty(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err = f.ReadDir(1); err != io.EOF {
		return err
	}
	text, err := json.Marshal(layout{Version: layoutVersion, PathSplit: defaultSplit})
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(dir, layoutFile), text, 0o644)
}

// readLayout returns how the directory is sharded (see shardedFiles.split), or nil if the directory has no layout file.
func readLayout(dir string) (split []int, err error) {
	l := layout{Version: layoutVersion}
	if err := durable.ReadJSON(filepath.Join(dir, layoutFile), &l); err != nil {
		return nil, err
	}
	if l.Version != layoutVersion || len(l.PathSplit) > maxSplits {
		return nil, fmt.Errorf("%s: unsupported layout: version %q with %d path splits", layoutFile, l.Version, len(l.PathSplit))
	}
	for _, n := range l.PathSplit {
		if n < 1 || n > maxName {
			return nil, fmt.Errorf("%s: split of %d characters", layoutFile, n)
		}
	}
	return l.PathSplit, nil
}

// path returns the relative path of the named file. The subdirectory names are consecutive pieces of the file name,
// without its extension. s.split gives the length of each piece.
func (s *shardedFiles) path(name string) string {
	stem, _, _ := strings.Cut(name, ".")
	var parts []string
	for _, n := range s.split {
		if n > len(stem) {
			break
		}
		parts = append(parts, stem[:n])
		stem = stem[n:]
	}
	return path.Join(append(parts, name)...)
}

func (s *shardedFiles) Move(ctx context.Context, path, name string) error {
	return s.Files.Move(ctx, path, s.path(name))
}

func (s *shardedFiles) Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error) {
	return s.Files.Get(ctx, s.path(name), limitBytes)
}

func (s *shardedFiles) Open(ctx context.Context, name string) (io.ReadSeekCloser, objects.Info, error) {
	f, info, err := s.Files.Open(ctx, s.path(name))
	info.Name = name
	return f, info, err
}

// listAll yields every file of the mirror. It skips files that have an invalid name or are in the wrong subdirectory.
func (s *shardedFiles) listAll(ctx context.Context) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		for info, err := range s.List(ctx, "") {
			name := path.Base(info.Name)
			if err == nil && (!isName(name) || s.path(name) != info.Name) {
				continue
			}
			info.Name = name
			if !yield(info, err) {
				return
			}
		}
	}
}

// isName reports whether name is a valid mirror file name: a CID or peer ID, followed by a known extension.
func isName(name string) bool { return len(name) <= maxName && fileName.MatchString(name) }

var fileName = regexp.MustCompile(`^[0-9A-Za-z]+\.(car|car\.gz|head)$`)
