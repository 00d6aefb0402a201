package snapshot

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/backupfile"
)

// checkEmpty returns ErrNotEmpty if dir contains anything but lost+found and the remains of an interrupted restore or a refused start.
func checkEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !isMissing(err) {
		return err
	}
	killed := slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() == restoreTempDir && e.IsDir() })
	for _, e := range entries {
		begun := killed && (e.Name() == restoreTempDir || slices.Contains(topLevelFiles, e.Name()))
		if !begun && e.Name() != "lost+found" && e.Name() != backupfile.MustJoin {
			return fmt.Errorf("%w: %s has %s", ErrNotEmpty, text.Name(dir), text.Name(e.Name()))
		}
	}
	return nil
}

// checkNoOverwrite returns ErrNotEmpty if the restore would replace a file in dir with different content, such as a key
// that the operator added after an interrupted restore. The given files take precedence over those of the snapshot.
func checkNoOverwrite(dir string, m Manifest, given map[string][]byte) error {
	for _, name := range topLevelFiles {
		var want string
		if n := slices.IndexFunc(m.Files, func(f File) bool { return f.Path == name }); n >= 0 {
			want = m.Files[n].SHA256
		}
		if given[name] != nil {
			want = fmt.Sprintf("%x", sha256.Sum256(given[name]))
		}
		b, err := os.ReadFile(filepath.Join(dir, name))
		switch {
		case want == "" || isMissing(err):
		case err != nil:
			return err
		case fmt.Sprintf("%x", sha256.Sum256(b)) != want:
			return fmt.Errorf("%w: %s has a different %s", ErrNotEmpty, text.Name(dir), name)
		}
	}
	return nil
}

// removeStale removes what an interrupted restore of another snapshot left in tmp, and m does not need. If tmp contains
// something that no restore writes, it removes nothing and returns ErrNotEmpty.
func removeStale(tmp string, m Manifest) error {
	needed := make(map[string]bool)
	for _, f := range m.Files {
		for name := f.Path; name != "."; name = path.Dir(name) {
			needed[name] = true
		}
	}
	var stale []string
	err := fs.WalkDir(os.DirFS(tmp), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		inStore := path.Dir(name) != "."
		ours := e.IsDir() && (inStore || name == storeDir) || e.Type().IsRegular() && (inStore || slices.Contains(topLevelFiles, name))
		if !ours {
			return fmt.Errorf("%w: %s has %s", ErrNotEmpty, text.Name(tmp), text.Name(name))
		}
		if !needed[name] {
			stale = append(stale, name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, name := range slices.Backward(stale) {
		if err := os.Remove(filepath.Join(tmp, name)); err != nil {
			return err
		}
	}
	return nil
}
