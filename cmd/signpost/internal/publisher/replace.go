package publisher

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/text"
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
			return fmt.Errorf("publish %s: %w; nothing is removed", text.Name(path), text.QuotePath(err))
		}
	}
	return nil
}

// checkHasContent returns nil if root is, or contains, a readable file that is neither empty nor secret.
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
		case entry.IsDir():
			entries, _ := os.ReadDir(path) // the walk reports the error
			if kind := secretfile.RecognizeDir(path, entries); kind != "" {
				cause = fmt.Errorf("%s is %s", text.Name(path), kind)
				return fs.SkipDir
			}
		case entry.Type().IsRegular():
			err := checkFile(path)
			if err == nil {
				cause = nil
				return fs.SkipAll
			}
			if err != errEmptyPath {
				cause = err
			}
		}
		return nil
	})
	return cause
}

// checkFile returns nil if a regular file is readable, and neither empty nor secret.
func checkFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	var head bytes.Buffer
	kind, err := secretfile.Inspect(f, &head)
	switch {
	case err != nil:
		return err
	case kind != "":
		return fmt.Errorf("%s contains %s", text.Name(path), kind)
	case head.Len() == 0:
		return errEmptyPath
	}
	return nil
}
