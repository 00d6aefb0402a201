//go:build !segments

package store

import "github.com/signpost-index/signpost/store/internal/engine"

// FormatNumber is the format in which Open writes a data directory.
const FormatNumber = engine.FormatNumber
