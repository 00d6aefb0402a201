//go:build !linux || race

package rawio

import "net"

// Conn returns c.
func Conn(c net.Conn) net.Conn { return c }

// ReadCached reads nothing.
func ReadCached(uintptr, []byte, int64) bool { return false }
