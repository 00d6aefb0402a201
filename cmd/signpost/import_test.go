package main

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex/storetheindextest"
	"github.com/signpost-index/signpost/store"
)

func TestImportReportsWhatItSkips(t *testing.T) {
	withoutSettings(t)
	old := storetheindextest.WriteIndex(t, 1)
	merger := &pebble.Merger{Name: "indexer.v1.binary.valueKeysMerger", Merge: pebble.DefaultMerger.Merge}
	index, err := pebble.Open(filepath.Join(old, "valuestore"), &pebble.Options{Merger: merger})
	if err != nil {
		t.Fatal(err)
	}
	damagedKey := append([]byte{2}, make([]byte, 20)...)
	largeKey, large := []byte{2}, []byte{}
	for n, field := range []string{string(storetheindextest.Provider), "large", strings.Repeat("m", store.MaxMetadataBytes+1)} {
		large = append(binary.AppendUvarint(large, uint64(len(field))), field...)
		hash, err := multihash.Sum([]byte(field), multihash.BLAKE3, 10)
		if err != nil {
			t.Fatal(err)
		}
		if n < 2 {
			largeKey = append(largeKey, hash[len(hash)-10:]...)
		}
	}
	err = errors.Join(index.Set(damagedKey, []byte("damaged"), pebble.NoSync), index.Set(largeKey, large, pebble.NoSync), index.Close())
	if err != nil {
		t.Fatal(err)
	}
	code, out, errs := runCommand("import", old, "--data", t.TempDir(), "--store-memory", "64MiB")
	for _, want := range []string{"skipped 1 context that could not be decoded", "skipped 1 context with an oversized"} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("got exit code %d and this output, want %q:\n%s%s", code, want, out, errs)
		}
	}
}
