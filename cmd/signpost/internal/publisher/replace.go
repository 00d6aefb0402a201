package publisher

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
)

var errEmptyPath = errors.New("it is empty (--" + cliflag.AllowEmpty + " accepts that)")

// checkReplacements returns an error if o both withdraws and publishes content, and one of its paths is missing, unreadable or empty. The
// removals are applied first, so the order would withdraw content without its replacement.
func checkReplacements(o Order) error {
	if len(o.Remove) == 0 {
		return nil
	}
	for _, path := range o.Add {
		err := checkHasContent(resolved(o.absolute(path)), o.Hidden)
		if err != nil && !(o.AllowEmpty && errors.Is(err, errEmptyPath)) {
			return fmt.Errorf("publish %s: %w; nothing is removed", path, err)
		}
	}
	return nil
}

// checkHasContent returns nil if root is, or contains, a readable file that is not empty.
func checkHasContent(root string, hidden bool) error {
	cause := errEmptyPath
	_ = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			cause = err
		case path != root && !hidden && strings.HasPrefix(entry.Name(), "."):
			if entry.IsDir() {
				return fs.SkipDir
			}
		case entry.Type().IsRegular():
			f, err := os.Open(path)
			if err != nil {
				cause = err
				return nil
			}
			defer f.Close()
			if n, _ := f.Read(make([]byte, 1)); n > 0 {
				cause = nil
				return fs.SkipAll
			}
		}
		return nil
	})
	return cause
}
