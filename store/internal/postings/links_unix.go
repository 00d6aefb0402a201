//go:build unix

package postings

import (
	"io/fs"
	"syscall"
)

// linkCount returns the number of hard links to a file, or 1 if the file system does not report it.
func linkCount(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Nlink)
	}
	return 1
}
