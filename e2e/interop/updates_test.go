package interop

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ipni/go-libipni/find/client"
)

// updatedPath is a directory or a list of CIDs. Each version has some of the same few blocks.
type updatedPath struct {
	path   string
	isList bool
	blocks map[int]bool // those of the published version
}

const blocksPerPath = 6

func (u *updatedPath) block(n int) []byte { return fmt.Append(nil, filepath.Base(u.path), " ", n) }

// write creates a version with the given blocks, and returns the arguments that publish it.
func (u *updatedPath) write(t *testing.T, blocks map[int]bool) []string {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	if u.isList {
		var list strings.Builder
		for _, n := range slices.Sorted(maps.Keys(blocks)) {
			fmt.Fprintln(&list, rawCID(sum(u.block(n))))
		}
		check(os.WriteFile(u.path, []byte(list.String()), 0o644))
		return []string{"--cids", u.path}
	}
	check(os.RemoveAll(u.path))
	check(os.Mkdir(u.path, 0o755))
	for n := range blocks {
		check(os.WriteFile(filepath.Join(u.path, fmt.Sprint(n)), u.block(n), 0o644))
	}
	return []string{u.path}
}

// compare returns an error if an index lacks a published block or, if exact is true, has another one.
func (u *updatedPath) compare(ctx context.Context, index *client.Client, exact bool) error {
	for n := range blocksPerPath {
		answer, err := index.Find(ctx, sum(u.block(n)))
		if err != nil {
			return err
		}
		if found := len(answer.MultihashResults) > 0; found != u.blocks[n] && (exact || !found) {
			return fmt.Errorf("%q: got found = %t, want %t", u.block(n), found, u.blocks[n])
		}
	}
	return nil
}

// TestRandomUpdatesReachBothIndexes publishes, changes and withdraws directories and lists at storetheindex and at Signpost.
func TestRandomUpdatesReachBothIndexes(t *testing.T) {
	t.Parallel()
	const seed, steps = 1, 24
	random := rand.New(rand.NewPCG(seed, 0))
	dir := workDir(t)
	ref, ours := startReference(t), startServe(t, filepath.Join(dir, "index"), "--cache-for", "0")
	publish := []string{"publish", "--data", filepath.Join(dir, "publisher"), "--json"}
	start(t, "publisher", slices.Concat(publish, []string{
		"--listen", "127.0.0.1:0", "--provider-addr", "/ip4/127.0.0.1/tcp/4001",
		"--announce", ref.Ingest, "--announce", ours.HTTP, "--find", ref.Find + "," + ours.HTTP,
	})...).untilEvent(t, "empty")

	paths := []*updatedPath{{path: filepath.Join(dir, "site")}, {path: filepath.Join(dir, "pins"), isList: true}}
	for step := range steps {
		u, blocks := paths[random.IntN(len(paths))], make(map[int]bool)
		args := []string{"--remove", u.path}
		if len(u.blocks) == 0 || random.IntN(3) > 0 {
			for range blocksPerPath / 2 {
				blocks[random.IntN(blocksPerPath)] = true
			}
			args = u.write(t, blocks)
		}
		u.blocks = blocks
		t.Logf("seed %d, step %d: %v with the blocks %v", seed, step, args, slices.Sorted(maps.Keys(blocks)))
		tell(t, slices.Concat(publish, args, []string{"--wait"})...)
		for _, url := range []string{ref.Find, ours.HTTP} {
			index := findClient(t, url)
			for _, u := range paths {
				if err := u.compare(t.Context(), index, false); err != nil {
					t.Fatalf("%s, after --wait: %v", url, err)
				}
				// storetheindex reports a removal just before it applies it.
				eventually(t, url+" has nothing else", func(ctx context.Context) error { return u.compare(ctx, index, true) })
			}
		}
	}
}
