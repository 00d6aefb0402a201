//go:build !unix

package postings

import "io/fs"

// linkCount returns 1 on systems that do not report the number of hard links.
func linkCount(fs.FileInfo) int { return 1 }
