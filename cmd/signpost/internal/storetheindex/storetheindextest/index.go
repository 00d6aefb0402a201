// Package storetheindextest creates storetheindex data directories for tests.
package storetheindextest

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/syndtr/goleveldb/leveldb"
)

// Provider is the provider in the directory that WriteIndex creates.
const Provider = peer.ID("\x00\x08provider")

// WriteIndex creates a storetheindex data directory with one provider, whose multihashes are all in one context.
func WriteIndex(t *testing.T, multihashes int) string {
	t.Helper()
	dir, provider := t.TempDir(), Provider
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.WriteFile(filepath.Join(dir, "config"), []byte("{}"), 0o600))
	rows, err := leveldb.OpenFile(filepath.Join(dir, "datastore"), nil)
	must(err)
	must(rows.Put([]byte("/registry/pinfo/"+provider.String()), []byte("{}"), nil))
	must(rows.Close())
	merger := &pebble.Merger{Name: "indexer.v1.binary.valueKeysMerger", Merge: pebble.DefaultMerger.Merge}
	index, err := pebble.Open(filepath.Join(dir, "valuestore"), &pebble.Options{Merger: merger})
	must(err)
	var id, record []byte
	for _, part := range []string{string(provider), "context"} {
		hash, err := multihash.Sum([]byte(part), multihash.BLAKE3, 10)
		must(err)
		id = append(id, hash[len(hash)-10:]...)
	}
	for _, field := range []string{string(provider), "context", "metadata"} {
		record = append(append(record, byte(len(field))), field...)
	}
	must(index.Set(append([]byte{2}, id...), record, pebble.NoSync))
	for n := range multihashes {
		mh, err := multihash.Sum(binary.BigEndian.AppendUint32(nil, uint32(n)), multihash.SHA2_256, -1)
		must(err)
		must(index.Set(append([]byte{1}, mh...), append([]byte{2}, id...), pebble.NoSync))
	}
	must(index.Close())
	return dir
}
