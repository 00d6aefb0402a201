package judge

import (
	"encoding/binary"
	"encoding/json"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Indexers is an immutable list of peer IDs. Unlike a slice it is comparable, so exported types that contain a [Judgement] stay
// comparable too. Each ID is stored after its length as a varint. The JSON form is an array of peer IDs.
type Indexers string

// IndexersOf returns a list of the given IDs, in the same order.
func IndexersOf(ids ...peer.ID) Indexers {
	var packed []byte
	for _, id := range ids {
		packed = binary.AppendUvarint(packed, uint64(len(id)))
		packed = append(packed, id...)
	}
	return Indexers(packed)
}

// IDs returns the list as a new slice.
func (x Indexers) IDs() []peer.ID {
	var ids []peer.ID
	for rest := []byte(x); len(rest) > 0; {
		length, n := binary.Uvarint(rest)
		if n <= 0 || length > uint64(len(rest)-n) {
			break // x was not made by IndexersOf
		}
		rest = rest[n:]
		ids = append(ids, peer.ID(rest[:length]))
		rest = rest[length:]
	}
	return ids
}

// MarshalJSON implements [json.Marshaler].
func (x Indexers) MarshalJSON() ([]byte, error) {
	return json.Marshal(x.IDs())
}

// UnmarshalJSON implements [json.Unmarshaler].
func (x *Indexers) UnmarshalJSON(data []byte) error {
	var ids []peer.ID
	if err := json.Unmarshal(data, &ids); err != nil {
		return err
	}
	*x = IndexersOf(ids...)
	return nil
}
