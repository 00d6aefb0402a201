package snapshot

import (
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/internal/content/backupfile"
)

// allSources returns all files to copy, sorted by path. Their paths are relative to the data directory.
func (cfg TakeConfig) allSources(remote []backupfile.Source) (sources []backupfile.Source, err error) {
	sources = slices.Clone(remote)
	if len(sources) == 0 {
		if sources, err = sourcesIn(cfg.Checkpoint); err != nil {
			return nil, err
		}
	}
	for i := range sources {
		// The path is not cleaned, so that Manifest.check rejects one that leads out of the store.
		sources[i].Path = storeDir + "/" + sources[i].Path
	}
	for name, file := range cfg.Private {
		source, err := localSource(name, file)
		if err != nil {
			return nil, err
		}
		sources = append(sources, source)
	}
	slices.SortFunc(sources, func(a, b backupfile.Source) int { return strings.Compare(a.Path, b.Path) })
	return sources, nil
}

// sourcesIn returns the files of a checkpoint in a local directory.
func sourcesIn(dir string) (sources []backupfile.Source, err error) {
	err = filepath.WalkDir(dir, func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(dir, file)
		if err != nil {
			return err
		}
		source, err := localSource(filepath.ToSlash(rel), file)
		sources = append(sources, source)
		return err
	})
	return sources, err
}

func localSource(name, file string) (backupfile.Source, error) {
	info, err := os.Stat(file)
	if err != nil {
		return backupfile.Source{}, err
	}
	open := func(context.Context) (io.ReadSeekCloser, error) { return os.Open(file) }
	return backupfile.Source{Path: name, Bytes: info.Size(), Changed: info.ModTime(), Open: open}, nil
}
