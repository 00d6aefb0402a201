package e2e

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/store"
)

// releasedDir contains one directory for each combination of store format and Pebble format version that a release has written:
//
//	chains.tar.gz     the publishers' chains: one directory per chain, one file per block
//	killed.tar.gz     the data of an indexer that was killed during a sync
//	snapshot.tar.gz   an earlier snapshot of that indexer, including its keys
//	mirror.tar.gz     the mirror that the indexer wrote
//	publisher.tar.gz  the data of "signpost publish"
//	frozen.tar.gz     the data of a frozen indexer
//	pool.tar.gz       a pool that was killed: two indexers and the assigner's files
//	found.json        a releasedSet that describes the contents
//
// TestWriteReleasedData writes such a directory.
const releasedDir = "testdata/released"

// releasedSet describes the data of one release. IDs, Heads and Killed are keyed by the publisher's name, from which NewChain
// derives its key. CIDs are stored as strings.
type releasedSet struct {
	dir string

	IDs   map[string]peer.ID
	Heads map[string]string // the final head of each chain
	// Killed holds the killed indexer's checkpoint for each publisher. The ads after a checkpoint were still pending at the kill.
	Killed map[string]string
	// Found holds the expected lookup results while no publisher is reachable, keyed by the name of the archive, such as "killed". The
	// extra key "whole" holds the results once the chains in nodeChains have been synced completely.
	Found map[string]releasedIndex
	// PublishedRoots are the root CIDs of the content of "signpost publish".
	PublishedRoots []string
	// Draining and Reindexing are the IDs of the pool's indexers that were being drained and reindexed.
	Draining, Reindexing string
	Events               int // the number of events in the pool's event log
}

// releasedSets loads all sets in releasedDir.
func releasedSets(t testing.TB) (sets []releasedSet) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(releasedDir, "*", "found.json"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no data in %s: %v", releasedDir, err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		s := releasedSet{dir: filepath.Dir(file)}
		if err := json.Unmarshal(b, &s); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		sets = append(sets, s)
	}
	return sets
}

// releasedIndex is the JSON form of the type index. It maps each lookup result to the multihashes, in base58, that must return it.
type releasedIndex map[harness.Holding][]string

func newReleasedIndex(x harness.Index) releasedIndex {
	out := make(releasedIndex)
	for mh, held := range x {
		text := multihash.Multihash(mh).B58String()
		if len(held) == 0 {
			out[""] = append(out[""], text)
		}
		for _, h := range held {
			out[h] = append(out[h], text)
		}
	}
	for _, mhs := range out {
		slices.Sort(mhs)
	}
	return out
}

func (r releasedIndex) index(t testing.TB) harness.Index {
	t.Helper()
	x := make(harness.Index)
	for h, texts := range r {
		for _, text := range texts {
			mh, err := multihash.FromB58String(text)
			if err != nil {
				t.Fatal(err)
			}
			x.With(h, []multihash.Multihash{mh})
		}
	}
	return x
}

// unpack creates dir and extracts the archive KIND.tar.gz into it, where KIND is the argument kind.
func (s releasedSet) unpack(t testing.TB, kind, dir string) {
	t.Helper()
	f, err := os.Open(filepath.Join(s.dir, kind+".tar.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unpackTree(f, dir); err != nil {
		t.Fatalf("unpack %s: %v", f.Name(), err)
	}
	// An upgrade keeps a directory in place. With these files, an indexer would notice the copy, and treat it as a restored backup.
	nested, _ := filepath.Glob(filepath.Join(dir, "*", "identity"))
	for _, path := range append(nested, filepath.Join(dir, "identity")) {
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
}

// chain returns a publisher that serves the named chain from dir/chains at a new address.
func (s releasedSet) chain(t testing.TB, dir, name string) *harness.Chain {
	t.Helper()
	return releasedChain(t, filepath.Join(dir, "chains"), name, s.IDs[name], s.Heads[name])
}

// releasedChain returns a publisher that serves the blocks that saveChain has written to chains/name. It must have the given ID.
func releasedChain(t testing.TB, chains, name string, id peer.ID, head string) *harness.Chain {
	t.Helper()
	c := harness.NewChain(t, name)
	if c.ID != id {
		t.Fatalf("%s is %s, and was %s when the data was written", name, c.ID, id)
	}
	files, err := os.ReadDir(filepath.Join(chains, name))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		b, err := os.ReadFile(filepath.Join(chains, name, f.Name()))
		if err != nil {
			t.Fatal(err)
		}
		c.Mem.PutCID(parseCID(t, f.Name()), b)
	}
	c.SetHead(parseCID(t, head))
	return c
}

// comeBack starts the named publishers at new addresses. Nothing listens at the addresses that the release recorded, so comeBack writes the
// new addresses into the store of each indexer directory that the argument data lists. The publishers block all requests until the returned
// function open is called.
func (s releasedSet) comeBack(t testing.TB, dir string, names []string, data ...string) (chains []*harness.Chain, open func()) {
	t.Helper()
	opened, addrs := make(chan struct{}), make(map[peer.ID]string)
	open = sync.OnceFunc(func() { close(opened) })
	for _, name := range names {
		c := s.chain(t, dir, name)
		h := ipnihttp.NewHandler(c.Mem)
		c.Addr = c.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			<-opened
			h.ServeHTTP(w, r)
		}))
		chains, addrs[c.ID] = append(chains, c), c.Addr.String()
	}
	t.Cleanup(open)
	for _, data := range data {
		secret, err := os.ReadFile(filepath.Join(data, "index-secret"))
		if err != nil {
			t.Fatal(err)
		}
		st, err := store.Open(store.Config{Dir: filepath.Join(data, "store"), Secret: secret, MemoryBytes: 64 << 20})
		if err != nil {
			t.Fatal(err)
		}
		for id, addr := range addrs {
			err = errors.Join(err, st.SetPublisherAddrs(id, []string{addr}))
		}
		if err := errors.Join(err, st.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return chains, open
}

// saveChain writes the blocks of a chain as files.
func saveChain(t testing.TB, dir string, c *harness.Chain) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, link := range c.Made {
		b, err := c.Mem.Block(t.Context(), link)
		if errors.Is(err, ipnihttp.ErrNotFound) {
			continue
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, link.String()), b, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// packTree writes a gzipped tar archive of the tree below dir. It preserves modes and times, but not owners, and omits the paths
// for which skip returns true.
func packTree(w io.Writer, dir string, skip func(path string) bool) error {
	zip, err := gzip.NewWriterLevel(w, gzip.BestCompression)
	if err != nil {
		return err
	}
	out := tar.NewWriter(zip)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		if skip != nil && skip(name) {
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		h := &tar.Header{
			Format: tar.FormatPAX, Typeflag: tar.TypeDir, Name: filepath.ToSlash(name), Mode: int64(info.Mode().Perm()), ModTime: info.ModTime(),
		}
		if d.IsDir() {
			return out.WriteHeader(h)
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		h.Typeflag, h.Size = tar.TypeReg, int64(len(b))
		if err := out.WriteHeader(h); err != nil {
			return err
		}
		_, err = out.Write(b)
		return err
	})
	return errors.Join(err, out.Close(), zip.Close())
}

// unpackTree creates dir and extracts an archive from packTree into it.
func unpackTree(r io.Reader, dir string) error {
	zip, err := gzip.NewReader(r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for in := tar.NewReader(zip); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		name := filepath.FromSlash(h.Name)
		if !filepath.IsLocal(name) {
			return fmt.Errorf("%q leads out of the directory", h.Name)
		}
		path, mode := filepath.Join(dir, name), fs.FileMode(h.Mode)
		if h.Typeflag == tar.TypeDir {
			if err := os.Mkdir(path, mode); err != nil {
				return err
			}
			continue
		}
		b, err := io.ReadAll(in)
		if err == nil {
			err = os.WriteFile(path, b, mode)
		}
		if err = errors.Join(err, os.Chtimes(path, h.ModTime, h.ModTime)); err != nil {
			return err
		}
	}
}

// releasedName returns the name of the directory in releasedDir for the store in dir. It consists of the store format and
// Pebble's format version, which Pebble records in the name of a marker file.
func releasedName(t testing.TB, dir string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "FORMAT"))
	if err != nil {
		t.Fatal(err)
	}
	format := strings.TrimSpace(strings.TrimPrefix(string(b), "signpost-store "))
	marker, err := filepath.Glob(filepath.Join(dir, "rows", "marker.format-version.*"))
	if err != nil || len(marker) != 1 {
		t.Fatalf("files with the version of Pebble's format: %v, %v", marker, err)
	}
	return "format-" + format + "-pebble-" + strings.TrimLeft(filepath.Ext(marker[0]), ".0")
}
