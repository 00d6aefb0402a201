package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/content/backupfile"
)

// A single machine has no other member's report by which it could notice that its data directory was restored with tar, rsync or restic.
// It therefore writes a file that describes its own inode at every start. No copy of that file has the same inode number and time of
// birth, and an older version that is written over it describes another inode.
//
// A snapshot of the file system or the block device keeps its inodes, so rolling back to one goes unnoticed.

// identityFile is the name of that file in the data directory.
const identityFile = "identity"

// MarkIfReplaced marks a data directory as restored if its files are copies, and reports whether it has. It must be called before Open,
// while the directory is locked.
func MarkIfReplaced(dataDir string) (replaced bool, err error) {
	path := filepath.Join(dataDir, identityFile)
	recorded, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if err == nil {
		actual, err := identityOf(path)
		if err != nil {
			return false, err
		}
		replaced = string(recorded) != actual
	}
	if replaced {
		// Only the publishers have what is missing, as after the restore of a whole pool.
		for _, marker := range []string{backupfile.PoolRestored, MarkerFile} {
			if err := durable.Write(filepath.Join(dataDir, marker), nil, 0o644); err != nil {
				return true, fmt.Errorf("mark the data directory as restored: %w", err)
			}
		}
	}
	// If this fails, as it does on a full disk, the previous file stays. It is either still right, or causes another wait.
	_ = writeIdentity(path)
	return replaced, nil
}

func writeIdentity(path string) error {
	fresh := path + ".new"
	_ = os.Remove(fresh) // a copy of it must not be reused
	f, err := os.Create(fresh)
	if err != nil {
		return err
	}
	identity, err := identityOf(fresh)
	if err == nil {
		_, err = f.WriteString(identity)
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(fresh))
	}
	return os.Rename(fresh, path)
}
