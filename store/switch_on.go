//go:build segments

package store

import "github.com/signpost-index/signpost/store/internal/engine"

// FormatNumber is the format in which Open writes a data directory. The build tag "segments" selects the unreleased one.
const FormatNumber = engine.SegmentsFormat
