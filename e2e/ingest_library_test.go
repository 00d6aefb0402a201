package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/ipld/go-car/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/text"
)

// libraryLarge lists the largest directories of the Go standard library, three quarters of its size. Only a soak run publishes them.
var libraryLarge = []string{"cmd", "crypto", "internal", "net", "runtime", "syscall", "vendor"}

// libraryShelves is the number of publishers among which the standard library's sources are divided.
const libraryShelves = 3

// gateway is the metadata that "signpost publish" advertises by default.
var gateway = []byte{0xa0, 0x12, 0x00} // transport-ipfs-gateway-http

// shelf is a "signpost publish" process, together with the part of the standard library that it publishes.
type shelf struct {
	*harness.Process
	dir    string
	listen string
	paths  []string
	id     peer.ID
	books  map[string]*book // by path
}

// book is a file or directory that a shelf has published.
type book struct {
	contextID []byte
	contexts  map[string][]multihash.Multihash // by ID; a large directory has further ones than contextID
	root      cid.Cid
	mhs       []multihash.Multihash
	sample    map[string][]byte // the bytes of a few blocks, by multihash
}

// TestStandardLibraryIsFoundEverywhere publishes the sources of the Go standard library from three publishers to a pool of two
// indexers. The frontend must find every CID, and a sample of them through every lookup API. A soak run looks up all of them
// through every API. Afterwards, a removal and a metadata update must change only the contexts that they name.
func TestStandardLibraryIsFoundEverywhere(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	p := harness.StartPool(t, dir, 2)
	shelves := publishLibrary(t, p)

	want := make(harness.Index)
	ads := 0
	for _, s := range shelves {
		for _, b := range s.books {
			for id, mhs := range b.contexts {
				want.With(harness.NewHolding(s.id, []byte(id), gateway), mhs)
				ads++
			}
		}
	}
	t.Logf("%d publishers, %d contexts, %d multihashes", len(shelves), ads, len(want))
	if ads < 6 || len(want) < 2000 {
		t.Fatalf("the library is too small for this story")
	}
	libraryIsSpread(t, p, shelves)

	want.MustFind(t, p.Frontend, "once all is indexed")
	asked := want
	if !harness.Soak() {
		asked = want.Some(300)
	}
	if err := asked.Each(func(key cid.Cid, held []harness.Holding) error { return findEveryWay(p.Frontend, key, held) }); err != nil {
		t.Fatal(err)
	}

	libraryIsFetched(t, p, shelves[1])
	removeBook(t, p, shelves[0], want)
	updateMetadata(t, p, shelves[2], want)
}

// publishLibrary starts the publishers and waits until the pool has indexed all of their content. The publishers keep running.
func publishLibrary(t *testing.T, p *harness.Pool) []*shelf {
	shelves := make([]*shelf, libraryShelves)
	for i := range shelves {
		shelves[i] = &shelf{dir: filepath.Join(p.Dir, fmt.Sprintf("publisher-%d", i+1)), listen: harness.FreeAddr(t)}
	}
	src := librarySource(t)
	entries, err := os.ReadDir(src)
	if err != nil {
		t.Fatal(err)
	}
	if !harness.Soak() {
		entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return slices.Contains(libraryLarge, e.Name()) })
	}
	for i, e := range entries {
		s := shelves[i%len(shelves)]
		s.paths = append(s.paths, filepath.Join(src, e.Name()))
	}
	start := time.Now()
	for _, s := range shelves {
		args := harness.PublishArgs(s.dir, s.listen, p.Announce, p.Frontend, append([]string{"--hidden"}, s.paths...)...)
		s.Process = harness.Spawn(t, p.Dir, filepath.Base(s.dir), args...)
	}
	for _, s := range shelves {
		s.Event("indexed")
		s.read(t)
	}
	t.Logf("published and indexed in %v", time.Since(start).Round(time.Millisecond))
	return shelves
}

// librarySource returns the directory of the standard library's sources.
func librarySource(t testing.TB) string {
	t.Helper()
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	src, err := filepath.EvalSymlinks(filepath.Join(strings.TrimSpace(string(out)), "src"))
	if err != nil {
		t.Fatal(err)
	}
	return src
}

// read uses the publisher's events and CAR files to determine what it has published.
func (s *shelf) read(t *testing.T) {
	t.Helper()
	var err error
	if s.id, err = peer.Decode(s.Event("serving")["id"].(string)); err != nil {
		t.Fatal(err)
	}
	byRoot := readCARs(t, filepath.Join(s.dir, "cars"))
	s.books = make(map[string]*book)
	added := s.Events("added")
	if len(added) != len(s.paths) {
		t.Fatalf("%s: %d paths added, want %d", s.Name, len(added), len(s.paths))
	}
	for _, e := range added {
		if e["unchanged"] == true {
			continue // another path has already published the same content
		}
		root := e["roots"].([]any)[0].(string)
		b := byRoot[root]
		if b == nil {
			t.Fatalf("%s: no CAR has root %s of %s", s.Name, root, e["path"])
		}
		b.contextID = harness.Unbase64(t, e["context"].(string))
		if n := int(e["multihashes"].(float64)); n != len(b.mhs) {
			t.Errorf("%s: %s has %d multihashes advertised, its CAR %d", s.Name, e["path"], n, len(b.mhs))
		}
		s.books[e["path"].(string)] = b
	}
	if len(s.books) != len(byRoot) {
		t.Errorf("%s: %d contexts, %d CARs", s.Name, len(s.books), len(byRoot))
	}
	s.readContexts(t)
}

// readContexts reads the chain, and checks that the contexts of each book have exactly the multihashes of its CAR.
func (s *shelf) readContexts(t *testing.T) {
	t.Helper()
	block := func(name any) []byte {
		return harness.MustGet(t, fmt.Sprintf("http://%s/ipni/v1/ad/%s", s.listen, name), "").Body
	}
	var signed struct{ Head cid.Cid }
	if err := json.Unmarshal(block("head"), &signed); err != nil {
		t.Fatal(err)
	}
	byContext := make(map[string]*book)
	for _, b := range s.books {
		byContext[string(b.contextID)], b.contexts = b, make(map[string][]multihash.Multihash)
	}
	var current *book // the further contexts of a book precede its own one
	for k := signed.Head; k.Defined(); {
		ad, err := schema.DecodeAdvertisement(k, block(k))
		if err != nil {
			t.Fatal(err)
		}
		id := string(ad.ContextID)
		current = cmp.Or(byContext[id], current)
		for next := ad.Entries; next.Defined() && next != schema.NoEntries; {
			chunk, err := schema.DecodeEntryChunk(next, block(next))
			if err != nil {
				t.Fatal(err)
			}
			current.contexts[id] = append(current.contexts[id], chunk.Entries...)
			next = chunk.Next
		}
		k = ad.PreviousID
	}
	sorted := func(mhs []multihash.Multihash) []string { return slices.Sorted(slices.Values(text.All(mhs))) }
	for path, b := range s.books {
		if got := slices.Concat(slices.Collect(maps.Values(b.contexts))...); !slices.Equal(sorted(got), sorted(b.mhs)) {
			t.Errorf("%s: the chain has %d multihashes of %s, which differ from the %d of its CAR", s.Name, len(got), path, len(b.mhs))
		}
	}
}

// readCARs reads the CAR files in dir with a third-party library, and returns their contents by root CID.
func readCARs(t *testing.T, dir string) map[string]*book {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.car"))
	if err != nil {
		t.Fatal(err)
	}
	out := make(map[string]*book)
	for _, name := range files {
		if err := readCAR(name, out); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	return out
}

func readCAR(name string, into map[string]*book) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	r, err := car.NewBlockReader(f)
	if err != nil {
		return err
	}
	if len(r.Roots) != 1 {
		return fmt.Errorf("%d roots", len(r.Roots))
	}
	b := &book{root: r.Roots[0], sample: make(map[string][]byte)}
	seen := make(map[string]bool)
	for {
		block, err := r.Next()
		if errors.Is(err, io.EOF) {
			into[b.root.String()] = b
			return nil
		}
		if err != nil {
			return err
		}
		mh := block.Cid().Hash()
		if !seen[string(mh)] {
			seen[string(mh)] = true
			b.mhs = append(b.mhs, mh)
		}
		if len(b.sample) < 3 || block.Cid() == b.root {
			b.sample[string(mh)] = block.RawData()
		}
	}
}

// findEveryWay looks up one CID as JSON, as NDJSON and through delegated routing.
func findEveryWay(base string, key cid.Cid, want []harness.Holding) error {
	for how, ask := range map[string]func(string, cid.Cid) ([]harness.Holding, error){"JSON": harness.FindJSON, "NDJSON": harness.FindNDJSON} {
		got, err := ask(base, key)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("held by %q, want %q", got, want)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", how, err)
		}
	}
	got, err := harness.FindRouting(base, key)
	if err != nil {
		return fmt.Errorf("delegated routing: %w", err)
	}
	var providers []string
	for _, h := range want {
		id, _, _ := strings.Cut(string(h), " ")
		providers = append(providers, id)
	}
	var ids []string
	for _, id := range got {
		ids = append(ids, id.String())
	}
	slices.Sort(ids)
	slices.Sort(providers)
	if providers = slices.Compact(providers); !slices.Equal(ids, providers) {
		return fmt.Errorf("delegated routing: provided by %q, want %q", ids, providers)
	}
	return nil
}

// libraryIsSpread checks that each publisher is assigned to exactly one indexer, and that both indexers have publishers.
func libraryIsSpread(t *testing.T, p *harness.Pool, shelves []*shelf) {
	t.Helper()
	placed := 0
	for _, ix := range p.Indexers {
		assigned := ix.Assigned()
		if len(assigned) == 0 {
			t.Errorf("%s has no publisher", ix.Name)
		}
		placed += len(assigned)
		for _, s := range shelves {
			_, here := assigned[s.id]
			for _, b := range s.books {
				got, err := harness.FindJSON(ix.Find, b.root)
				if err != nil {
					t.Fatal(err)
				}
				if slices.Contains(got, harness.NewHolding(s.id, b.contextID, gateway)) != here {
					t.Errorf("%s: %s assigned: %v, but its root %s is held by %q", ix.Name, s.Name, here, b.root, got)
				}
			}
		}
	}
	if placed != len(shelves) {
		t.Errorf("%d assignments for %d publishers", placed, len(shelves))
	}
}

// libraryIsFetched checks that "signpost find --fetch" returns the bytes that were published.
func libraryIsFetched(t *testing.T, p *harness.Pool, s *shelf) {
	t.Helper()
	b := s.books[slices.Sorted(maps.Keys(s.books))[0]]
	for mh, want := range b.sample {
		file := filepath.Join(p.Dir, "fetched")
		key := harness.Raw(multihash.Multihash(mh)).String()
		if mh == string(b.root.Hash()) {
			key = b.root.String()
		}
		r := harness.CommandOK(t, "find", key, "--fetch", "--output", file, "--find", p.Frontend)
		if !strings.Contains(r.Stdout, s.id.String()) {
			t.Errorf("find %s does not show provider %s:\n%s", key, s.id, r.Stdout)
		}
		got, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("find %s --fetch: %d bytes, want the %d published", key, len(got), len(want))
		}
	}
}

// removeBook removes a publisher's largest context, and checks that only the content unique to that context disappears.
func removeBook(t *testing.T, p *harness.Pool, s *shelf, want harness.Index) {
	t.Helper()
	path := ""
	for name, b := range s.books {
		if path == "" || len(b.mhs) > len(s.books[path].mhs) {
			path = name
		}
	}
	b := s.books[path]
	s.change(t, p, "--remove", path)
	for id, mhs := range b.contexts {
		want.Drop(harness.NewHolding(s.id, []byte(id), gateway), mhs)
	}
	gone := 0
	for _, held := range want {
		if len(held) == 0 {
			gone++
		}
	}
	if gone == 0 || gone == len(want) {
		t.Fatalf("the removal of %s leaves nothing to tell apart: %d of %d are gone", path, gone, len(want))
	}
	want.MustFind(t, p.Frontend, "after the removal of "+path)
	t.Logf("removed %s: %d of %d CIDs are gone, the rest is found", path, gone, len(want))

	absent := harness.Raw(multihash.Multihash(b.root.Hash())).String()
	if a := harness.MustGet(t, p.Frontend+"/cid/"+absent, harness.AsJSON); a.Status != 404 {
		t.Errorf("removed root as JSON: status %d, want 404", a.Status)
	}
	if a := harness.MustGet(t, p.Frontend+"/cid/"+absent, harness.AsNDJSON); a.Status != 404 {
		t.Errorf("removed root as NDJSON: status %d, want 404", a.Status)
	}
	if ids, err := harness.FindRouting(p.Frontend, b.root); err != nil || len(ids) != 0 {
		t.Errorf("removed root by delegated routing: %v, %v; want an empty answer", ids, err)
	}
	if r := harness.Command(t, "find", absent, "--find", p.Frontend); r.Code != 1 {
		t.Errorf("signpost find of a removed CID: status %d, want 1", r.Code)
	}
}

// updateMetadata changes the protocols of a publisher's contexts, and checks that only this publisher's results change.
func updateMetadata(t *testing.T, p *harness.Pool, s *shelf, want harness.Index) {
	t.Helper()
	s.change(t, p, "--update-metadata", "bitswap,ipfs-gateway-http")
	for _, b := range s.books {
		for id, mhs := range b.contexts {
			want.Drop(harness.NewHolding(s.id, []byte(id), gateway), mhs)
			want.With(harness.NewHolding(s.id, []byte(id), harness.BitswapGateway), mhs)
		}
	}
	want.MustFind(t, p.Frontend, "after the update of metadata")
}

// change stops the publisher, runs "signpost publish" with flags on its data directory, and waits until the pool has indexed the change.
func (s *shelf) change(t *testing.T, p *harness.Pool, flags ...string) {
	t.Helper()
	s.Stop()
	args := append([]string{"--wait", "--wait-limit", harness.Patience.String()}, flags...)
	harness.CommandOK(t, harness.PublishArgs(s.dir, s.listen, p.Announce, p.Frontend, args...)...)
}
