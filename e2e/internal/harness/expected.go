package harness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/find"
)

// Index holds the expected lookup results, keyed by the bytes of the multihash. A multihash that must no longer be found has an
// entry with no holdings.
type Index map[string][]Holding

// With adds h to the expected results of mhs and returns x. If h is empty, it records that mhs must not be found.
func (x Index) With(h Holding, mhs []multihash.Multihash) Index {
	for _, mh := range mhs {
		if h == "" {
			x[string(mh)] = nil
		} else {
			x[string(mh)] = append(x[string(mh)], h)
		}
	}
	return x
}

// Drop removes h from the expected results of mhs.
func (x Index) Drop(h Holding, mhs []multihash.Multihash) {
	for _, mh := range mhs {
		x[string(mh)] = slices.DeleteFunc(slices.Clone(x[string(mh)]), func(o Holding) bool { return o == h })
	}
}

// singles is the maximum number of multihashes that index.check looks up one by one, rather than in batches.
const singles = 50

// Some returns an arbitrary subset of x with at most n multihashes.
func (x Index) Some(n int) Index {
	part := make(Index)
	for mh, want := range x {
		if len(part) == n {
			break
		}
		part[mh] = want
	}
	return part
}

// Check returns an error if the results at base differ from x. It looks up a sample of the multihashes individually. If x is
// larger than that sample, it also looks up all of them in batches.
func (x Index) Check(base string) error {
	if len(x) > singles {
		if err := x.CheckBatches(base); err != nil {
			return err
		}
	}
	return x.Some(singles).Each(func(key cid.Cid, want []Holding) error {
		got, err := FindJSON(base, key)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("held by %q, want %q", got, want)
		}
		return err
	})
}

// CheckBatches is like Check, but uses batch lookups.
func (x Index) CheckBatches(base string) error {
	c, err := find.NewClient(base, Client)
	if err != nil {
		return err
	}
	for keys := range slices.Chunk(slices.Collect(maps.Keys(x)), find.MaxBatch) {
		mhs := make([]multihash.Multihash, len(keys))
		for n, key := range keys {
			mhs[n] = multihash.Multihash(key)
		}
		b, err := c.FindBatch(context.Background(), mhs)
		if err != nil {
			return err
		}
		if len(b.Missing)+len(b.Unknown) > 0 {
			return fmt.Errorf("%w: %d of %d in a batch, missing %q", ErrUndecided, len(b.Unknown), len(mhs), b.Missing)
		}
		found := make(map[string][]Holding, len(mhs))
		for _, r := range b.Results {
			if found[string(r.Multihash)], err = Holdings(r.ProviderResults); err != nil {
				return err
			}
		}
		for _, mh := range mhs {
			if got, want := found[string(mh)], sorted(x[string(mh)]); !slices.Equal(got, want) {
				return fmt.Errorf("%s in a batch: held by %q, want %q", Raw(mh), got, want)
			}
		}
	}
	return nil
}

// sorted returns a sorted copy of held without duplicates, for comparison with a response.
func sorted(held []Holding) []Holding {
	held = slices.Clone(held)
	slices.Sort(held)
	return slices.Compact(held)
}

// Each calls ask concurrently for every multihash in x, passing its CID and its sorted expected results.
func (x Index) Each(ask func(key cid.Cid, want []Holding) error) error {
	g := new(errgroup.Group)
	g.SetLimit(Workers)
	for mh, want := range x {
		g.Go(func() error {
			key := Raw(multihash.Multihash(mh))
			if err := ask(key, sorted(want)); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// MustFind fails the test unless lookups at the URL base return exactly the results in x. It does not retry.
func (x Index) MustFind(t testing.TB, base, when string) {
	t.Helper()
	if err := x.Check(base); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
}
