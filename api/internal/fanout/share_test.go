package fanout

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"iter"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// anyKeys implements Filters. It has no filter for any backend, so it never rules out a key.
type anyKeys struct{}

func (anyKeys) Of(string) Filter { return nil }

func (anyKeys) Key(mh multihash.Multihash) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(mh)
	return h.Sum64() * 0x9e3779b97f4a7c15
}

// counted is a Finder that counts its lookups.
type counted struct {
	find.Finder
	asked atomic.Int64
	err   error
}

func (c *counted) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	c.asked.Add(1)
	if c.err != nil {
		return func(yield func(find.ProviderResult, error) bool) { yield(find.ProviderResult{}, c.err) }
	}
	return c.Finder.Find(ctx, mh)
}

func keyOf(n int) multihash.Multihash {
	mh, err := multihash.Sum(binary.BigEndian.AppendUint64(nil, uint64(n)), multihash.SHA2_256, -1)
	if err != nil {
		panic(err)
	}
	return mh
}

// TestShareAssignsEachRegionToOneFrontend checks that all frontends agree on which of them owns each region of the key space, and that
// few regions move when a frontend joins.
func TestShareAssignsEachRegionToOneFrontend(t *testing.T) {
	names := []string{"http://a", "http://b", "http://c", "http://d", "http://e"}
	own := func(self string, among []string) [keyRegions]bool {
		var others []Backend
		for _, n := range among {
			if n != self {
				others = append(others, Backend{Name: n, Finder: New(Config{})})
			}
		}
		return New(Config{Filters: anyKeys{}}).Share().SetFrontends(self, others)
	}
	var before [keyRegions]string
	for _, among := range [][]string{names[:4], names} {
		var owner [keyRegions]string
		for _, self := range among {
			n := 0
			for region, is := range own(self, among) {
				if !is {
					continue
				}
				if n++; owner[region] != "" {
					t.Fatalf("region %d has two frontends", region)
				}
				owner[region] = self
			}
			if n < keyRegions/len(among)/2 || n > keyRegions*2/len(among) {
				t.Errorf("%s has %d regions of %d frontends", self, n, len(among))
			}
		}
		for region, name := range owner {
			if name == "" || before[region] != "" && name != before[region] && name != names[4] {
				t.Errorf("region %d goes from %q to %q", region, before[region], name)
			}
		}
		before = owner
	}
	if own("", names) != [keyRegions]bool{} {
		t.Error("a frontend without a name has keys")
	}
}

// TestShareForwardsLookupsToRegionOwner checks that a frontend forwards single and batch lookups to the frontend that owns the key's
// region, and queries the backends itself if that frontend fails.
func TestShareForwardsLookupsToRegionOwner(t *testing.T) {
	backend := &counted{Finder: New(Config{})}
	backend.err = &find.DeniedError{Reason: "said by the backend"}
	other := &counted{err: &find.DeniedError{Reason: "said by the other"}}
	s := New(Config{Filters: anyKeys{}, Backends: []Backend{{Name: "backend", Finder: backend}}}).Share()
	own := s.SetFrontends("http://a", []Backend{{Name: "http://b", Finder: other}})
	reason := func(mh multihash.Multihash) string {
		for _, err := range s.Find(t.Context(), mh) {
			var denied *find.DeniedError
			if errors.As(err, &denied) {
				return denied.Reason
			}
		}
		return "nothing was said"
	}
	var keys []multihash.Multihash
	for n := range 40 {
		mh := keyOf(n)
		keys = append(keys, mh)
		want := "said by the other"
		if own[anyKeys{}.Key(mh)>>56] {
			want = "said by the backend"
		}
		if got := reason(mh); got != want {
			t.Fatalf("%s, want what is %s", got, want)
		}
	}
	if backend.asked.Load() == 0 || other.asked.Load() == 0 || backend.asked.Load()+other.asked.Load() != 40 {
		t.Errorf("asked %d times, and the other %d", backend.asked.Load(), other.asked.Load())
	}
	batch, err := find.FindBatch(t.Context(), s, keys)
	if err != nil || len(batch.Denied) != len(keys) {
		t.Fatalf("%d of %d keys are denied, %v", len(batch.Denied), len(keys), err)
	}
	if !slices.EqualFunc(batch.Denied, keys, func(d find.Denied, mh multihash.Multihash) bool { return slices.Equal(d.Multihash, mh) }) {
		t.Error("a batch is not in the order asked for")
	}
	other.err = fmt.Errorf("%w: it is down", find.ErrUnavailable)
	for _, mh := range keys {
		if got := reason(mh); got != "said by the backend" {
			t.Fatalf("without the other: %s", got)
		}
	}
	if batch, err := find.FindBatch(t.Context(), s, keys); err != nil || len(batch.Denied) != len(keys) {
		t.Errorf("without the other: %d of %d keys are denied, %v", len(batch.Denied), len(keys), err)
	}
}

// oneHas implements Filters that assign each key to exactly one backend.
type oneHas struct{ anyKeys }

type numbered int

func (numbered) Lacks(uint64) bool { return false }

func (oneHas) Of(backend string) Filter {
	var n numbered
	_, _ = fmt.Sscanf(backend, "backend %d", &n)
	return n
}

func (oneHas) Look(key uint64) ([]Filter, bool) { return []Filter{numbered(key % 16)}, true }

// BenchmarkFind measures the frontend's own cost per lookup for different numbers of indexers.
func BenchmarkFind(b *testing.B) {
	for _, n := range []int{16, 100, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			var backends []Backend
			for i := range n {
				backends = append(backends, Backend{Name: fmt.Sprintf("backend %d", i), Finder: &counted{err: &find.DeniedError{Reason: "quick"}}})
			}
			f := New(Config{Backends: backends, Filters: oneHas{}})
			b.ReportAllocs()
			for k := 0; b.Loop(); k++ {
				for range f.Find(b.Context(), keyOf(k)) {
				}
			}
		})
	}
}
