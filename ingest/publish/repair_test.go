package publish

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
)

// flipByte damages the middle of a file without changing its size.
func flipByte(t *testing.T, path string) {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	data[len(data)/2] ^= 0xff
	must(t, os.WriteFile(path, data, 0o644))
}

// checkNewIndexFinds checks that an index that skips removed contexts can fetch exactly the given multihashes, and that they are served.
func checkNewIndexFinds(t *testing.T, p *Publisher, want map[string]bool) {
	t.Helper()
	got, removed := make(map[string]bool), make(map[string]bool)
	for _, ad := range slices.Backward(walk(t, p)) {
		if ad.IsRm {
			removed[string(ad.ContextID)] = true
		} else if !removed[string(ad.ContextID)] {
			mhs, _ := entries(t, p, ad)
			for _, mh := range mhs {
				got[mh] = true
			}
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("a new index gets %d multihashes that differ from the %d published ones", len(got), len(want))
	}
	for mh := range want {
		if _, err := p.ReadBlock(t.Context(), cidOf(mh)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPublishingAgainRepairsDamage(t *testing.T) {
	paths := map[string]func() string{
		"directory":         func() string { return site(t, "page", 3) },
		"divided directory": func() string { return site(t, "page", 300) },
		"CAR":               func() string { return tempFile(t, "a.car", carV1(numbered("block", 50)...)) },
	}
	for kind, newPath := range paths {
		for _, damage := range []string{"first chunk", "last chunk", "missing chunk", "chunk of another codec", "copy"} {
			t.Run(kind+"/"+damage, func(t *testing.T) {
				cfg, path := testConfig(t.TempDir()), newPath()
				cfg.Prune = true
				p := openUnsynced(t, cfg)
				updatePath(t, p, path)
				want, ads := served(t, p), walk(t, p)
				must(t, p.Close())
				switch damage {
				case "chunk of another codec":
					cfg.Codec = schema.DagCBOR
					fallthrough
				case "first chunk":
					flipByte(t, p.chain.path(ads[0].Entries))
				case "last chunk":
					flipByte(t, p.chain.path(ads[len(ads)-1].Entries))
				case "missing chunk":
					must(t, os.Remove(p.chain.path(ads[0].Entries)))
				case "copy":
					files, _ := filepath.Glob(filepath.Join(p.cars, "*"))
					flipByte(t, files[0])
				}

				p = openUnsynced(t, cfg)
				if damage != "copy" && p.Damage(t.Context())[string(p.Contents()[0].ContextID)] == nil {
					t.Error("the damage is not reported")
				}
				_, err := p.AddWith(t.Context(), path, Options{Incremental: true}, nil)
				must(t, err)
				checkNewIndexFinds(t, p, want)
				if got := p.Contents(); len(got) != 1 || got[0].Multihashes < len(want) || len(p.Damage(t.Context())) > 0 {
					t.Errorf("got %+v and the damage %v, want one intact content", got, p.Damage(t.Context()))
				}
			})
		}
	}
}

func TestReadvertiseRepeatsAllPartsAndNoAdvertisement(t *testing.T) {
	cfg := testConfig(t.TempDir())
	p := openUnsynced(t, cfg)
	added, _ := updatePath(t, p, site(t, "page", 300))
	want := served(t, p)
	add(t, p, site(t, "other", 1))
	height := len(walk(t, p))
	backup := testConfig(t.TempDir())
	must(t, os.CopyFS(backup.Dir, os.DirFS(cfg.Dir)))
	restored := openUnsynced(t, backup)

	for _, p := range []*Publisher{p, restored} {
		must(t, p.Readvertise(t.Context(), [][]byte{added.ContextID}))
		got := make(map[string]bool)
		for _, ad := range walk(t, p)[height:] {
			mhs, _ := entries(t, p, ad)
			for _, mh := range mhs {
				got[mh] = true
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("got %d multihashes again, want the %d of the directory", len(got), len(want))
		}
		checkAdvertised(t, p)
	}
	if p.current.Load().head == restored.current.Load().head {
		t.Error("the restored backup has recreated an advertisement, which an index would ignore")
	}
}

func TestPartOfContentIsNotCalledUnpublished(t *testing.T) {
	p, dir := openUnsynced(t, testConfig(t.TempDir())), site(t, "page", 300)
	updatePath(t, p, dir)
	listed := rawCID([]byte("listed"))
	_, err := p.UpdateList(t.Context(), "", nil, func(yield func(multihash.Multihash, error) bool) { yield(listed.Hash(), nil) })
	must(t, err)
	for name, want := range map[string]string{
		"0/7":                            "part of " + dir,
		filepath.Join(dir, "1"):          "part of " + dir,
		rawCID([]byte("page7")).String(): "part of " + dir,
		listed.String():                  "part of the list stdin",
		"../other":                       "not published",
		rawCID([]byte("other")).String(): "not published",
	} {
		if _, err := p.NamedIn(dir, name); !errors.Is(err, ErrNotPublished) || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got error %v, want %q", name, err, want)
		}
	}
}
