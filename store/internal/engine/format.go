package engine

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// FormatNumber is the layout this code writes. It reads all from OldestFormat on, the first
// that was released: a higher number is refused with ErrNewerFormat, a lower one with
// ErrOldFormat. A change of the number of store/wal or of store/postings raises this one too:
// doc/manual/upgrade.md tells operators by it which program opens a directory.
const (
	FormatNumber = 9
	OldestFormat = 8
)

// FormatFile stands beside the databases and is written before them.
const (
	FormatFile   = "FORMAT"
	formatPrefix = "signpost-store "
)

// FindFormat reads the format number without writing anything. exists is
// false for a directory that holds no store yet.
func FindFormat(fsys vfs.FS, dir string) (exists bool, err error) {
	number, err := readFormat(fsys, dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("open store %s: %w", dir, err)
	}
	if err := CheckFormat(number); err != nil {
		return true, fmt.Errorf("open store %s: %w", dir, err)
	}
	return true, nil
}

// CheckFormat refuses the number of a format that Open does not take:
// ErrNewerFormat, ErrOldFormat.
func CheckFormat(number int) error {
	switch {
	case number < OldestFormat:
		return fmt.Errorf("format %d of a development version: remove the directory, publishers' chains are fetched again: %w", number, ErrOldFormat)
	case number > FormatNumber:
		return fmt.Errorf("format %d, this program knows up to %d: %w", number, FormatNumber, ErrNewerFormat)
	}
	return nil
}

// SecretID tells one index secret from another without saying what it is.
func SecretID(secret []byte) string {
	sum := sha256.Sum256(append([]byte("signpost index secret\x00"), secret...))
	return hex.EncodeToString(sum[:16])
}

// readFormat returns the format number of a directory.
func readFormat(fsys vfs.FS, dir string) (int, error) {
	f, err := fsys.Open(fsys.PathJoin(dir, FormatFile))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, 64))
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", FormatFile, err)
	}
	text, ok := strings.CutPrefix(string(b), formatPrefix)
	number, err := strconv.Atoi(strings.TrimSuffix(text, "\n"))
	if !ok || err != nil || number < 1 {
		return 0, fmt.Errorf("read %s: %q: %w", FormatFile, b, rows.ErrCorrupt)
	}
	return number, nil
}

// raiseFormat keeps older programs from a directory that this one is about to change.
func raiseFormat(fsys vfs.FS, dir string) error {
	number, err := readFormat(fsys, dir)
	if err != nil || number == FormatNumber {
		return err
	}
	return WriteFormat(fsys, dir)
}

// WriteFormat writes the file so that it is there whole or not at all.
func WriteFormat(fsys vfs.FS, dir string) error {
	tmp := fsys.PathJoin(dir, FormatFile+".tmp")
	if err := database.WriteFile(fsys, tmp, []byte(formatPrefix+strconv.Itoa(FormatNumber)+"\n")); err != nil {
		return err
	}
	if err := fsys.Rename(tmp, fsys.PathJoin(dir, FormatFile)); err != nil {
		return err
	}
	return database.SyncDir(fsys, dir)
}

// lockPatience is how long Open waits for a lock: after a kill -9 the kernel
// may hold it for a moment longer.
const lockPatience = 3 * time.Second

// LockDir takes the directory's lock. A directory in use by a living process
// gives ErrInUse when the patience is over.
func LockDir(fsys vfs.FS, dir string, patience time.Duration) (*pebble.Lock, error) {
	for start := time.Now(); ; time.Sleep(min(50*time.Millisecond, patience-time.Since(start))) {
		lock, err := pebble.LockDirectory(dir, fsys)
		if err == nil {
			return lock, nil
		}
		held := strings.Contains(err.Error(), "lock held by current process")
		if !held && !errors.Is(err, syscall.EAGAIN) {
			return nil, fmt.Errorf("lock store %s: %w", dir, err)
		}
		if held || time.Since(start) >= patience {
			return nil, fmt.Errorf("lock store %s: %w (%w)", dir, ErrInUse, err)
		}
	}
}
