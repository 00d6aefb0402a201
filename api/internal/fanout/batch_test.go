package fanout

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
)

// keyed is a fake backend whose behavior is given by the space-separated words in answers. A word such as "k" means that the key k is
// found. "k?" means that the lookup of k is incomplete, because one of this backend's own backends did not respond. The words "fail" and
// "hang" apply to all keys.
type keyed struct {
	find.Finder
	answers string
}

func (k keyed) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		for w := range strings.FieldsSeq(k.answers) {
			var err error
			switch w {
			case "fail":
				err = errDown
			case "hang":
				<-ctx.Done()
				err = ctx.Err()
			case string(mh) + "?":
				err = &find.PartialError{Missing: []string{"x"}}
			case string(mh):
			default:
				continue
			}
			if !yield(find.ProviderResult{Provider: &peer.AddrInfo{ID: "P"}, ContextID: mh}, err) || err != nil {
				return
			}
		}
	}
}

// words formats a batch as "found keys | inconclusive keys | missing backends".
func words(b find.Batch) string {
	var found, unknown []string
	for _, r := range b.Results {
		found = append(found, fmt.Sprintf("%s:%d", string(r.Multihash), len(r.ProviderResults)))
	}
	for _, mh := range b.Unknown {
		unknown = append(unknown, string(mh))
	}
	return strings.Join([]string{strings.Join(found, " "), strings.Join(unknown, " "), strings.Join(b.Missing, " ")}, " | ")
}

// TestBatchMissIsInconclusiveWithoutARequiredBackend checks that a key without results is inconclusive if and only if a required backend
// did not respond for that key.
func TestBatchMissIsInconclusiveWithoutARequiredBackend(t *testing.T) {
	for _, c := range []struct {
		name, a, b string
		held       bool // a and b are replicas of each other
		want       string
	}{
		{"all answer", "k l", "l m", false, "k:1 l:2 m:1 |  | "},
		{"one fails", "k", "fail", false, "k:1 | l m | b"},
		{"one hangs", "k", "hang", false, "k:1 | l m | b"},
		{"one does not know of one", "k", "l?", false, "k:1 | l | b/x"},
		{"another knows that one", "k l", "l?", false, "k:1 l:1 |  | b/x"},
		{"one fails that is not needed", "k", "fail", true, "k:1 |  | "},
		{"one does not know what the other does", "k", "l?", true, "k:1 |  | "},
		{"both fail", "fail", "fail", true, " | k l m | a b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := New(Config{Backends: []Backend{{"a", keyed{answers: c.a}, nil}, {"b", keyed{answers: c.b}, nil}}})
				if c.held {
					f.SetHoldings([]Holdings{holds("a", time.Now(), "p:x5"), holds("b", time.Now(), "p:x5")})
				}
				start := time.Now()
				keys := []multihash.Multihash{multihash.Multihash("k"), multihash.Multihash("l"), multihash.Multihash("k"), multihash.Multihash("m")}
				b, err := find.FindBatch(t.Context(), f, keys)
				took := time.Since(start)
				synctest.Wait()
				if err != nil || words(b) != c.want || took > initialTimeout+3*timeoutPerKey {
					t.Errorf("%q, %v after %s; want %q", words(b), err, took, c.want)
				}
			})
		})
	}
}

func TestBatchWithoutBackendsIsInconclusive(t *testing.T) {
	b, err := find.FindBatch(t.Context(), New(Config{}), []multihash.Multihash{mh})
	if err != nil || len(b.Unknown) != 1 || len(b.Missing) != 1 {
		t.Errorf("%+v, %v", b, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if b, err := find.FindBatch(ctx, New(Config{Backends: []Backend{{"a", keyed{answers: "hang"}, nil}}}), []multihash.Multihash{mh}); !errors.Is(err, context.Canceled) {
		t.Errorf("of a client that has left: %+v, %v", b, err)
	}
}

// batched is a backend that supports batch lookups and counts them.
type batched struct {
	keyed
	asked int
}

func (b *batched) FindBatch(ctx context.Context, keys []multihash.Multihash) (find.Batch, error) {
	b.asked++
	return find.FindBatch(ctx, b.keyed, keys)
}

// TestBatchQueriesEachBackendOnce checks that a batch causes one request per backend, even if a denylist applies and another
// frontend is responsible for some of the keys.
func TestBatchQueriesEachBackendOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "list")
	if err := os.WriteFile(file, []byte("/ipfs/bafybeihfqymzmqhbutdd7i4mkq2ltxzznqw4cdpzzpuqrjwyzrmjrxphzi\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	list, err := deny.Open(deny.Config{File: file})
	if err != nil {
		t.Fatal(err)
	}
	var keys []multihash.Multihash
	for n := range 40 {
		keys = append(keys, keyOf(n))
	}
	a, b, other := &batched{}, &batched{}, &batched{}
	s := New(Config{Filters: anyKeys{}, Backends: []Backend{{"a", a, nil}, {"b", b, nil}}}).Share()
	s.SetFrontends("http://a", []Backend{{Name: "http://b", Finder: other}})
	got, err := find.FindBatch(t.Context(), list.Finder(s, true), keys)
	if err != nil || len(got.Unknown)+len(got.Missing) > 0 || a.asked != 1 || b.asked != 1 || other.asked != 1 {
		t.Errorf("%+v, %v; asked %d, %d and %d times", got, err, a.asked, b.asked, other.asked)
	}
}
