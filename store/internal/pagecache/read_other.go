//go:build !linux || race

package pagecache

// Reader is a stub for builds that do not use raw system calls.
type Reader struct{}

// Read always returns false, so the caller falls back to an ordinary read.
func (*Reader) Read(uintptr, []byte, int64) bool { return false }
