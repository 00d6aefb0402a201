package publish

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/multiformats/go-multihash"
)

// storedChunks returns the number of files in the chain that are not advertisements.
func storedChunks(t *testing.T, p *Publisher) int {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(p.chain.dir, "*", "*"))
	must(t, err)
	return len(files) - p.current.Load().ads
}

func addContext(t *testing.T, p *Publisher, id string, list []multihash.Multihash) {
	t.Helper()
	_, err := p.AddMultihashes(t.Context(), []byte(id), nil, iterate(list))
	must(t, err)
}

func removeContext(t *testing.T, p *Publisher, id string) {
	t.Helper()
	_, err := p.Remove(t.Context(), id)
	must(t, err)
}

func pruningConfig(t *testing.T) Config {
	cfg := testConfig(t.TempDir())
	cfg.Prune, cfg.ChunkSize = true, 100
	return cfg
}

func TestReplacedContentDoesNotFillTheDirectory(t *testing.T) {
	for kind, publish := range map[string]func(p *Publisher, path, version string){
		"directory": func(p *Publisher, path, version string) {
			must(t, os.RemoveAll(path))
			must(t, os.Rename(site(t, version, 600), path))
			updatePath(t, p, path)
		},
		"list": func(p *Publisher, path, version string) {
			updateList(t, p, path, pins(version, 3000))
			finishList(t, p, pins(version, 3000))
		},
	} {
		cfg := testConfig(t.TempDir())
		cfg.Prune = true
		p, path := openUnsynced(t, cfg), filepath.Join(t.TempDir(), kind)
		var sizes []int64
		for version := range 6 {
			publish(p, path, fmt.Sprint(version, " "))
			var size int64
			must(t, filepath.Walk(cfg.Dir, func(_ string, info fs.FileInfo, err error) error {
				if err == nil && !info.IsDir() {
					size += info.Size()
				}
				return err
			}))
			sizes = append(sizes, size)
		}
		if slices.Max(sizes) > 2*sizes[0] {
			t.Errorf("%s: got the sizes %v, want at most twice the first", kind, sizes)
		}
	}
}

func TestPruningKeepsSharedChunks(t *testing.T) {
	p, all := openUnsynced(t, pruningConfig(t)), pins("pin", 400)
	slices.SortFunc(all, slices.Compare)
	addContext(t, p, "long", all)
	addContext(t, p, "twin", all)
	addContext(t, p, "short", all[:200]) // has the last two chunks of the others
	for _, step := range []struct {
		remove string
		chunks int
	}{{"long", 4}, {"twin", 2}, {"short", 0}} {
		removeContext(t, p, step.remove)
		if got := storedChunks(t, p); got != step.chunks || len(findable(indexer(t, p))) != 100*step.chunks {
			t.Errorf("without %s: got %d chunks, want %d", step.remove, got, step.chunks)
		}
	}
	addContext(t, p, "long", all)
	if !maps.Equal(findable(indexer(t, p)), setOf(all)) {
		t.Error("content that returns after it was pruned is not advertised")
	}
}

// If a version returns before its context is removed, indexers fetch the entries of both its advertisements.
func TestPruningKeepsEntriesOfReturnedVersion(t *testing.T) {
	cfg := testConfig(t.TempDir())
	cfg.Prune = true
	p, dir := openUnsynced(t, cfg), site(t, "page", 300)
	for _, data := range []string{"first", "second", "first"} {
		setFile(t, dir, "0/0", data)
		_, err := p.AddWith(t.Context(), dir, Options{Incremental: true}, nil)
		must(t, err)
	}
	addContext(t, p, "other", pins("pin", 1000))
	removeContext(t, p, "other")
	updatePath(t, p, dir)
}

func TestPruningIsOptionalAndCoversOldManifests(t *testing.T) {
	cfg := pruningConfig(t)
	cfg.Prune = false
	p := openUnsynced(t, cfg)
	addContext(t, p, "removed", pins("removed", 300))
	addContext(t, p, "kept", pins("kept", 100))
	removeContext(t, p, "removed")
	if got := storedChunks(t, p); got != 4 {
		t.Fatalf("got %d chunks by default, want all 4", got)
	}
	old := p.current.Load().change(p, new(state))
	old.Withdrawn = nil
	must(t, p.manifest.replace(old))
	must(t, p.Close())

	cfg.Prune = true
	p = openUnsynced(t, cfg)
	addContext(t, p, "kept", pins("kept", 100))
	if got := storedChunks(t, p); got != 1 || len(findable(indexer(t, p))) != 100 {
		t.Errorf("got %d chunks, want only the live one", got)
	}
}

// A damaged chunk hides which other chunks its context needs.
func TestPruningDeletesNothingIfLiveChunkIsDamaged(t *testing.T) {
	p, all := openUnsynced(t, pruningConfig(t)), pins("pin", 200)
	slices.SortFunc(all, slices.Compare)
	addContext(t, p, "long", all)
	addContext(t, p, "short", all[:100])
	must(t, os.WriteFile(p.chain.path(walk(t, p)[0].Entries), []byte("damaged"), 0o644))
	removeContext(t, p, "short")
	if got := storedChunks(t, p); got != 2 {
		t.Errorf("got %d chunks, want both", got)
	}
}

func TestInterruptedPruningIsCompleted(t *testing.T) {
	cfg := pruningConfig(t)
	p, kept := openUnsynced(t, cfg), pins("kept", 100)
	addContext(t, p, "removed", pins("removed", 300))
	addContext(t, p, "kept", kept)
	s := &snapshots{t: t, from: cfg.Dir}
	p.step = s.take
	removeContext(t, p, "removed")
	committed := slices.Index(s.name, "committed")
	if len(s.name) != committed+4 {
		t.Fatalf("got the steps %q, want three chunks pruned after the commit", s.name)
	}
	for n, dir := range s.dirs[committed:] {
		cfg.Dir = dir
		p := openUnsynced(t, cfg)
		addContext(t, p, "kept", kept)
		if got := storedChunks(t, p); got != 1 || !maps.Equal(findable(indexer(t, p)), setOf(kept)) {
			t.Errorf("crash after %d pruned chunks: got %d chunks, want only the live one", n, got)
		}
	}
}
