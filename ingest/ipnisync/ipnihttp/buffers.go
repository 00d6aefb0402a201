package ipnihttp

import (
	"sync"

	"github.com/signpost-index/signpost/ingest/schema"
)

// spareBuffers are those of large bodies, by their size in steps of freeBytes. New memory for each block
// would cost page faults, and have the collector run several times a second.
var spareBuffers [schema.MaxBlockBytes/freeBytes + 1]sync.Pool

// bufferSize is size, or the next size of spare buffers if they serve it.
func bufferSize(size int64) int64 {
	if size <= freeBytes || size > schema.MaxBlockBytes {
		return size
	}
	return (size + freeBytes - 1) / freeBytes * freeBytes
}

// spareOf is the pool of buffers of a size; nil if there is none.
func spareOf(size int) *sync.Pool {
	if size < freeBytes || size > schema.MaxBlockBytes || size%freeBytes != 0 {
		return nil
	}
	return &spareBuffers[size/freeBytes]
}

// newBuffer returns an empty buffer with room for size bytes.
func newBuffer(size int) []byte {
	if spare := spareOf(size); spare != nil {
		if b, ok := spare.Get().(*[]byte); ok {
			return (*b)[:0]
		}
	}
	return make([]byte, 0, size)
}

// recycle keeps a buffer for a later body. Nothing may refer to its bytes any more.
func recycle(b []byte) {
	if spare := spareOf(cap(b)); spare != nil {
		spare.Put(&b)
	}
}
