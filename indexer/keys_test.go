package indexer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/indexer/internal/restore"
	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/features/filter"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
	"github.com/signpost-index/signpost/store"
)

// TestFilterNeverRulesOutIndexedContent applies random events to a store and to a frontend that follows its fingerprints. From
// the moment an ad is durable, the frontend must never claim that the store lacks any of the ad's multihashes.
func TestFilterNeverRulesOutIndexedContent(t *testing.T) {
	for seed := range slowtest.Size(2, 6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel() // each subtest mostly waits for the disk
			synctest.Test(t, func(t *testing.T) {
				f := &followed{T: t, rng: rand.New(rand.NewPCG(uint64(seed), 1)), data: t.TempDir(), dir: t.TempDir()}
				for r := range f.own {
					f.own[r] = true
				}
				f.open()
				f.start()
				defer func() {
					f.stop()
					f.must(f.store.Close())
				}()
				for range slowtest.Size(20, 60) {
					f.happen()
				}
				f.settle()
			})
		})
	}
}

var keysSecret = []byte("the secret of a pool")

// followed is a store together with the filters of a frontend that follows it.
type followed struct {
	*testing.T
	rng   *rand.Rand
	data  string
	store *store.Store
	head  cid.Cid
	all   []multihash.Multihash // the multihashes that were reported as indexed
	more  atomic.Uint64         // how many extra entries the store claims to have; see roomy
	cut   atomic.Int64          // the frontend's requests fail until this time, in Unix nanoseconds

	dir  string
	own  [keyset.Regions]bool
	pool *filter.Pool
	stop func()
	past []string
}

const followedURL = "http://indexer:3000"

func (f *followed) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *followed) open() {
	s, err := store.Open(store.Config{Dir: f.data, Secret: keysSecret, MemoryBytes: 16 << 20, ReserveBytes: -1})
	f.must(err)
	f.store = s
}

// roomy is a store that overstates its number of entries, which makes the frontend rebuild its map of fingerprints.
type roomy struct {
	localKeys
	more uint64
}

func (r roomy) OpenKeys(ctx context.Context, follower string) (filter.Opened, error) {
	o, err := r.localKeys.OpenKeys(ctx, follower)
	o.Entries += r.more
	return o, err
}

func (r roomy) ResumeKeys(epoch, follower string, from uint64) (filter.Opened, error) {
	o, err := r.localKeys.ResumeKeys(epoch, follower, from)
	o.Entries += r.more
	return o, err
}

// RoundTrip serves the frontend's request from the store.
func (f *followed) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Now().UnixNano() < f.cut.Load() {
		return nil, errors.New("the frontend is cut off")
	}
	w := httptest.NewRecorder()
	filter.NewHandler(roomy{localKeys{f.store, new(restore.Tracker)}, f.more.Load()},
		filter.HandlerConfig{Token: keyset.Token(keysSecret)}).ServeHTTP(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func (f *followed) start() {
	f.pool = filter.NewPool(filter.Config{Secret: keysSecret, HTTP: &http.Client{Transport: f}, MemoryBytes: 1 << 18, Dir: f.dir})
	f.pool.Keep(f.own)
	f.pool.Set([]string{followedURL})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func(p *filter.Pool) { done <- p.Run(ctx) }(f.pool)
	f.stop = func() {
		cancel()
		f.must(<-done)
	}
}

// index applies an ad with random content, and waits until it is durable.
func (f *followed) index() {
	f.Helper()
	mhs := make([]multihash.Multihash, 1+f.rng.IntN(500))
	for n := range mhs {
		mh, err := multihash.Sum(binary.BigEndian.AppendUint64(nil, f.rng.Uint64()), multihash.SHA2_256, -1)
		f.must(err)
		mhs[n] = mh
	}
	chain := storefill.Chain{Publisher: "publisher", Provider: "provider", Head: f.head}
	f.head = chain.Add(f, f.store.Reader, fmt.Sprint(f.rng.IntN(5)), "m", mhs...)
	f.must(f.store.Sync())
	f.all = append(f.all, mhs...)
}

func (f *followed) happen() {
	what := ""
	switch f.rng.IntN(9) {
	case 0:
		what = "the frontend restarts"
		f.stop()
		f.start()
	case 1:
		what = "the frontend keeps other regions"
		share := f.rng.IntN(5)
		for r := range f.own {
			f.own[r] = f.rng.IntN(4) < share
		}
		f.pool.Keep(f.own)
	case 2:
		what = "the frontend is cut off for a while"
		f.cut.Store(time.Now().Add(time.Duration(f.rng.IntN(5000)) * time.Millisecond).UnixNano())
	case 3:
		what = "the map is too coarse"
		f.more.Store(min(max(f.more.Load()<<5, 1<<24), 1<<31))
	case 4:
		what = "the indexer restarts"
		f.stop() // stop the frontend first, so that it has no request in flight
		time.Sleep(3 * time.Second)
		f.must(f.store.Close())
		f.open()
		f.start()
	default:
		what = "an ad is indexed"
		f.index()
	}
	f.past = append(f.past, what)
	f.compare()
	time.Sleep(time.Duration(f.rng.ExpFloat64() * float64(time.Second)))
	f.compare()
}

// settle waits until the frontend has started to use its filter, and then compares the filter with the store. The comparison would pass
// trivially for a filter that is not in use.
func (f *followed) settle() {
	f.Helper()
	for r := range f.own {
		f.own[r] = true
	}
	f.pool.Keep(f.own)
	node := f.pool.Of(followedURL)
	for tries := 0; !node.Lacks(1) && !node.Lacks(1<<63); tries++ {
		if time.Sleep(time.Second); tries > 100 {
			f.Fatal("the frontend does not use what it knows")
		}
	}
	f.compare()
}

func (f *followed) compare() {
	f.Helper()
	node := f.pool.Of(followedURL)
	for n, mh := range f.all {
		key := f.pool.Key(mh)
		may, ok := f.pool.Look(key)
		if node.Lacks(key) || ok && !slices.Contains(may, node) {
			f.Fatalf("multihash %d of %d is lacked after %q", n, len(f.all), f.past)
		}
	}
	if wrong := f.pool.Wrong(); len(wrong) > 0 {
		f.Fatal(wrong)
	}
}
