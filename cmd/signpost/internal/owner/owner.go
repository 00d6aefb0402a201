// Package owner keeps a command that runs as root from leaving files that the owner of a data directory cannot use.
package owner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/signpost-index/signpost/internal/base/text"
)

const (
	rootID = 0
	// Linux distributions give the user IDs in this range to people, and others to services.
	firstPersonID, lastPersonID = 1000, 59999
)

// markers are the files whose owner shows which user has run a daemon in a directory.
var markers = []string{"identity.key", "lock", "store"}

func statOf(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }

// otherUser returns the owner of the data at path, if this process runs as root and that is another user. A directory in which root
// has always run the daemon, such as a volume of a container, counts as root's whoever owns the directory itself.
func otherUser(path string) (uid, gid int, found bool) {
	info, err := os.Stat(path)
	if err != nil || os.Geteuid() != rootID {
		return 0, 0, false
	}
	for _, name := range markers {
		if marker, err := os.Lstat(filepath.Join(path, name)); err == nil {
			info = marker
			break
		}
	}
	stat := statOf(info)
	return int(stat.Uid), int(stat.Gid), stat.Uid != rootID
}

// Check returns an error if this process runs as root, and the file or directory at path belongs to another user.
func Check(path string) error {
	uid, _, found := otherUser(path)
	if !found || isPersonsEmptyDir(path, uid) || !createsFilesAsRoot(path) {
		return nil
	}
	name := fmt.Sprintf("'#%d'", uid) // the syntax of sudo for a user without a name
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		name = text.Shell(u.Username)
	}
	return fmt.Errorf("it belongs to user %s, who could not use the files that root would create; "+
		"run this command with sudo -u %s, or give it to root for good with chown -R root %s", name, name, text.ShellPath(path))
}

// isPersonsEmptyDir reports whether path is an empty directory that does not belong to a service. People create those for daemons that
// they then always run as root, for example in a container.
func isPersonsEmptyDir(path string, uid int) bool {
	entries, err := os.ReadDir(path)
	return err == nil && len(entries) == 0 && firstPersonID <= uid && uid <= lastPersonID
}

// createsFilesAsRoot reports whether a new file at path would belong to root. Some file systems, such as NFS with root_squash,
// assign another owner.
func createsFilesAsRoot(path string) bool {
	probe, err := os.CreateTemp(path, ".owner-")
	if errors.Is(err, syscall.ENOTDIR) {
		probe, err = os.CreateTemp(filepath.Dir(path), ".owner-")
	}
	if err != nil {
		return true
	}
	defer os.Remove(probe.Name())
	defer probe.Close()
	info, err := probe.Stat()
	return err != nil || statOf(info).Uid == rootID
}

// Preserve calls write. If this process runs as root and dir belongs to another user, it then gives that user the files that were
// created in dir, even if write has failed.
func Preserve(dir string, write func() error) error {
	uid, gid, found := otherUser(dir)
	if !found {
		return write()
	}
	existing := make(map[string]bool)
	_ = walkRootsFiles(dir, func(_ *os.Root, name string) error { // write reports a directory that it cannot read
		existing[name] = true
		return nil
	})
	writeErr := write()
	err := walkRootsFiles(dir, func(tree *os.Root, name string) error {
		if existing[name] {
			return nil
		}
		return tree.Lchown(name, uid, gid)
	})
	if err != nil {
		err = fmt.Errorf("give new files to the owner of %s: %w; run chown -R %d:%d %s", text.Name(dir), err, uid, gid, text.ShellPath(dir))
		return errors.Join(writeErr, err)
	}
	return writeErr
}

// walkRootsFiles calls visit for everything in dir that belongs to root. Another user controls dir, so it follows no symbolic link,
// and skips hard links, which may be those of a file elsewhere.
func walkRootsFiles(dir string, visit func(tree *os.Root, name string) error) error {
	tree, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer tree.Close()
	return fs.WalkDir(tree.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = tree.Lstat(name)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // a running daemon has deleted it
			return nil
		case err != nil:
			return err
		case statOf(info).Uid != rootID, !info.IsDir() && statOf(info).Nlink > 1:
			return nil
		}
		return visit(tree, name)
	})
}
