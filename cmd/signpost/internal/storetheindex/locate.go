package storetheindex

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/signpost-index/signpost/internal/base/text"
)

// location is the directory from which the datastore or the value store is read.
type location struct {
	setting    string // the name of the setting
	configured string // the path that storetheindex would open
	path       string // the path to read
	// copied is true if the configuration names a store outside the imported directory, but a copy inside that
	// directory is read instead.
	copied bool
	// outside is true if the imported directory does not contain the store.
	outside bool
}

// locate finds the datastore or the value store for the configuration in dir. configuredPath is the store's path as it
// is written in the configuration.
//
// If the directory is a copy, its configuration may still name the original stores. That happens if a path is absolute
// or starts with "~" or "..". For such a path, locate prefers a store inside dir. It tries the suffixes of the path,
// longest first, and then the store's default name. It returns the configured path only if dir has none of these.
func locate(dir, setting, configuredPath, defaultName string) (location, error) {
	l := location{setting: setting, configured: configuredPath}
	switch {
	case configuredPath == "~" || strings.HasPrefix(configuredPath, "~/"):
		// If the home directory is unknown, the path is not expanded. That matters only if dir has no copy of the
		// store.
		if home, err := os.UserHomeDir(); err == nil {
			l.configured = filepath.Join(home, configuredPath[1:])
		}
	case strings.HasPrefix(configuredPath, "~"):
		return l, fmt.Errorf("%s is %q, but storetheindex does not expand the home directories of other users", setting, configuredPath)
	case filepath.IsLocal(configuredPath):
		l.configured = filepath.Join(dir, configuredPath)
		l.path = l.configured
		return l, nil
	case !filepath.IsAbs(configuredPath):
		l.configured = filepath.Join(dir, configuredPath)
	}

	for _, name := range append(localSuffixes(configuredPath), defaultName) {
		candidate := filepath.Join(dir, name)
		if isStore(candidate) {
			l.path = candidate
			l.copied = !sameFile(candidate, l.configured)
			return l, nil
		}
	}
	if _, err := os.Stat(l.configured); errors.Is(err, fs.ErrNotExist) {
		return l, fmt.Errorf("%s is %s, which does not exist, and %s has no copy of it: copy it to %s while storetheindex is stopped",
			setting, l.configured, dir, filepath.Join(dir, defaultName))
	}
	l.path = l.configured
	l.outside = true
	return l, nil
}

// localSuffixes returns "a/b" and "b" for "/a/b" or "../a/b".
func localSuffixes(path string) (suffixes []string) {
	for rest, ok := filepath.Clean(path), true; ok; _, rest, ok = strings.Cut(rest, "/") {
		if filepath.IsLocal(rest) {
			suffixes = append(suffixes, rest)
		}
	}
	return suffixes
}

// isStore reports whether dir holds a LevelDB or Pebble database. It also returns true for an unreadable directory, so
// that the import reports the permission error instead of falling back to the original store.
func isStore(dir string) bool {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "MANIFEST-") || e.Name() == "LOCK" {
			return true
		}
	}
	return errors.Is(err, fs.ErrPermission)
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// checkComplete returns an error if only one of the two stores (the datastore and the value store) is read from a copy.
// The original store may have changed since the copy was made. The sync progress in the datastore would then not match
// the content of the value store.
func checkComplete(dir string, stores []location) error {
	for _, copied := range stores {
		for _, missing := range stores {
			if copied.copied && missing.outside {
				return fmt.Errorf("%s has a copy of %s but none of %s: copy the missing store too while storetheindex is stopped, "+
					"or move %s away if it is not a copy", dir, copied.configured, missing.configured, copied.path)
			}
		}
	}
	return nil
}

// note returns a message for the operator, or "" if the store is read from its configured location inside dir.
func (l location) note(dir string) string {
	reading := l.setting + ": reading " + text.Name(l.path)
	if l.outside {
		return reading + ", which is outside " + text.Name(dir) + ", because that directory has no copy of it"
	}
	if target, err := os.Readlink(l.path); err == nil {
		return reading + ", which is a symbolic link to " + text.Name(target)
	}
	if l.copied {
		return reading + " instead of " + text.Name(l.configured)
	}
	return ""
}
