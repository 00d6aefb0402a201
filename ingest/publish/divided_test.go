package publish

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// site creates a directory of n small files, in subdirectories of 100.
func site(t *testing.T, prefix string, n int) string {
	t.Helper()
	files := make(map[string]string)
	for i := range n {
		files[fmt.Sprintf("%d/%d", i/100, i)] = fmt.Sprint(prefix, i)
	}
	return write(t, files)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func setFile(t *testing.T, dir, name, data string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(dir, name), []byte(data), 0o644))
}

// openUnsynced opens a publisher that does not wait for the disk.
func openUnsynced(t *testing.T, cfg Config) *Publisher {
	t.Helper()
	p := open(t, cfg)
	p.sync = func(string) error { return nil }
	return p
}

// served returns the multihashes of all published CARs.
func served(t *testing.T, p *Publisher) map[string]bool {
	t.Helper()
	all := make(map[string]bool)
	for _, c := range p.current.Load().contents {
		for _, src := range c.Sources {
			if src.index != nil {
				must(t, src.multihashes(func(mh multihash.Multihash) error {
					all[string(mh)] = true
					return nil
				}))
			}
		}
	}
	return all
}

// checkAdvertised checks that a new indexer finds exactly the blocks that are served.
func checkAdvertised(t *testing.T, p *Publisher) {
	t.Helper()
	if got, want := findable(indexer(t, p)), served(t, p); !maps.Equal(got, want) {
		t.Fatalf("got %d advertised multihashes that differ from the %d served ones", len(got), len(want))
	}
}

// updatePath publishes a path incrementally, removes what that supersedes, and returns the number of multihashes that it has advertised.
// It checks that an index that applies the removals first does not lose a block that is in both versions.
func updatePath(t *testing.T, p *Publisher, path string) (a Added, sent int) {
	t.Helper()
	contexts, height := indexer(t, p), p.current.Load().ads
	before := findable(contexts)
	a, err := p.AddWith(t.Context(), path, Options{Incremental: true}, nil)
	must(t, err)
	for _, ad := range walk(t, p)[height:] {
		mhs, _ := entries(t, p, ad)
		sent += len(mhs)
		if ad.IsRm {
			delete(contexts, string(ad.ContextID))
		}
	}
	during := findable(contexts)
	for mh := range served(t, p) {
		if before[mh] && !during[mh] {
			t.Fatalf("%x is in both versions, but was withdrawn", mh)
		}
	}
	_, err = p.RemoveSuperseded(t.Context(), p.Superseded())
	must(t, err)
	checkAdvertised(t, p)
	return a, sent
}

func TestDirectoryUpdateSendsTheDifference(t *testing.T) {
	cfg := testConfig(t.TempDir())
	cfg.Prune = true
	dir := site(t, "page", 1000)
	move := func(from, to string) { must(t, os.Rename(filepath.Join(dir, from), filepath.Join(dir, to))) }
	for _, step := range []struct {
		name    string
		change  func()
		maxSent int
	}{
		{"new", func() {}, 1011},
		{"unchanged", func() {}, 0},
		{"changed file", func() { setFile(t, dir, "3/307", "changed") }, 3 * minPartSize},
		{"earlier version", func() { setFile(t, dir, "3/307", "page307") }, 3 * minPartSize},
		{"added file", func() { setFile(t, dir, "new", "new") }, minPartSize + 1},
		{"renamed subdirectory", func() { move("5", "five") }, minPartSize + 1},
		{"deleted subdirectory", func() { must(t, os.RemoveAll(filepath.Join(dir, "7"))) }, 3 * minPartSize},
		{"moved down", func() {
			must(t, os.Rename(dir, dir+"-old"))
			must(t, os.Mkdir(dir, 0o755))
			must(t, os.Rename(dir+"-old", filepath.Join(dir, "old")))
		}, minPartSize + 1},
		{"shrunk to a subdirectory", func() {
			must(t, os.Rename(dir, dir+"-old"))
			must(t, os.Rename(dir+"-old/old/1", dir))
		}, 101},
	} {
		p := openUnsynced(t, cfg)
		step.change()
		a, sent := updatePath(t, p, dir)
		if sent > step.maxSent || a.Unchanged != (step.maxSent == 0) {
			t.Errorf("%s: got %d advertised multihashes and unchanged = %t, want at most %d", step.name, sent, a.Unchanged, step.maxSent)
		}
		got, want := p.Contents(), len(served(t, p))
		if len(got) != 1 || got[0].Multihashes != want || a.Multihashes != want || !bytes.Equal(got[0].ContextID, a.ContextID) {
			t.Errorf("%s: got %+v and the contents %+v, want one item of %d multihashes", step.name, a, got, want)
		}
		must(t, p.Close())
	}
}

// Earlier releases stored a directory in one context, which is also the default.
func TestDirectoryUpdateContinuesUndividedDirectory(t *testing.T) {
	p, dir := openUnsynced(t, testConfig(t.TempDir())), site(t, "page", 400)
	if a := add(t, p, dir); len(a.Ads) != 1 {
		t.Fatalf("got %d advertisements by default, want 1", len(a.Ads))
	}
	for n, maxSent := range []int{0, 405, 2 * minPartSize} {
		setFile(t, dir, "0/0", fmt.Sprint("page", -n))
		if _, sent := updatePath(t, p, dir); sent > maxSent {
			t.Errorf("update %d: got %d advertised multihashes, want at most %d", n, sent, maxSent)
		}
	}
	setFile(t, dir, "0/0", "undivided again")
	add(t, p, dir)
	checkServed(t, p)
}

func TestPathsWithSameContentShareParts(t *testing.T) {
	p := openUnsynced(t, testConfig(t.TempDir()))
	one, two := site(t, "page", 300), site(t, "page", 300)
	updatePath(t, p, one)
	for _, step := range []struct {
		dir, data string
		contents  int
	}{{two, "page0", 1}, {one, "changed", 2}, {two, "changed", 1}, {two, "page0", 2}} {
		setFile(t, step.dir, "0/0", step.data)
		a, sent := updatePath(t, p, step.dir)
		if got := len(p.Contents()); got != step.contents || got == 1 && (sent > 0 || !a.Unchanged) {
			t.Fatalf("%+v: got %d contents and %d advertised multihashes", step, got, sent)
		}
	}
}

func TestRemoveWithdrawsAllPartsOfDirectory(t *testing.T) {
	p, dir := openUnsynced(t, testConfig(t.TempDir())), site(t, "page", 300)
	for kind, name := range map[string]func(Added) string{
		"path":       func(Added) string { return dir },
		"root":       func(a Added) string { return a.Roots[0].String() },
		"context ID": func(a Added) string { return ContextText(a.ContextID) },
		"part": func(a Added) string {
			s := p.current.Load()
			return ContextText(s.parts(s.contents[string(a.ContextID)].Parts)[0].ContextID)
		},
	} {
		updatePath(t, p, dir)
		setFile(t, dir, "0/0", kind)
		a, err := p.AddWith(t.Context(), dir, Options{Incremental: true}, nil) // leaves superseded parts
		must(t, err)
		_, err = p.Remove(t.Context(), name(a))
		if left := len(indexer(t, p)); err != nil || left > 0 || len(p.Contents()) > 0 {
			t.Errorf("%s: got %d contexts and the error %v, want none", kind, left, err)
		}
	}
}

func TestDamagedPartIsReplaced(t *testing.T) {
	cfg := testConfig(t.TempDir())
	cfg.Prune = true
	p, dir := openUnsynced(t, cfg), site(t, "page", 300)
	updatePath(t, p, dir)
	must(t, os.WriteFile(p.chain.path(walk(t, p)[2].Entries), []byte("damaged"), 0o644))
	setFile(t, dir, "new", "new")
	_, err := p.AddWith(t.Context(), dir, Options{Incremental: true}, nil)
	must(t, err)
	updatePath(t, p, dir)
}

func TestDirectoryUpdateSurvivesCrashes(t *testing.T) {
	slowtest.Mark(t)
	cfg := testConfig(t.TempDir())
	cfg.Prune = true
	p, dir := openUnsynced(t, cfg), site(t, "page", 300)
	updatePath(t, p, dir)
	s := &snapshots{t: t, from: cfg.Dir}
	p.step = s.take
	setFile(t, dir, "0/0", "changed")
	updatePath(t, p, dir)
	for n, state := range s.dirs {
		cfg.Dir = state
		p := openUnsynced(t, cfg)
		found := findable(indexer(t, p))
		for mh := range served(t, p) {
			if !found[mh] {
				t.Fatalf("crash after step %d, %s: a served block is not advertised", n, s.name[n])
			}
		}
		updatePath(t, p, dir)
	}
}
