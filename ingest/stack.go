package ingest

import "runtime"

// stackReserve is the size of a frame that makes the runtime allocate a stack of 32 KiB, which is enough to apply an ad.
const stackReserve = 20 << 10

// growStack grows the stack of a new goroutine while it has few frames. The runtime would otherwise double the stack
// several times, deep inside net/http or Pebble, and adjust every frame each time, which takes several percent of the
// CPU time for a small ad.
//
//go:noinline
func growStack() {
	var frame [stackReserve]byte
	runtime.KeepAlive(&frame)
}
