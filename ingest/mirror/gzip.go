package mirror

import (
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// gzipWriters are kept, as one has tables of a megabyte. They deflate at the fastest level: of
// dag-json entries it leaves 53 %, as the default level does, in half the time.
var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed) // fails only for a level that is none
	return w
}}

var gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}
