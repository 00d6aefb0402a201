//go:build !linux || race

package fastpath

import "net"

// RawConn returns c unchanged, because this build does not use raw system calls.
func RawConn(c net.Conn) net.Conn { return c }
