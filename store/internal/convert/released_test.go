package convert_test

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestReleasedStores converts each data directory that the released versions have left for the tests in e2e.
func TestReleasedStores(t *testing.T) {
	sets := must(filepath.Glob("../../../e2e/testdata/released/format-*"))
	if len(sets) == 0 {
		t.Fatal("the released stores are missing")
	}
	for _, set := range sets {
		var format int
		must(fmt.Sscanf(filepath.Base(set), "format-%d", &format))
		if format > engine.UnconvertedFormat {
			continue
		}
		var expected struct {
			Found map[string]map[string][]string
		}
		storetest.Must(t, json.Unmarshal(must(os.ReadFile(filepath.Join(set, "found.json"))), &expected))
		var mhs []multihash.Multihash
		for _, index := range expected.Found {
			for _, texts := range index {
				for _, text := range texts {
					mhs = append(mhs, must(multihash.FromB58String(text)))
				}
			}
		}
		for _, kind := range []string{"killed", "frozen", "snapshot", "pool"}[:scaled(2, 4)] {
			t.Run(filepath.Base(set)+"/"+kind, func(t *testing.T) {
				convertArchive(t, readArchive(t, filepath.Join(set, kind+".tar.gz")), mhs)
			})
		}
	}
}

// convertArchive converts all stores among some files, and compares their answers with those before the conversion.
func convertArchive(t *testing.T, files map[string][]byte, mhs []multihash.Multihash) {
	found := 0
	for name := range files {
		dir, isStore := strings.CutSuffix(name, "store/"+engine.FormatFile)
		if !isStore {
			continue
		}
		config := func() engine.Config {
			fs := vfs.NewMem()
			for name, content := range files {
				// Under the race detector, Pebble's file system in memory overwrites the buffer that it is given.
				storetest.Must(t, fs.MkdirAll(path.Dir(name), 0o700), database.WriteFile(fs, name, slices.Clone(content)))
			}
			cfg := storetest.Config(fs)
			cfg.Dir, cfg.Secret = dir+"store", files[dir+"index-secret"]
			return cfg
		}
		old := openOld(t, config()).State()
		want := answersOf(t, old, mhs)
		s, _ := storetest.OpenReader(t, config())
		requireConverted(t, s)
		requireSame(t, answersOf(t, s, mhs), want)
		if slices.ContainsFunc(want, func(answer string) bool { return strings.HasPrefix(answer, "12") }) {
			found++
		}
	}
	if found == 0 {
		t.Fatal("no store in the archive finds any multihash")
	}
}

// readArchive returns the files of an archive by their paths. If it has a snapshot, the result includes the restored files.
func readArchive(t *testing.T, name string) map[string][]byte {
	f := must(os.Open(name))
	defer f.Close()
	files := make(map[string][]byte)
	var snapshot struct {
		Files []struct{ Path, SHA256 string }
	}
	for r := tar.NewReader(must(gzip.NewReader(f))); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		storetest.Must(t, err)
		if header.Typeflag == tar.TypeReg {
			files[header.Name] = must(io.ReadAll(r))
		}
		if strings.HasPrefix(header.Name, "snapshots/") && strings.HasSuffix(header.Name, ".json") {
			storetest.Must(t, json.Unmarshal(files[header.Name], &snapshot))
		}
	}
	for _, file := range snapshot.Files {
		files[file.Path] = files["files/"+file.SHA256]
	}
	return files
}
