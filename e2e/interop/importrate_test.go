package interop

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/ipni/go-indexer-core"
	valuestore "github.com/ipni/go-indexer-core/store/pebble"
	"github.com/multiformats/go-multihash"
	"github.com/syndtr/goleveldb/leveldb"
)

// TestImportRate measures the speed of importing a storetheindex database, which it creates with storetheindex's own library and options.
// SIGNPOST_IMPORT sets the number of multihashes, in millions. If SIGNPOST_IMPORT_DIR is set, both indexes are kept there. The results are
// in doc/reference/storetheindex.md.
func TestImportRate(t *testing.T) {
	millions, _ := strconv.Atoi(os.Getenv("SIGNPOST_IMPORT"))
	if millions == 0 {
		t.Skip("takes minutes: SIGNPOST_IMPORT=20")
	}
	dir := os.Getenv("SIGNPOST_IMPORT_DIR")
	if dir == "" {
		dir = t.TempDir()
	}
	home, data := filepath.Join(dir, "storetheindex"), filepath.Join(dir, "signpost")
	if _, err := os.Stat(home); err != nil {
		start := time.Now()
		fillStoretheindex(t, home, millions)
		t.Logf("filled in %v", time.Since(start))
	}
	p := start(t, "import", "import", home, "--data", data, "--json")
	out := p.wait(t)
	var done struct {
		Multihashes    uint64
		Sampled, Equal int
		Seconds        float64
	}
	if err := json.Unmarshal(out, &done); err != nil {
		t.Fatalf("%q: %v", out, err)
	}
	if done.Multihashes != uint64(millions)*1e6 || done.Sampled == 0 || done.Equal != done.Sampled {
		t.Errorf("imported %+v", done)
	}
	theirs, ours := sizeOf(t, filepath.Join(home, "valuestore")), sizeOf(t, filepath.Join(data, "store"))
	all, used := float64(done.Multihashes), p.cmd.ProcessState
	t.Logf("%.0f multihashes a second, %.2f µs of processor time each; %.1f bytes each there, %.1f here; %d MB of memory", all/done.Seconds,
		1e6*(used.UserTime()+used.SystemTime()).Seconds()/all, theirs/all, ours/all, used.SysUsage().(*syscall.Rusage).Maxrss>>10)
}

func sizeOf(t *testing.T, dir string) (bytes float64) {
	t.Helper()
	err := filepath.Walk(dir, func(_ string, info os.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			bytes += float64(info.Size())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}

// fillStoretheindex creates a storetheindex database in home with the given number of providers. Each provider has 1,000 contexts of 1,000
// multihashes.
func fillStoretheindex(t *testing.T, home string, millions int) {
	t.Helper()
	if err := os.MkdirAll(home, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(home, "config"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	opts := &pebble.Options{L0CompactionThreshold: 2, L0StopWritesThreshold: 1000, LBaseMaxBytes: 64 << 20, MemTableSize: 64 << 20, MemTableStopWritesThreshold: 4, DisableWAL: true}
	for i := range opts.Levels {
		opts.Levels[i].BlockSize, opts.Levels[i].IndexBlockSize, opts.Levels[i].FilterPolicy = 32<<10, 256<<10, bloom.FilterPolicy(10)
	}
	opts.Levels[len(opts.Levels)-1].FilterPolicy = nil
	index, err := valuestore.New(filepath.Join(home, "valuestore"), opts)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := leveldb.OpenFile(filepath.Join(home, "datastore"), nil)
	if err != nil {
		t.Fatal(err)
	}
	digests := rand.NewChaCha8([32]byte{7})
	mhs := make([]multihash.Multihash, 1000)
	for range millions {
		_, id := newIdentity(t)
		row := fmt.Sprintf(`{"AddrInfo":{"ID":%q,"Addrs":[%q]},"Publisher":%[1]q}`, id, retrievalAddr)
		if err := rows.Put([]byte("/registry/pinfo/"+id.String()), []byte(row), nil); err != nil {
			t.Fatal(err)
		}
		for context := range 1000 {
			for i := range mhs {
				mhs[i] = make([]byte, 34)
				_, _ = digests.Read(mhs[i])
				mhs[i][0], mhs[i][1] = multihash.SHA2_256, 32
			}
			value := indexer.Value{ProviderID: id, ContextID: fmt.Appendf(nil, "context %d", context), MetadataBytes: marshal(t, overBitswap)}
			if err := index.Put(value, mhs...); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := index.Flush(); err != nil { // with the WAL disabled, Close does not flush
		t.Fatal(err)
	}
	if err := index.Close(); err != nil {
		t.Fatal(err)
	}
	if err := rows.Close(); err != nil {
		t.Fatal(err)
	}
}
