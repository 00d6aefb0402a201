package publish

import (
	"bytes"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/multiformats/go-multihash"
)

// pins returns n distinct multihashes.
func pins(prefix string, n int) (list []multihash.Multihash) {
	for _, block := range numbered(prefix, n) {
		list = append(list, rawCID(block).Hash())
	}
	return list
}

func iterate(list []multihash.Multihash) iter.Seq2[multihash.Multihash, error] {
	return func(yield func(multihash.Multihash, error) bool) {
		for _, mh := range list {
			if !yield(mh, nil) {
				return
			}
		}
	}
}

func setOf(list []multihash.Multihash) map[string]bool {
	set := make(map[string]bool)
	for _, mh := range list {
		set[string(mh)] = true
	}
	return set
}

func findable(contexts map[string]map[string]bool) map[string]bool {
	all := make(map[string]bool)
	for _, mhs := range contexts {
		maps.Copy(all, mhs)
	}
	return all
}

// updateList publishes a list, and returns the number of multihashes that this has advertised. It checks that an index that applies
// the removals first does not lose a listed multihash.
func updateList(t *testing.T, p *Publisher, path string, list []multihash.Multihash) (sent int) {
	t.Helper()
	contexts, height := indexer(t, p), p.current.Load().ads
	before := findable(contexts)
	if _, err := p.UpdateList(t.Context(), path, nil, iterate(list)); err != nil {
		t.Fatal(err)
	}
	for _, ad := range walk(t, p)[height:] {
		mhs, _ := entries(t, p, ad)
		sent += len(mhs)
		if ad.IsRm {
			delete(contexts, string(ad.ContextID))
		}
	}
	during := findable(contexts)
	for _, mh := range list {
		if before[string(mh)] && !during[string(mh)] {
			t.Fatalf("%s is in both lists, but was withdrawn", mh)
		}
	}
	return sent
}

// finishList removes the superseded parts, and checks that exactly the list is then published.
func finishList(t *testing.T, p *Publisher, list []multihash.Multihash) {
	t.Helper()
	if _, err := p.RemoveSuperseded(t.Context(), p.Superseded()); err != nil {
		t.Fatal(err)
	}
	want := setOf(list)
	if got := findable(indexer(t, p)); !maps.Equal(got, want) {
		t.Fatalf("got %d advertised multihashes that differ from the %d listed ones", len(got), len(want))
	}
	if got := p.Contents(); len(got) != min(len(want), 1) || len(got) == 1 && got[0].Multihashes != len(want) {
		t.Fatalf("got contents %+v, want only a list of %d", got, len(want))
	}
}

func TestListUpdateSendsTheDifference(t *testing.T) {
	p := open(t, testConfig(t.TempDir()))
	all := pins("pin", 2000)
	reversed := slices.Clone(all)
	slices.Reverse(reversed)
	for _, step := range []struct {
		name    string
		list    []multihash.Multihash
		maxSent int
	}{
		{"empty at first", nil, 0},
		{"new", all[:1999], 1999},
		{"one added twice", slices.Concat(all, all[1999:]), 1},
		{"reordered", reversed, 0},
		{"one dropped", all[1:], minPartSize},
		{"neighbors dropped", all[500:], minPartSize},
		{"added again and dropped", all[490:1990], minPartSize + 10},
		{"replaced", pins("other", 10), 10},
		{"empty", nil, 0},
	} {
		if sent := updateList(t, p, "pins.txt", step.list); sent > step.maxSent {
			t.Errorf("%s: got %d advertised multihashes, want at most %d", step.name, sent, step.maxSent)
		}
		finishList(t, p, step.list)
	}
}

// Earlier releases stored lists with AddList and AddMultihashes.
func TestListUpdateContinuesUndividedList(t *testing.T) {
	all := pins("pin", 300)
	for _, path := range []string{"pins.txt", ""} {
		cfg := testConfig(t.TempDir())
		cfg.ChunkSize, cfg.MaxAdEntries = 100, 200
		p := open(t, cfg)
		addUndivided := func() {
			var err error
			if path == "" {
				_, err = p.AddMultihashes(t.Context(), []byte("stdin"), nil, iterate(all[1:]))
			} else {
				_, err = p.AddList(t.Context(), path, nil, iterate(all[1:]))
			}
			if err != nil {
				t.Fatal(err)
			}
			finishList(t, p, all[1:])
		}
		addUndivided()
		for _, step := range []struct{ from, sent int }{{1, 0}, {0, 1}, {2, 298}} {
			if sent := updateList(t, p, path, all[step.from:]); sent != step.sent {
				t.Errorf("list %q from %d: got %d advertised multihashes, want %d", path, step.from, sent, step.sent)
			}
			finishList(t, p, all[step.from:])
		}
		addUndivided()
	}
}

func TestListUpdateSurvivesCrashes(t *testing.T) {
	cfg := testConfig(t.TempDir())
	p := open(t, cfg)
	all := pins("pin", 101)
	updateList(t, p, "", all[:100])
	s := &snapshots{t: t, from: cfg.Dir}
	p.step = s.take
	updateList(t, p, "", all[1:])
	finishList(t, p, all[1:])
	for n, dir := range s.dirs {
		cfg.Dir = dir
		p := open(t, cfg)
		found := findable(indexer(t, p))
		if slices.ContainsFunc(all[1:100], func(mh multihash.Multihash) bool { return !found[string(mh)] }) {
			t.Errorf("crash after step %d, %s: an unchanged multihash is not advertised", n, s.name[n])
		}
		updateList(t, p, "", all[:99]) // lists the dropped multihash again
		finishList(t, p, all[:99])
	}
}

func TestRemoveSupersededKeepsLaterParts(t *testing.T) {
	p := open(t, testConfig(t.TempDir()))
	all := pins("pin", 10)
	updateList(t, p, "", all)
	updateList(t, p, "", all[1:])
	confirmed := p.Superseded()
	removeAndCount := func(want int) {
		t.Helper()
		_, err := p.RemoveSuperseded(t.Context(), confirmed)
		if got := len(findable(indexer(t, p))); err != nil || got != want {
			t.Fatalf("got %d advertised multihashes and error %v, want %d", got, err, want)
		}
	}
	updateList(t, p, "", all[2:])
	removeAndCount(9)
	updateList(t, p, "", nil)
	removeAndCount(0)
	updateList(t, p, "", all) // reuses the first context ID
	removeAndCount(10)
}

func TestRemoveWithdrawsAllPartsOfList(t *testing.T) {
	p := open(t, testConfig(t.TempDir()))
	path, all := filepath.Join(t.TempDir(), "pins.txt"), pins("pin", 130)
	_, id, err := listSource(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{path, filepath.Dir(path), ContextText(id)} {
		updateList(t, p, path, all)
		updateList(t, p, path, all[minPartSize+1:]) // removes the part that has the list's ID, and supersedes the next
		names, err := p.Named(name)
		if err != nil || len(names) != 1 {
			t.Fatalf("%s: got names %q and error %v, want one name", name, names, err)
		}
		_, err = p.Remove(t.Context(), names[0])
		if left := len(indexer(t, p)); err != nil || left > 0 {
			t.Errorf("%s: got %d contexts and error %v, want none", name, left, err)
		}
	}
}

func TestListUpdateFollowsChangedSymlink(t *testing.T) {
	p := open(t, testConfig(t.TempDir()))
	link, all := filepath.Join(t.TempDir(), "pins.txt"), pins("pin", 130)
	for n := range 2 {
		_ = os.Remove(link)
		if err := os.Symlink(tempFile(t, "today", nil), link); err != nil {
			t.Fatal(err)
		}
		updateList(t, p, link, all[n:])
		finishList(t, p, all[n:])
	}
}

func TestListUpdateChangesMetadataOfAllParts(t *testing.T) {
	p := open(t, testConfig(t.TempDir()))
	all, want := pins("pin", 130), []byte{0x80, 0x12}
	updateList(t, p, "", all)
	if _, err := p.UpdateList(t.Context(), "", want, iterate(all[1:])); err != nil {
		t.Fatal(err)
	}
	updateList(t, p, "", all[2:])
	finishList(t, p, all[2:])
	newest := make(map[string][]byte)
	for _, ad := range walk(t, p) {
		newest[string(ad.ContextID)] = ad.Metadata
	}
	for id := range indexer(t, p) {
		if !bytes.Equal(newest[id], want) {
			t.Errorf("context %x: got metadata %x, want %x", id, newest[id], want)
		}
	}
}
