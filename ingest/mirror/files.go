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

	"github.com/signpost-index/signpost/internal/durable"
	"github.com/signpost-index/signpost/store/objects"
)

// files is what a mirror needs of a place: small names, whole files, as objects.Files says. Safe
// for concurrent use.
type files interface {
	Move(ctx context.Context, path, name string) error
	Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error)
	Close()
}

// spread are the files of a directory or bucket. In a directory a file .filestore-config.json says
// how names are spread over subdirectories; the reference writes it into an empty directory, and so
// do we. A directory that has files but not this one is flat, and so are buckets.
type spread struct {
	objects.Files
	split []int // lengths of the name's pieces that make subdirectories
}

const (
	// layoutFile and its content: storetheindex, filestore/local.go.
	layoutFile    = ".filestore-config.json"
	layoutVersion = "v1"
	maxSplits     = 8
)

// defaultSplit is the reference's DefaultPathSplit. The first 9 characters of
// dag-json CIDs are all alike, so this gives 1,024 directories of 1,024.
var defaultSplit = []int{11, 2}

type layout struct {
	Version   string
	PathSplit []int
}

func openPlace(ctx context.Context, place objects.Place, cfg Config) (*spread, error) {
	all, err := objects.Open(ctx, place, objects.Config{Write: cfg.SpoolDir != "", Stall: cfg.StallTimeout})
	if err != nil {
		return nil, err
	}
	s := &spread{Files: all}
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

// readLayout returns no split for a directory without a layout.
func readLayout(dir string) (split []int, err error) {
	l := layout{Version: layoutVersion}
	if err := durable.ReadJSON(filepath.Join(dir, layoutFile), &l); err != nil {
		return nil, err
	}
	if l.Version != layoutVersion || len(l.PathSplit) > maxSplits {
		return nil, fmt.Errorf("%s: version %q with %d splits is not known", layoutFile, l.Version, len(l.PathSplit))
	}
	for _, n := range l.PathSplit {
		if n < 1 || n > maxName {
			return nil, fmt.Errorf("%s: split of %d characters", layoutFile, n)
		}
	}
	return l.PathSplit, nil
}

// path is where the file of a name is: below one directory for each piece of
// the name, without suffixes, that the layout splits off.
func (s *spread) path(name string) string {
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

func (s *spread) Move(ctx context.Context, path, name string) error {
	return s.Files.Move(ctx, path, s.path(name))
}

func (s *spread) Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error) {
	return s.Files.Get(ctx, s.path(name), limitBytes)
}

func (s *spread) Open(ctx context.Context, name string) (io.ReadSeekCloser, objects.Info, error) {
	f, info, err := s.Files.Open(ctx, s.path(name))
	info.Name = name
	return f, info, err
}

// all yields the files of the mirror, and passes over those that Open would not find where they are.
func (s *spread) all(ctx context.Context) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		for info, err := range s.List(ctx, "") {
			name := path.Base(info.Name)
			if err == nil && (!isName(name) || s.path(name) != info.Name) {
				continue
			}
			if info.Name = name; !yield(info, err) {
				return
			}
		}
	}
}

// isName tells whether name is one that a file of a mirror can have: a CID or peer ID,
// and a suffix.
func isName(name string) bool { return len(name) <= maxName && fileName.MatchString(name) }

var fileName = regexp.MustCompile(`^[0-9A-Za-z]+\.(car|car\.gz|head)$`)
