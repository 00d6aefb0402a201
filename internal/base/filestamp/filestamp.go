// Package filestamp detects changes to configuration files by polling their metadata.
package filestamp

import (
	"os"
	"syscall"
)

// Stamp is a fingerprint of a set of files: the sums of their sizes, modification times and inode numbers. In practice,
// it changes whenever one of the files does.
type Stamp struct {
	size, time int64
	inode      uint64
}

// And returns a Stamp that covers the given files in addition to those that s covers. It reads the files' current
// metadata, and ignores missing files.
func (s Stamp) And(files ...string) Stamp {
	for _, file := range files {
		if info, err := os.Stat(file); err == nil {
			s.size += info.Size()
			s.time += info.ModTime().UnixNano()
			if stat, ok := info.Sys().(*syscall.Stat_t); ok {
				s.inode += stat.Ino
			}
		}
	}
	return s
}

// Looks tracks successive polls of a set of files, and decides when to reload the files. The zero value means that no
// files have been loaded.
type Looks struct {
	used, last Stamp
	failed     bool
}

// Use records that the files were loaded when their stamp was s.
func (l *Looks) Use(s Stamp) { *l = Looks{used: s, last: s} }

// Failed records that the files turned out to be unusable. Changed then requests a retry even if the stamp is
// unchanged, because some fixes, such as chmod, do not affect it.
func (l *Looks) Failed() { l.failed = true }

// Changed records the Stamp from a new poll, and reports whether the files should be reloaded. Two conditions must
// hold:
//   - The files differ from the loaded version, or failed to load.
//   - The Stamp is the same as in the previous poll. This avoids reading a partially written file.
func (l *Looks) Changed(now Stamp) bool {
	settled := now == l.last
	l.last = now
	return settled && (l.failed || now != l.used)
}
