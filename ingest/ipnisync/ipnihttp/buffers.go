package ipnihttp

import (
	"sync"

	"github.com/signpost-index/signpost/ingest/schema"
)

// spareBuffers pools the buffers of large bodies. Pool i holds buffers with a capacity of i*freeBytes. Allocating a new
// buffer for every block would cause page faults and several garbage collections per second.
var spareBuffers [schema.MaxBlockBytes/freeBytes + 1]sync.Pool

// bufferSize rounds size up to the next pooled buffer size. Sizes outside the pooled range are returned unchanged.
func bufferSize(size int64) int64 {
	if size <= freeBytes || size > schema.MaxBlockBytes {
		return size
	}
	return (size + freeBytes - 1) / freeBytes * freeBytes
}

// spareOf returns the pool for buffers of the given capacity, or nil if that capacity is not pooled.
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

// recycle returns a buffer to its pool. The caller must not retain any reference to it.
func recycle(b []byte) {
	if spare := spareOf(cap(b)); spare != nil {
		spare.Put(&b)
	}
}
