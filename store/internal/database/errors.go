package database

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
)

// readOperations are the values of fs.PathError.Op for reading data or metadata.
var readOperations = []string{"read", "open", "stat", "lstat", "readdir", "readdirent"}

// IsUnreadable reports whether err means that a file or directory exists, but the disk cannot return its content.
func IsUnreadable(err error) bool {
	var errno syscall.Errno
	if !errors.As(err, &errno) {
		return false
	}
	switch errno {
	case syscall.EIO: // a failed write does not harm what is already stored
		var file *fs.PathError
		return errors.As(err, &file) && slices.Contains(readOperations, file.Op)
	case syscall.EISDIR, syscall.ENOTDIR: // a file system check can change the type of a damaged inode
		return true
	}
	return slices.Contains(corruptionErrnos, errno)
}

// IsEnvironmental reports whether err is a system error that says nothing about the stored data, such as a lack of permissions,
// file descriptors, space or memory. Such an error must never cause data to be discarded.
func IsEnvironmental(err error) bool {
	var errno syscall.Errno
	return errors.As(err, &errno) && errno != syscall.ENOENT && !IsUnreadable(err)
}

// IsDamage reports whether a read error is permanent, because a file is unreadable, missing, truncated or corrupt.
func IsDamage(err error) bool {
	if err == nil || IsEnvironmental(err) {
		return false
	}
	return IsUnreadable(err) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) || pebble.IsCorruptionError(err)
}
