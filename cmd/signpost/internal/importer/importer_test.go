package importer

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/syndtr/goleveldb/leveldb"

	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex/storetheindextest"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/store"
)

// TestImportSurvivesEarlyIndexerStart covers an indexer that creates its store before the import has finished. The import must
// fail without losing its work, and succeed once that store is removed.
func TestImportSurvivesEarlyIndexerStart(t *testing.T) {
	im := &Import{data: t.TempDir(), begunImport: begunImport{Done: &Result{}}}
	early := filepath.Join(im.place(), "log")
	if err := os.MkdirAll(early, 0o700); err != nil {
		t.Fatal(err)
	}
	cfg := store.Config{Secret: bytes.Repeat([]byte{1}, secretfile.IndexSecretBytes), MemoryBytes: 64 << 20, ReserveBytes: -1}
	if err := im.run(cfg); err == nil || !strings.Contains(err.Error(), "stop it, remove "+im.place()) || !exists(im.work()) {
		t.Fatalf("import beside an indexer: %v", err)
	}
	if err := os.RemoveAll(im.place()); err != nil {
		t.Fatal(err)
	}
	if err := im.run(cfg); err != nil || exists(im.work()) || !exists(im.place()) {
		t.Fatalf("import after the indexer: %v", err)
	}
}

// fullAfter is a disk that becomes full after the given number of files.
type fullAfter struct {
	vfs.FS
	files int
}

func (fs *fullAfter) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if fs.files--; fs.files < 0 {
		return nil, errors.New("no space left on device")
	}
	return fs.FS.Create(name, c)
}

// TestImportResumesAfterFullDisk checks that an import reports a full disk, and resumes afterwards.
func TestImportResumesAfterFullDisk(t *testing.T) {
	from, err := storetheindex.Open(storetheindextest.WriteIndex(t, 5000), "")
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	data, failed := t.TempDir(), 0
	for files := 4; ; files += 4 {
		im := &Import{from: from, part: Part{1, 1}, data: data}
		if whole, err := im.begin(); err != nil || whole {
			t.Fatal(whole, err)
		}
		disk := &fullAfter{vfs.Default, files}
		err := im.run(store.Config{FS: disk, Secret: bytes.Repeat([]byte{1}, secretfile.IndexSecretBytes), MemoryBytes: 64 << 20, ReserveBytes: -1})
		if err == nil {
			if im.Done.Multihashes != 5000 || im.Done.Sampled == 0 || im.Done.Equal != im.Done.Sampled {
				t.Errorf("imported %+v", im.Done)
			}
			break
		}
		if failed++; !strings.Contains(err.Error(), "no space left on device") || !strings.Contains(err.Error(), "run the same command again") {
			t.Fatalf("with room for %d files: %v", files, err)
		}
	}
	if failed == 0 {
		t.Error("the disk was never full")
	}
}

// TestImportCountsSkippedMultihashesAndProviders checks that the report of skipped data is complete and has no duplicates, even if the
// import was interrupted and resumed.
func TestImportCountsSkippedMultihashesAndProviders(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	old := storetheindextest.WriteIndex(t, 5000)
	merger := &pebble.Merger{Name: "indexer.v1.binary.valueKeysMerger", Merge: pebble.DefaultMerger.Merge}
	index, err := pebble.Open(filepath.Join(old, "valuestore"), &pebble.Options{Merger: merger})
	must(err)
	records, err := index.NewIter(&pebble.IterOptions{LowerBound: []byte{2}})
	must(err)
	records.First()
	// The index maps each multihash to the key of a record. Use the key of an existing record as the value for the new multihashes.
	inRecord := bytes.Clone(records.Key())
	must(records.Close())
	for size, value := range map[int][]byte{store.MaxMultihashBytes: inRecord, store.MaxMultihashBytes + 1: inRecord, 8: {9}} {
		mh, err := multihash.Encode(make([]byte, size), multihash.IDENTITY)
		must(err)
		must(index.Set(append([]byte{1}, mh...), value, pebble.NoSync))
	}
	must(index.Close())

	rows, err := leveldb.OpenFile(filepath.Join(old, "datastore"), nil)
	must(err)
	damaged, oversized := peer.ID("\x00\x07damaged").String(), peer.ID("\x00\x09oversized").String()
	for id, row := range map[string]string{
		"not-a-peer": "{}",
		damaged:      "{",
		oversized:    `{"AddrInfo": {"Addrs": ["/dns/` + strings.Repeat("a", 1<<20) + `"]}}`,
	} {
		must(rows.Put([]byte("/registry/pinfo/"+id), []byte(row), nil))
	}
	must(rows.Close())

	data := t.TempDir()
	var result *Result
	for run := range 2 {
		from, err := storetheindex.Open(old, "")
		must(err)
		im := &Import{from: from, part: Part{1, 1}, data: data}
		_, err = im.begin()
		must(err)
		cfg := store.Config{Dir: im.work(), Secret: bytes.Repeat([]byte{1}, secretfile.IndexSecretBytes), MemoryBytes: 64 << 20, ReserveBytes: -1}
		if run == 0 { // the first run simulates an import that is interrupted after it has loaded the multihashes
			im.to, err = store.OpenImport(cfg)
			must(err)
			im.loader, err = im.to.Loader()
			must(err)
			must(errors.Join(im.register(&Result{}), im.records(&Result{}), im.multihashes(&Result{}), im.to.Close()))
		} else {
			must(im.run(cfg))
		}
		must(from.Close())
		result = im.Done
	}
	notes := strings.Join(result.Notes, "\n")
	for _, want := range []string{
		"skipped 2 multihashes longer than 300 bytes", "1 multihash could not be decoded",
		"skipped 1 provider with an invalid record", "not-a-peer", "2 providers with a damaged or oversized record", damaged, oversized,
	} {
		if !strings.Contains(notes, want) {
			t.Errorf("the notes lack %q:\n%s", want, notes)
		}
	}
}
