//go:build !linux || race

package rawio

import "net"

// Conn returns c.
func Conn(c net.Conn) net.Conn { return c }

// Cache reads nothing.
type Cache struct{}

// Read is false.
func (*Cache) Read(uintptr, []byte, int64) bool { return false }
