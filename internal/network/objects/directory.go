package objects

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"golang.org/x/time/rate"
)

const (
	// tempDirName is the name of the subdirectory for temporary files, which are renamed into place when complete.
	tempDirName = ".signpost-incoming"
	// maxTempFileAge is the age at which a temporary file is considered abandoned.
	maxTempFileAge = 24 * time.Hour
)

var isTempFile = regexp.MustCompile(`^copy-[0-9]+$`).MatchString

type directory struct {
	root              string
	dirMode, fileMode os.FileMode
	pace              *rate.Limiter
	keepExisting      bool // see MoveNew
}

func openDirectory(root string, cfg Config) (*directory, error) {
	d := &directory{root: root, dirMode: 0o755, fileMode: 0o644, pace: newPace(cfg.RateBytes)}
	if cfg.Private {
		d.dirMode, d.fileMode = 0o700, 0o600
	}
	if cfg.Write {
		if err := os.MkdirAll(root, d.dirMode); err != nil {
			return nil, err
		}
		d.removeOldTempFiles()
	}
	if st, err := os.Stat(root); err != nil {
		return nil, err
	} else if !st.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", root)
	}
	return d, nil
}

// removeOldTempFiles removes temporary files left by a crash. It removes only old files, because other processes may be
// writing to the same directory.
func (d *directory) removeOldTempFiles() {
	copies := filepath.Join(d.root, tempDirName)
	entries, _ := os.ReadDir(copies) // the error is ignored, because the directory usually does not exist
	for _, e := range entries {
		if info, err := e.Info(); err == nil && isTempFile(e.Name()) && time.Since(info.ModTime()) > maxTempFileAge {
			_ = os.Remove(filepath.Join(copies, e.Name()))
		}
	}
}

func (d *directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

func (d *directory) Put(ctx context.Context, r io.ReadSeeker, name func(sum string) string) error {
	if err := os.MkdirAll(filepath.Join(d.root, tempDirName), d.dirMode); err != nil {
		return err
	}
	tmp, err := os.CreateTemp(filepath.Join(d.root, tempDirName), "copy-*")
	if err != nil {
		return err
	}
	hash, to := sha256.New(), ""
	if _, err = io.Copy(io.MultiWriter(tmp, hash), pacedSource{ctx, r, d.pace}); err == nil {
		to = name(hex.EncodeToString(hash.Sum(nil)))
	}
	if to != "" {
		// Network shares refuse chmod with various errors. The file was created private, and Sync reports a failing disk.
		_ = tmp.Chmod(d.fileMode)
		err = tmp.Sync()
	}
	if err = errors.Join(err, tmp.Close()); err == nil && to != "" {
		err = d.rename(tmp.Name(), to)
	}
	if err != nil || to == "" {
		_ = os.Remove(tmp.Name())
	}
	return err
}

func (d *directory) rename(from, name string) error {
	to := d.path(name)
	if err := os.MkdirAll(filepath.Dir(to), d.dirMode); err != nil {
		return err
	}
	if d.keepExisting {
		if err := os.Link(from, to); err == nil || errors.Is(err, fs.ErrExist) {
			return os.Remove(from)
		}
	}
	return os.Rename(from, to)
}

func (d *directory) Move(ctx context.Context, path, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if d.rename(path, name) == nil {
		return nil
	}
	return putFile(ctx, d, path, name) // the rename probably failed because path is on another file system
}

func putFile(ctx context.Context, to Files, path, name string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return to.Put(ctx, f, func(string) string { return name })
}

func (d *directory) Get(ctx context.Context, name string, limitBytes int64) (io.ReadCloser, error) {
	f, _, err := d.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return limitReadCloser(f, pacedSource{ctx, f, nil}, limitBytes), nil
}

func (d *directory) Open(ctx context.Context, name string) (io.ReadSeekCloser, Info, error) {
	if err := ctx.Err(); err != nil {
		return nil, Info{}, err
	}
	f, err := os.Open(d.path(name))
	if isMissing(err) {
		return nil, Info{}, ErrNotFound
	}
	if err != nil {
		return nil, Info{}, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = ErrNotFound
	}
	if err != nil {
		return nil, Info{}, errors.Join(err, f.Close())
	}
	return f, Info{name, st.Size(), st.ModTime()}, nil
}

func (d *directory) Has(ctx context.Context, name string) (bool, error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	st, err := os.Stat(d.path(name))
	if isMissing(err) {
		return false, nil
	}
	return err == nil && st.Mode().IsRegular(), err
}

func (d *directory) List(ctx context.Context, folder string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		_ = fs.WalkDir(os.DirFS(d.root), cmp.Or(folder, "."), func(name string, e fs.DirEntry, err error) error {
			var st fs.FileInfo
			if err == nil && e.IsDir() && e.Name() == tempDirName {
				return fs.SkipDir
			}
			if err = errors.Join(err, ctx.Err()); err == nil {
				st, err = e.Info()
			}
			switch {
			case isMissing(err) && name != ".", err == nil && !st.Mode().IsRegular():
				return nil // removed during the walk, or not a regular file
			case err != nil:
				yield(Info{}, err)
				return fs.SkipAll
			case !yield(Info{name, st.Size(), st.ModTime()}, nil):
				return fs.SkipAll
			}
			return nil
		})
	}
}

func (d *directory) Remove(_ context.Context, name string) error {
	if err := os.Remove(d.path(name)); !isMissing(err) {
		return err
	}
	return nil
}

func (d *directory) Close() {}
