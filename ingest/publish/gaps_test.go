package publish

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMissingInputKeepsThePublishedVersion(t *testing.T) {
	remove := func(names ...string) func(string) error {
		return func(dir string) error {
			for _, name := range names {
				if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
					return err
				}
			}
			return nil
		}
	}
	lock := func(name string) func(string) error {
		return func(dir string) error { return os.Chmod(filepath.Join(dir, name), 0) }
	}
	for _, c := range []struct {
		name, path string
		change     func(dir string) error
		want       string // a part of the error, or empty if the change is accepted
	}{
		{"empty but for a hidden file", "", remove("a", "disk"), "site is empty"},
		{"only directories", "", remove("a", "disk/b", "disk/deep/c"), "site is empty"},
		{"empty subdirectory", "", remove("disk/b", "disk/deep"), "site/disk is empty"},
		{"empty nested subdirectory", "", remove("disk/deep/c"), "site/disk/deep is empty"},
		{"only a marker", "", func(dir string) error {
			return errors.Join(remove("a", "disk")(dir), os.WriteFile(filepath.Join(dir, "NOT_MOUNTED"), nil, 0o644))
		}, "site is empty"},
		{"truncated file", "a", func(dir string) error { return os.Truncate(filepath.Join(dir, "a"), 0) }, "site/a is empty"},
		{"unreadable file", "", lock("disk/b"), "site/disk/b cannot be read"},
		{"unreadable subdirectory", "", lock("disk"), "site/disk cannot be read"},
		{"unreadable new file", "", func(dir string) error { return os.WriteFile(filepath.Join(dir, "new"), nil, 0) }, ""},
		{"deleted file", "", remove("a"), ""},
		{"deleted subdirectory", "", remove("disk"), ""},
		{"new empty subdirectory", "", func(dir string) error { return os.MkdirAll(filepath.Join(dir, "new/new"), 0o755) }, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			if strings.Contains(c.name, "unreadable") && os.Geteuid() == 0 {
				t.Skip("root can read every file")
			}
			files := map[string]string{"site/a": "a", "site/.keep": "", "site/blank/file": "", "site/disk/b": "b", "site/disk/deep/c": "c"}
			dir := filepath.Join(write(t, files), "site")
			t.Cleanup(func() { _ = os.Chmod(filepath.Join(dir, "disk"), 0o755) })
			must(t, os.Mkdir(filepath.Join(dir, "always empty"), 0o755))
			p, path := openUnsynced(t, testConfig(t.TempDir())), filepath.Join(dir, c.path)
			o := Options{Incremental: true, RefuseEmptied: true, RefuseUnreadable: true}
			first, err := p.AddWith(t.Context(), path, o, nil)
			must(t, err)
			must(t, c.change(dir))

			_, err = p.AddWith(t.Context(), path, o, nil)
			if c.want == "" {
				must(t, err)
				return
			}
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got error %v, want %q", err, c.want)
			}
			if _, err := p.ReadBlock(t.Context(), first.Roots[0]); err != nil || p.current.Load().head != first.Ad {
				t.Errorf("the published version has changed, or cannot be read: %v", err)
			}
			if second := add(t, p, path); second.Unchanged {
				t.Error("the default options do not accept the change")
			}
		})
	}
}
