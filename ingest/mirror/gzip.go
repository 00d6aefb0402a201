package mirror

import (
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// gzipWriters pools gzip writers, because each allocates about a megabyte of tables. They use the fastest level, which
// compresses dag-json entries as well as the default level (to 53%) in half the time.
var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed) // fails only for an invalid level
	return w
}}

var gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}
