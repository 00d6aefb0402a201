package poolmap

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// MaxUnpackedBytes limits the size of a compressed pool map after decompression.
const MaxUnpackedBytes = 256 << 20

// Pack returns the value of admin.PoolMap.Packed for the JSON encoding of a complete map.
func Pack(encoded string) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, encoded) // writes to a buffer do not fail
	_ = w.Close()
	return b.Bytes()
}

// Unpack returns the complete pool map, decompressing m if necessary. It returns an empty map if m is only a summary.
func Unpack(m admin.PoolMap) (whole admin.PoolMap, err error) {
	if m.Summary == nil {
		return m, nil
	}
	if m.Packed == nil {
		return whole, nil
	}
	r, err := gzip.NewReader(bytes.NewReader(m.Packed))
	if err != nil {
		return whole, err
	}
	b, err := io.ReadAll(io.LimitReader(r, MaxUnpackedBytes))
	if err != nil {
		return whole, err
	}
	err = json.Unmarshal(b, &whole)
	return whole, err
}

// Patch returns the map with a patch applied, as described in admin.PoolMapPatcher. It leaves the field Packed unchanged.
func Patch(m, patch admin.PoolMap) admin.PoolMap {
	m.Version, m.Time, m.Assigner = patch.Version, patch.Time, patch.Assigner
	patched := make(map[peer.ID]admin.MappedMember, len(patch.Members))
	for _, member := range patch.Members {
		patched[member.ID] = member
	}
	m.Members = slices.Clone(m.Members)
	for i, old := range m.Members {
		if member, ok := patched[old.ID]; ok {
			member.Publishers = replace(old.Publishers, member.Publishers)
			m.Members[i] = member
		}
	}
	return m
}

// replace returns a copy of all, with the entries that are also in changed replaced.
func replace(all, changed []admin.MappedPublisher) []admin.MappedPublisher {
	byID := make(map[peer.ID]admin.MappedPublisher, len(changed))
	for _, p := range changed {
		byID[p.Publisher] = p
	}
	all = slices.Clone(all)
	for i := range all {
		if p, ok := byID[all[i].Publisher]; ok {
			all[i] = p
		}
	}
	return all
}

// PatchPacked applies a patch to the field Packed of a map, and returns the field's new value.
func PatchPacked(m, patch admin.PoolMap) ([]byte, error) {
	whole, err := Unpack(m)
	if err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(Patch(whole, patch))
	return Pack(string(encoded)), err
}
