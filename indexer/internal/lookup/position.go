package lookup

import (
	"crypto/sha256"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store"
)

// A result's height is the time of the log entry that has written its metadata, so all members that share the log report the same one. The
// times of indexers that read a chain independently are not comparable, so their results name different chains.

// logsID identifies the indexers that share their logs.
type logsID [8]byte

func logsIDOf(name string) logsID {
	sum := sha256.Sum256([]byte(name))
	return logsID(sum[:])
}

// positionOf returns the position of a record's own result. A relayed record has none.
func (id logsID) positionOf(v *store.Value) find.Position {
	if v.Relayed {
		return find.Position{}
	}
	return find.Position{Chain: segment.LogOf(v.Publisher).Chain(id), Height: uint64(v.Pos)}
}

// extendedPosition returns the position of an extended provider's result, given that of the record. Two entries determine such a result:
// one wrote the record, and the other wrote the set. The newer one counts, so any later update of either increases the height. The position
// is unknown if they are from different logs.
func extendedPosition(record find.Position, v *store.Value, set *store.ExtendedSet) find.Position {
	if record.Height == 0 || set.Publisher != v.Publisher {
		return find.Position{}
	}
	return find.Position{Chain: record.Chain, Height: max(record.Height, uint64(set.Pos)), Extended: true}
}
