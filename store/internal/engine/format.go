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

// Open returns ErrNewerFormat or ErrOldFormat unless a directory's format is between OldestFormat and FormatNumber.
//
// FormatNumber must also be incremented when the format of store/wal or store/postings changes, because
// doc/reference/versions.md uses that number to tell operators which version can open a directory.
const (
	// FormatNumber is the format in which Open writes a data directory.
	FormatNumber = 11
	// UnconvertedFormat is the newest format without logs of facts; see package convert.
	UnconvertedFormat = 10
	// OldestFormat is the first format that was released.
	OldestFormat = 8
)

// FormatFile holds the format number. It is in the data directory, and is written before the databases are
// created.
const (
	FormatFile   = "FORMAT"
	formatPrefix = "signpost-store "
)

// Format returns the number of the format in which Open writes the data directory.
func (c Config) Format() int {
	if c.Unconverted {
		return UnconvertedFormat
	}
	return FormatNumber
}

// FindFormat checks the format number of a directory without writing anything. exists is false if the directory
// does not contain a store yet.
func FindFormat(cfg Config) (exists bool, err error) {
	dir := cfg.Dir
	number, err := readFormat(cfg.FS, dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case database.IsUnreadable(err) && !errors.Is(err, syscall.ENOTDIR): // ENOTDIR suggests a wrong path
		return false, fmt.Errorf("open store %s: %w: %w", dir, rows.ErrCorrupt, err)
	case err != nil:
		return false, fmt.Errorf("open store %s: %w", dir, err)
	}
	if err := checkFormatUpTo(number, cfg.Format()); err != nil {
		return true, fmt.Errorf("open store %s: %w", dir, err)
	}
	return true, nil
}

// IsUnconverted reports whether a directory has a store that Open supports, in a format up to UnconvertedFormat.
func IsUnconverted(fsys vfs.FS, dir string) bool {
	number, err := readFormat(fsys, dir)
	return err == nil && checkFormatUpTo(number, UnconvertedFormat) == nil
}

// CheckFormat returns ErrNewerFormat or ErrOldFormat if Open does not support the given format number.
func CheckFormat(number int) error { return checkFormatUpTo(number, FormatNumber) }

func checkFormatUpTo(number, newest int) error {
	switch {
	case number < OldestFormat:
		return fmt.Errorf(
			"format %d was written by a development version: remove the directory, and the publishers' chains will be fetched again: %w",
			number, ErrOldFormat)
	case number > newest:
		return fmt.Errorf("format %d, but this binary supports up to %d: %w", number, newest, ErrNewerFormat)
	}
	return nil
}

// SecretID returns a fingerprint that identifies an index secret without revealing it.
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

// raiseFormat updates the format file to the given number, so that older versions cannot open a directory that this version
// is about to modify. The update prevents a rollback, so raiseFormat first calls checkFn. If the check fails, the file
// is left unchanged.
func raiseFormat(fsys vfs.FS, dir string, format int, checkFn func() error) error {
	number, err := readFormat(fsys, dir)
	if err != nil || number == format {
		return err
	}
	if err := checkFn(); err != nil {
		return err
	}
	return WriteFormat(fsys, dir, format)
}

// WriteFormat atomically writes the format file.
func WriteFormat(fsys vfs.FS, dir string, format int) error {
	tmp := fsys.PathJoin(dir, FormatFile+".tmp")
	if err := database.WriteFile(fsys, tmp, []byte(formatPrefix+strconv.Itoa(format)+"\n")); err != nil {
		return err
	}
	if err := fsys.Rename(tmp, fsys.PathJoin(dir, FormatFile)); err != nil {
		return err
	}
	return database.SyncDir(fsys, dir)
}

// lockPatience is how long Open waits for the directory lock. After a process is killed, the kernel may take a
// moment to release its lock.
const lockPatience = 3 * time.Second

// LockDir locks a data directory. It returns ErrInUse if this process already holds the lock, or if another process
// still holds the lock after the given timeout.
func LockDir(fsys vfs.FS, dir string, timeout time.Duration) (*pebble.Lock, error) {
	for start := time.Now(); ; time.Sleep(min(50*time.Millisecond, timeout-time.Since(start))) {
		lock, err := pebble.LockDirectory(dir, fsys)
		if err == nil {
			return lock, nil
		}
		held := strings.Contains(err.Error(), "lock held by current process")
		if !held && !errors.Is(err, syscall.EAGAIN) {
			return nil, fmt.Errorf("lock store %s: %w", dir, err)
		}
		if held || time.Since(start) >= timeout {
			return nil, fmt.Errorf("lock store %s: %w (%w)", dir, ErrInUse, err)
		}
	}
}
