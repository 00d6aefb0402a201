package importer

import (
	"bytes"
	"fmt"

	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/store"
)

// skippedMultihashes counts the multihashes of one key range that cannot be imported.
type skippedMultihashes struct {
	Oversized, Undecoded int
	// Last is the last key that was counted. A resumed import reads some keys again, and must not count them twice.
	Last storetheindex.Key
}

// count increments one of the counters of s, unless the key was counted before.
func (s *skippedMultihashes) count(counter *int, key storetheindex.Key) {
	if bytes.Compare(key, s.Last) > 0 {
		*counter++
		s.Last = bytes.Clone(key)
	}
}

// noteMultihashes adds notes about the skipped multihashes of all key ranges.
func (r *Result) noteMultihashes(ranges []skippedMultihashes) {
	var oversized, undecoded int
	for _, s := range ranges {
		oversized += s.Oversized
		undecoded += s.Undecoded
	}
	r.note(oversized > 0, fmt.Sprintf("skipped %s longer than %d bytes", text.Count(oversized, "multihash"), store.MaxMultihashBytes))
	r.note(undecoded > 0, text.Count(undecoded, "multihash")+" could not be decoded, and storetheindex did not find them either")
}

// noteProviders adds a note about the given providers, if there are any. The format receives their number, and the
// first few IDs.
func (r *Result) noteProviders(ids []string, format string) {
	const maxNamed = 10
	r.note(len(ids) > 0, fmt.Sprintf(format, text.Count(len(ids), "provider"), text.Some(ids, maxNamed, ", ")))
}
