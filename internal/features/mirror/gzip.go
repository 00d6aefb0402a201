package mirror

import (
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// gzipWriters pools gzip writers, because each writer allocates about a megabyte of tables. The writers use the fastest
// compression level. It shrinks dag-json entries to 53% of their size, like the default level, in half the time.
var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed) // fails only for an invalid level
	return w
}}

var gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}
