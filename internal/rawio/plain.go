//go:build !linux || race

package rawio

import "net"

// Conn returns c unchanged.
func Conn(c net.Conn) net.Conn { return c }

// Cache is a stub for builds that do not use raw system calls.
type Cache struct{}

// Read always returns false, so the caller falls back to an ordinary read.
func (*Cache) Read(uintptr, []byte, int64) bool { return false }
