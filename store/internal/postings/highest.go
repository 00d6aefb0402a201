package postings

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// This file stores the highest record ID of each page file. Callers allocate IDs in ascending order, so a scan for recent records can skip
// most files.
//
// The IDs have their own row, which consists of pairs of uvarints: the number of a file, and its highest ID. The row is optional, and does
// not affect the format. An older binary ignores or deletes it. A pair cannot become wrong, because page files are immutable, and the
// number of an installed file is never reused.

// highestIDsKey is the key of that row. It is ingested together with the meta row.
var highestIDsKey = []byte{prefixMeta, 1}

// mayHaveIDsFrom reports whether the file may have a posting whose ID is at least minID.
func (p *pageFile) mayHaveIDsFrom(minID uint64) bool {
	return p.highestID == 0 || p.highestID >= minID
}

// encodeHighestIDs returns the value of the row.
func (m *meta) encodeHighestIDs() (b []byte) {
	for _, p := range m.files() {
		b = binary.AppendUvarint(b, p.number)
		b = binary.AppendUvarint(b, p.highestID)
	}
	return b
}

// readHighestIDs sets the highest IDs of the page files that the row lists.
func (m *meta) readHighestIDs(r pebble.Reader) error {
	b, closer, err := r.Get(highestIDsKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the highest IDs of the page files: %w", err)
	}
	defer closer.Close()
	highest := make(map[uint64]uint64)
	for len(b) > 0 {
		number, rest, ok := uvarint(b)
		if ok {
			highest[number], b, ok = uvarint(rest)
		}
		if !ok {
			return corrupt("highest IDs of the page files")
		}
	}
	for _, p := range m.files() {
		p.highestID = highest[p.number]
	}
	return nil
}
