package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// TestMirrorDirectoryFillsNewNode checks that a new indexer reads a chain from a mirror in a local directory. It may ask the publisher only
// for the head, and for the blocks of ads that are damaged or missing in the mirror.
func TestMirrorDirectoryFillsNewNode(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	root := filepath.Join(dir, "mirror")
	mirrorStory(t, dir, root, mirrorDirectory(root))
}

// TestMirrorBucketFillsNewNode is like TestMirrorDirectoryFillsNewNode with an S3 server.
func TestMirrorBucketFillsNewNode(t *testing.T) {
	t.Parallel()
	url, files := newMirrorBucket(t)
	mirrorStory(t, harness.WorkDir(t), url, files)
}

// newMirrorBucket starts an S3 server, and returns the URL and the files of an empty mirror there.
func newMirrorBucket(t *testing.T) (url string, files mirrorFiles) {
	backend := s3mem.New()
	if err := backend.CreateBucket("ads"); err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	t.Cleanup(srv.Close)
	return "s3://ads/some/prefix?endpoint=" + srv.URL, mirrorBucket{backend}
}

// TestPrunedMirrorFillsNewNode checks that --mirror-prune drops the entries of removed contexts, and that a new indexer still finds all
// live content in the mirror.
func TestPrunedMirrorFillsNewNode(t *testing.T) {
	t.Parallel()
	t.Run("directory", func(t *testing.T) {
		t.Parallel()
		dir := harness.WorkDir(t)
		root := filepath.Join(dir, "mirror")
		pruneStory(t, dir, root, mirrorDirectory(root))
	})
	t.Run("bucket", func(t *testing.T) {
		t.Parallel()
		url, files := newMirrorBucket(t)
		pruneStory(t, harness.WorkDir(t), url, files)
	})
}

func pruneStory(t *testing.T, dir, url string, files mirrorFiles) {
	const maxBareBytes = 1000 // the entries of each ad take more than 8,000 bytes
	c := harness.NewChain(t, "pruned")
	asked := &askedLog{}
	c.Addr = c.Serve(asked.log(ipnihttp.NewHandler(c.Mem)))
	holding := func(name string) harness.Holding { return harness.NewHolding(c.ID, []byte(name), harness.Bitswap) }
	awaitFiles := func(what string, bare bool, ads ...cid.Cid) {
		harness.Eventually(t, what, func() error {
			for _, ad := range ads {
				if size := len(files.read(t, carName(ad))); size == 0 || bare != (size <= maxBareBytes) {
					return fmt.Errorf("the file of ad %s has %d bytes", ad, size)
				}
			}
			return nil
		})
	}

	want, ads := make(harness.Index), make(map[string]cid.Cid)
	for _, name := range []string{"kept", "removed", "reused"} {
		ads[name] = c.Add(name, harness.Multihashes(name, 250))
		want.With(holding(name), harness.Multihashes(name, 250))
	}
	first := harness.StartIndexer(t, dir, "first", "--mirror", url, "--mirror-prune", "1s")
	c.Announce(first.Ingest)
	awaitFiles("the mirror has the entries", false, ads["kept"], ads["removed"], ads["reused"])

	var removals []cid.Cid
	for _, name := range []string{"removed", "reused"} {
		removals = append(removals, c.Remove(name))
		want.Drop(holding(name), harness.Multihashes(name, 250))
	}
	again := c.Add("reused", harness.Multihashes("again", 250))
	want.With(holding("reused"), harness.Multihashes("again", 250))
	c.Announce(first.Ingest)
	awaitFiles("the removed entries are dropped", true, append(removals, ads["removed"], ads["reused"])...)
	awaitFiles("the mirror has the live entries", false, ads["kept"], again)

	asked.reset()
	second := harness.StartIndexer(t, dir, "second", "--mirror-from", url)
	c.Announce(second.Ingest)
	harness.UntilDone(t, second.Ingest, c)
	want.MustFind(t, second.Find, "from a pruned mirror")
	if got := asked.reset(); len(got) != 0 {
		t.Errorf("with a pruned mirror, the publisher was asked for its head and %v", got)
	}
}

// mirrorStory makes a first indexer write a mirror at url, and a second indexer read that mirror. It then damages some of the files, and
// makes a third indexer read the mirror over HTTP from the first.
func mirrorStory(t *testing.T, dir, url string, files mirrorFiles) {
	c := harness.NewChain(t, "mirrored")
	asked := &askedLog{}
	c.Addr = c.Serve(asked.log(ipnihttp.NewHandler(c.Mem)))

	want, blocks := make(harness.Index), make(map[string][]cid.Cid)
	for n := range 7 {
		name := fmt.Sprint("context ", n)
		mhs := harness.Multihashes(name, 250)
		entries := c.Entries(mhs, 100)
		ad := c.Push(c.Ad(name, entries[0]))
		blocks[name] = append([]cid.Cid{ad}, entries...)
		want.With(harness.NewHolding(c.ID, []byte(name), harness.Bitswap), mhs)
	}
	first := harness.StartIndexer(t, dir, "first", "--mirror", url, "--listen-mirror", harness.AnyPort)
	c.Announce(first.Ingest)
	harness.UntilDone(t, first.Ingest, c)
	update := c.Ad("context 1", schema.NoEntries)
	update.Metadata = harness.BitswapGateway
	ads := []cid.Cid{c.Remove("context 0"), c.Push(update)}
	c.Announce(first.Ingest)
	harness.UntilDone(t, first.Ingest, c)
	want.Drop(harness.NewHolding(c.ID, []byte("context 0"), harness.Bitswap), harness.Multihashes("context 0", 250))
	want.Drop(harness.NewHolding(c.ID, []byte("context 1"), harness.Bitswap), harness.Multihashes("context 1", 250))
	want.With(harness.NewHolding(c.ID, []byte("context 1"), harness.BitswapGateway), harness.Multihashes("context 1", 250))
	for _, b := range blocks {
		ads = append(ads, b[0])
	}
	harness.Eventually(t, "every ad is in the mirror", func() error {
		for _, ad := range ads {
			if files.read(t, carName(ad)) == nil {
				return fmt.Errorf("ad %s is not", ad)
			}
		}
		return nil
	})

	asked.reset()
	second := harness.StartIndexer(t, dir, "second", "--mirror-from", url)
	c.Announce(second.Ingest)
	harness.UntilDone(t, second.Ingest, c)
	want.MustFind(t, second.Find, "from the mirror alone")
	if got := asked.reset(); len(got) != 0 {
		t.Errorf("with a whole mirror, the publisher was asked for its head and %v", got)
	}

	damage := map[string]func(car []byte) []byte{
		"context 2": func(car []byte) []byte { car[len(car)*3/4] ^= 0x10; return car },
		"context 3": func(car []byte) []byte { return car[:len(car)/2] },
		"context 4": func([]byte) []byte { return nil },
		"context 5": func([]byte) []byte { return files.read(t, carName(blocks["context 6"][0])) },
	}
	for name, change := range damage {
		file := carName(blocks[name][0])
		files.write(t, file, change(files.read(t, file)))
	}
	third := harness.StartIndexer(t, dir, "third", "--mirror-from", first.Mirror)
	c.Announce(third.Ingest)
	harness.UntilDone(t, third.Ingest, c)
	want.MustFind(t, third.Find, "from a damaged mirror and the publisher")
	got := asked.reset()
	for name := range damage {
		of := make(map[string]bool)
		for _, b := range blocks[name] {
			if got[b.String()] > 0 {
				of[b.String()] = true
				delete(got, b.String())
			}
		}
		whole := name == "context 4" || name == "context 5" // these contexts' files were deleted or replaced, so all blocks must be fetched
		if len(of) == 0 || whole && len(of) != len(blocks[name]) {
			t.Errorf("%s: the publisher was asked for %d of %d blocks", name, len(of), len(blocks[name]))
		}
	}
	if len(got) != 0 {
		t.Errorf("the publisher was asked for what is whole in the mirror: %v", got)
	}
}

func carName(ad cid.Cid) string { return ad.String() + ".car.gz" }

// askedLog counts the requests to a publisher, except those for the head. Blocks are counted by CID, and other requests by path.
type askedLog struct {
	mu    sync.Mutex
	asked map[string]int
}

func (l *askedLog) log(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		what, ok := strings.CutPrefix(r.URL.Path, ipnihttp.Path+"/")
		if !ok {
			what = r.URL.Path
		}
		l.mu.Lock()
		if l.asked == nil {
			l.asked = make(map[string]int)
		}
		if what != "head" {
			l.asked[what]++
		}
		l.mu.Unlock()
		h.ServeHTTP(w, r)
	})
}

// reset returns the counts and clears them.
func (l *askedLog) reset() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	asked := l.asked
	l.asked = nil
	return asked
}

// mirrorFiles gives a test access to the files of a mirror by name.
type mirrorFiles interface {
	read(t testing.TB, name string) []byte           // returns nil if the file does not exist
	write(t testing.TB, name string, content []byte) // removes the file if content is nil
}

// mirrorDirectory implements mirrorFiles for a directory that stores the files in subdirectories.
type mirrorDirectory string

func (d mirrorDirectory) find(t testing.TB, name string) (file string) {
	t.Helper()
	err := filepath.WalkDir(string(d), func(p string, e fs.DirEntry, err error) error {
		if err == nil && e.Name() == name {
			file = p
			return fs.SkipAll
		}
		return harness.IgnoreGone(err)
	})
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func (d mirrorDirectory) read(t testing.TB, name string) []byte {
	t.Helper()
	file := d.find(t, name)
	if file == "" {
		return nil
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func (d mirrorDirectory) write(t testing.TB, name string, content []byte) {
	t.Helper()
	file := d.find(t, name)
	err := os.Remove(file)
	if err == nil && content != nil {
		err = os.WriteFile(file, content, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// mirrorBucket implements mirrorFiles for the prefix "some/prefix" in the S3 bucket "ads".
type mirrorBucket struct{ backend *s3mem.Backend }

func (b mirrorBucket) key(name string) string { return path.Join("some/prefix", name) }

func (b mirrorBucket) read(t testing.TB, name string) []byte {
	t.Helper()
	o, err := b.backend.GetObject("ads", b.key(name), nil)
	if gofakes3.HasErrorCode(err, gofakes3.ErrNoSuchKey) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(o.Contents)
	if err = errors.Join(err, o.Contents.Close()); err != nil {
		t.Fatal(err)
	}
	return content
}

func (b mirrorBucket) write(t testing.TB, name string, content []byte) {
	t.Helper()
	_, err := b.backend.DeleteObject("ads", b.key(name))
	if err == nil && content != nil {
		// Set the metadata that a real PUT request would set.
		meta := map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)}
		_, err = b.backend.PutObject("ads", b.key(name), meta, bytes.NewReader(content), int64(len(content)), nil)
	}
	if err != nil {
		t.Fatal(err)
	}
}
