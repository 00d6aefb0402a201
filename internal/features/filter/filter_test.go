package filter

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/signpost-index/signpost/internal/content/keyset"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var secret = []byte("the pool's secret")

// node is a fake indexer. It implements Source with keys that the test sets. As in a real store, ScanKeys sees only flushed keys, and
// OpenKeys flushes all keys.
type node struct {
	mu       sync.Mutex
	changed  chan struct{}
	epoch    string
	keys     []uint64
	flushed  int // number of flushed keys
	gone     bool
	damaged  bool
	confirms uint64 // index in keys up to which a frontend has confirmed receipt
	kept     uint64 // lowest index in keys from which a frontend can resume
	scans    int
	lease    time.Duration
	more     uint64 // added to the key count that the node reports, to make it look larger
}

func newNode(keys ...uint64) *node {
	return &node{changed: make(chan struct{}), epoch: "1", keys: keys, lease: 2 * time.Second}
}

func (n *node) put(keys ...uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.keys = append(n.keys, keys...)
	close(n.changed)
	n.changed = make(chan struct{})
}

func (n *node) OpenKeys(context.Context, string) (Opened, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.gone, n.flushed = false, len(n.keys)
	return Opened{Epoch: n.epoch, From: uint64(len(n.keys)), Entries: uint64(len(n.keys)) + n.more}, nil
}

func (n *node) ResumeKeys(epoch, _ string, from uint64) (Opened, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if epoch != n.epoch || from < n.kept {
		return Opened{}, ErrGone
	}
	n.gone = false
	return Opened{Epoch: epoch, From: from, Entries: uint64(len(n.keys)) + n.more}, nil
}

func (n *node) ScanKeys(region int, fn func(uint64)) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.scans++
	if n.damaged {
		return errors.New("a region is damaged")
	}
	var in []uint64
	for _, k := range n.keys[:n.flushed] {
		if int(k>>56) == region {
			in = append(in, k)
		}
	}
	slices.Sort(in)
	for _, k := range in {
		fn(k)
	}
	return nil
}

func (n *node) FollowKeys(ctx context.Context, epoch, _ string, from uint64) ([]uint64, time.Duration, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.confirms = from
	if from == uint64(len(n.keys)) && !n.gone {
		changed := n.changed
		n.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
		n.mu.Lock()
	}
	if n.gone || epoch != n.epoch {
		return nil, 0, fmt.Errorf("another life: %w", ErrGone)
	}
	return slices.Clone(n.keys[from:]), n.lease, nil
}

func randoms(n int) (keys []uint64) {
	for range n {
		keys = append(keys, rand.Uint64())
	}
	return keys
}

// follow starts a server for h, and returns an in-memory Filter that a running Pool keeps in sync with that server's keys.
func follow(t *testing.T, h http.Handler, memory int64) *Filter {
	t.Helper()
	f, _ := followIn(t, "", httptest.NewServer(h), memory)
	return f
}

// followIn starts a Pool that keeps a Filter in sync with the keys of srv. It returns the Filter and a function that stops the Pool. The
// Pool stores its filters in dir, or in memory if dir is empty.
func followIn(t *testing.T, dir string, srv *httptest.Server, memory int64) (f *Filter, stop func()) {
	t.Helper()
	client := srv.Client()
	p := NewPool(Config{Secret: secret, HTTP: client, MemoryBytes: memory, Dir: dir})
	p.Set([]string{srv.URL})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		client.CloseIdleConnections()
	})
	t.Cleanup(func() {
		stop()
		srv.Close()
	})
	return p.Of(srv.URL), stop
}

func serving(n *node) http.Handler {
	return NewHandler(n, HandlerConfig{Token: keyset.Token(secret)})
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for limit := time.After(2 * time.Minute); !ok(); {
		select {
		case <-limit:
			t.Fatalf("not in time: %s", what)
		case <-tick.C:
		}
	}
}

// lacksMost reports whether f rules out more than 97% of the given keys.
func lacksMost(f *Filter, keys []uint64) bool {
	n := 0
	for _, k := range keys {
		if f.Lacks(k) {
			n++
		}
	}
	return n > len(keys)*97/100
}

// TestFilterNeverRulesOutConfirmedKeys checks that the filter never rules out a key that the node had at the start, or a new key whose
// receipt the frontend has confirmed. The filter must also have few false positives.
func TestFilterNeverRulesOutConfirmedKeys(t *testing.T) {
	t.Run("in memory", func(t *testing.T) {
		t.Parallel() // the subtests mostly wait
		confirmedKeysAreNeverLacked(t, "")
	})
	t.Run("on disk", func(t *testing.T) {
		t.Parallel()
		confirmedKeysAreNeverLacked(t, t.TempDir())
	})
}

func confirmedKeysAreNeverLacked(t *testing.T, dir string) {
	n := newNode(randoms(20_000)...)
	f, _ := followIn(t, dir, httptest.NewServer(serving(n)), 0)
	others := randoms(5000)
	eventually(t, "other keys are lacked", func() bool { return lacksMost(f, others) })
	rounds := 20
	if testing.Short() {
		rounds = 5
	}
	for range rounds {
		more := randoms(500)
		n.put(more...)
		eventually(t, "new keys are confirmed", func() bool {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.confirms == uint64(len(n.keys))
		})
		for _, k := range more {
			if f.Lacks(k) {
				t.Fatal("a key that was confirmed is lacked")
			}
		}
	}
	for _, k := range n.keys {
		if f.Lacks(k) {
			t.Fatal("a key is lacked")
		}
	}
	if !lacksMost(f, others) {
		t.Error("most other keys are taken to be there")
	}
	// A new epoch means that the node has restarted, so the frontend must read all of the node's keys again.
	n.mu.Lock()
	n.epoch = "2"
	n.mu.Unlock()
	n.put(randoms(1)...)
	eventually(t, "nothing is lacked of who has begun anew", func() bool { return !f.Lacks(others[0]) && !f.Lacks(others[1]) })
	eventually(t, "it is followed again", func() bool { return lacksMost(f, others) })
	n.put(others...)
	eventually(t, "the set is made anew as it has become too full, and has what came", func() bool {
		return !slices.ContainsFunc(others, f.Lacks)
	})
}

// TestFilterResumesAfterRestart checks that after a clean stop or a crash, a frontend resumes without scanning regions again, and
// receives the keys that it missed. If the node no longer has those keys buffered, the frontend reads everything again.
func TestFilterResumesAfterRestart(t *testing.T) {
	n := newNode(randoms(20_000)...)
	srv := httptest.NewServer(serving(n))
	dir, others := t.TempDir(), randoms(5000)
	scans := 0
	restart := func(dir string) (stop func()) {
		t.Helper()
		f, stop := followIn(t, dir, srv, 1<<20)
		eventually(t, "other keys are lacked", func() bool { return lacksMost(f, others) })
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, k := range n.keys {
			if may, ok := f.pool.Look(k); f.Lacks(k) || !ok || !slices.Contains(may, f) {
				t.Fatal("a key is lacked")
			}
		}
		scans, n.scans = n.scans, 0
		return stop
	}
	stop := restart(dir)
	n.put(randoms(1000)...)
	stop()
	n.put(randoms(1000)...)
	stop = restart(dir)
	if scans > 0 {
		t.Errorf("%d regions were read again", scans)
	}
	n.put(randoms(1000)...)
	killed := t.TempDir()
	if err := os.CopyFS(killed, os.DirFS(dir)); err != nil { // the copy has the files that a crash at this point would leave
		t.Fatal(err)
	}
	stop()
	stop = restart(killed)
	if scans > 0 {
		t.Errorf("%d regions were read again after a kill", scans)
	}
	stop()
	n.put(randoms(1000)...)
	n.kept = uint64(len(n.keys)) - 10
	restart(killed)
	if scans != keyset.Regions {
		t.Errorf("%d regions were read, as keys were not kept", scans)
	}
}

// TestFilterCoversOnlyOwnRegions checks that a frontend never rules out a key outside the regions of the key space that it owns. When
// the frontend gets more regions, it reads only the new ones.
func TestFilterCoversOnlyOwnRegions(t *testing.T) {
	for name, dir := range map[string]string{"in memory": "", "on disk": t.TempDir()} {
		t.Run(name, func(t *testing.T) {
			n := newNode(randoms(20_000)...)
			f, _ := followIn(t, dir, httptest.NewServer(serving(n)), 0)
			var own [keyset.Regions]bool
			for _, count := range []int{64, 100, 20} {
				for region := range own {
					own[region] = region < count
				}
				f.pool.Keep(own)
				var among, beyond []uint64
				for _, k := range randoms(5000) {
					if own[k>>56] {
						among = append(among, k)
					} else {
						beyond = append(beyond, k)
					}
				}
				eventually(t, fmt.Sprint("keys of ", count, " regions are lacked, and no others"), func() bool {
					return lacksMost(f, among) && !slices.ContainsFunc(beyond, f.Lacks)
				})
				more := randoms(2000)
				n.put(more...)
				eventually(t, "new keys are confirmed", func() bool {
					n.mu.Lock()
					defer n.mu.Unlock()
					return n.confirms == uint64(len(n.keys))
				})
				if slices.ContainsFunc(n.keys, f.Lacks) {
					t.Fatal("a key is lacked")
				}
			}
			if dir != "" && n.scans > keyset.Regions+100 {
				t.Errorf("%d regions were read", n.scans)
			}
		})
	}
}

// TestFilterLosesNoKeyWhenMapIsReplaced replaces the frontend's key map while the frontend is resuming a node's stream of keys from a saved
// position. The filter must not rule out any of the node's keys afterwards. The keys at risk are those before the saved position that the
// node has not flushed: the new map lacks them, and a scan misses them.
func TestFilterLosesNoKeyWhenMapIsReplaced(t *testing.T) {
	n, dir, others := newNode(randoms(1000)...), t.TempDir(), randoms(1000)
	var pool atomic.Pointer[Pool]
	inner := serving(n)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p := pool.Load(); p != nil && r.URL.Query().Get("epoch") != "" && r.URL.Path == openPath {
			pool.Store(nil)
			if _, err := p.dir.open(1 << 30); err != nil { // replaces the map, as a session with another node would
				t.Error(err)
			}
		}
		inner.ServeHTTP(w, r)
	}))
	f, _ := followIn(t, dir, srv, 0)
	eventually(t, "other keys are lacked", func() bool { return lacksMost(f, others) })
	n.put(randoms(1000)...)
	eventually(t, "new keys are confirmed", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.confirms == uint64(len(n.keys))
	})
	pool.Store(f.pool)
	n.mu.Lock()
	n.gone = true // forces the frontend to reopen the node's stream of keys
	n.mu.Unlock()
	eventually(t, "the node goes on, and the map is replaced", func() bool { return pool.Load() == nil })
	eventually(t, "other keys are lacked again", func() bool { return lacksMost(f, others) })
	if slices.ContainsFunc(n.keys, f.Lacks) {
		t.Fatal("a key is lacked")
	}
}

// TestFilterIsRebuiltAfterFalseNegative checks that a false negative causes the filter to be rebuilt. A new key that has not reached
// the frontend yet must not count as a false negative.
func TestFilterIsRebuiltAfterFalseNegative(t *testing.T) {
	for name, dir := range map[string]string{"in memory": "", "on disk": t.TempDir()} {
		t.Run(name, func(t *testing.T) {
			n, others := newNode(randoms(1000)...), randoms(1000)
			srv := httptest.NewServer(serving(n))
			f, stop := followIn(t, dir, srv, 0)
			eventually(t, "other keys are lacked", func() bool { return lacksMost(f, others) })
			n.mu.Lock()
			n.keys = append(n.keys, others[0])
			f.Found(others[0])
			n.mu.Unlock()
			eventually(t, "the new key comes", func() bool { return !f.Lacks(others[0]) })
			n.put(1, 2, 3)
			eventually(t, "the frontend goes on", func() bool {
				n.mu.Lock()
				defer n.mu.Unlock()
				return n.confirms == uint64(len(n.keys))
			})
			if wrong := f.pool.Wrong(); len(wrong) > 0 {
				t.Fatalf("a key that came a moment ago is a fault: %v", wrong)
			}
			lost := others[1]
			n.mu.Lock()
			n.keys[0] = lost // no frontend is told about this key
			n.mu.Unlock()
			eventually(t, "the key is lost", func() bool { return f.Lacks(lost) })
			eventually(t, "all is read anew", func() bool {
				if f.Lacks(lost) {
					f.Found(lost) // report the false negative, as a lookup that found the key would
				}
				return !f.Lacks(lost) && lacksMost(f, others)
			})
			if wrong := f.pool.Wrong(); len(wrong) != 1 || wrong[0].Node != srv.URL {
				t.Errorf("the faults are %v", wrong)
			}
			if dir == "" {
				return
			}
			stop()
			f, _ = followIn(t, dir, srv, 0)
			eventually(t, "other keys are lacked after a restart", func() bool { return lacksMost(f, others) })
			if f.Lacks(lost) {
				t.Error("the key is lacked again after a restart")
			}
		})
	}
}

// pagingNode is a node that supports scanning a region in pages.
type pagingNode struct{ *node }

func (n pagingNode) ScanKeysFrom(from uint64, fn func(uint64) bool) error {
	more := true
	return n.ScanKeys(int(from>>56), func(key uint64) { more = more && (key < from || fn(key)) })
}

// TestRegionsArePaginated checks that no key is lost at a page boundary.
func TestRegionsArePaginated(t *testing.T) {
	for name, dir := range map[string]string{"in memory": "", "on disk": t.TempDir()} {
		t.Run(name, func(t *testing.T) {
			keys := randoms(20_000)
			slices.Sort(keys)
			// These keys differ from existing ones only in bits that the filter discards.
			keys = append(keys, keys[100]+1, keys[200]+1, keys[300]+1)
			n := newNode(keys...)
			f, _ := followIn(t, dir, httptest.NewServer(newHandler(pagingNode{n}, HandlerConfig{Token: keyset.Token(secret)}, 10)), 0)
			eventually(t, "other keys are lacked", func() bool { return lacksMost(f, randoms(1000)) })
			if slices.ContainsFunc(keys, f.Lacks) {
				t.Fatal("a key is lacked")
			}
			if n.scans < 5*keyset.Regions {
				t.Errorf("%d pages of ten values have 20,000 keys", n.scans)
			}
		})
	}
}

// TestFilterDoesNotRuleOutNewNode checks that lookups query a new node before the frontend has read any of its keys.
func TestFilterDoesNotRuleOutNewNode(t *testing.T) {
	srv := httptest.NewServer(serving(newNode(randoms(1000)...)))
	f, _ := followIn(t, t.TempDir(), srv, 0)
	others := randoms(1000)
	eventually(t, "other keys are lacked", func() bool { return lacksMost(f, others) })
	foreign := httptest.NewServer(http.NotFoundHandler())
	defer foreign.Close()
	for range 20 {
		for n := range 3 {
			if _, ok := f.pool.Look(others[n]); !ok {
				t.Fatal("the map is of no use")
			}
		}
		f.pool.Set([]string{srv.URL, foreign.URL})
		if may, ok := f.pool.Look(others[0]); ok && !slices.Contains(may, f.pool.Of(foreign.URL)) {
			t.Fatal("a lookup does not ask the new node")
		}
		f.pool.Set([]string{srv.URL})
	}
}

// TestFilterIsUnusedAfterLeaseExpires checks that the frontend stops using the filter of an unresponsive node when the lease expires. The
// lease is the time for which the node's last response allows the filter to be used.
func TestFilterIsUnusedAfterLeaseExpires(t *testing.T) {
	n := newNode(randoms(100)...)
	n.lease = 500 * time.Millisecond
	inner := serving(n)
	hang := make(chan struct{})
	var hung sync.WaitGroup
	h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-hang:
			hung.Add(1)
			defer hung.Done()
			<-r.Context().Done()
		default:
			inner.ServeHTTP(w, r)
		}
	})
	f := follow(t, h, 0)
	others := randoms(1000)
	eventually(t, "other keys are lacked", func() bool { return lacksMost(f, others) })
	close(hang)
	ends := time.Now().Add(n.lease) // the latest time at which the last lease expires
	eventually(t, "nobody goes by the set any more", func() bool {
		asked := time.Now()
		lacks := slices.ContainsFunc(others, f.Lacks)
		if lacks && asked.After(ends) {
			t.Fatalf("a key is lacked %s after the lease has ended", asked.Sub(ends))
		}
		return !lacks
	})
}

// TestFilterIsUnusedForUnfollowableNodes checks that no filter is used for a node that has a different secret than the frontend, is
// damaged, exceeds the memory budget, lacks the keys API, or sends invalid data.
func TestFilterIsUnusedForUnfollowableNodes(t *testing.T) {
	damaged := newNode(randoms(100)...)
	damaged.damaged = true
	for name, c := range map[string]struct {
		h      http.Handler
		memory int64
	}{
		"another secret": {NewHandler(newNode(1), HandlerConfig{Token: keyset.Token([]byte("other"))}), 0},
		"damaged":        {serving(damaged), 0},
		"no room":        {serving(newNode(randoms(1000)...)), 1000},
		"foreign":        {http.NotFoundHandler(), 0},
		"not ours": {http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintln(w, `{"Epoch":"x","Entries":18446744073709551615}`)
		}), 0},
	} {
		t.Run(name, func(t *testing.T) {
			asked := make(chan struct{}, 1000)
			f := follow(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				c.h.ServeHTTP(w, r)
				select {
				case asked <- struct{}{}:
				default:
				}
			}), c.memory)
			<-asked
			for range 200 {
				if f.Lacks(rand.Uint64()) {
					t.Fatal("a key is lacked")
				}
			}
		})
	}
}

// TestKeysRequireSecret checks the authentication and validation of requests for keys.
func TestKeysRequireSecret(t *testing.T) {
	h := serving(newNode(1, 2, 3))
	for _, c := range []struct {
		method, path, token string
		want                int
	}{
		{"POST", openPath + "?follower=a", "", 401},
		{"GET", regionPath + "?region=0&values=256", "Bearer x", 401},
		{"GET", openPath, "Bearer " + keyset.Token(secret), 405},
		{"GET", regionPath + "?region=256&values=256", "Bearer " + keyset.Token(secret), 400},
		{"GET", regionPath + "?region=0&values=257", "Bearer " + keyset.Token(secret), 400},
		{"GET", regionPath + "?region=0&values=25600", "Bearer " + keyset.Token(secret), 200},
		{"GET", tailPath + "?from=x", "Bearer " + keyset.Token(secret), 400},
		{"GET", tailPath + "?from=0&regions=ff", "Bearer " + keyset.Token(secret), 400},
		{"GET", tailPath + "?from=0&epoch=other", "Bearer " + keyset.Token(secret), 410},
	} {
		r := httptest.NewRequest(c.method, c.path, nil)
		if c.token != "" {
			r.Header.Set("Authorization", c.token)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("%s %s: %d %s, want %d", c.method, c.path, w.Code, w.Body, c.want)
		}
	}
}

// TestFilterUsesSpareMemoryForPrecision checks that spare memory lowers the false-positive rate, and that the filter still fits in its
// budget if there is no spare memory.
func TestFilterUsesSpareMemoryForPrecision(t *testing.T) {
	const entries = 4 << 20
	for memory, want := range map[int64]uint64{1 << 30: preciseRatio, 32 << 20: Ratio, entries*13/10 + 1<<20: Ratio} {
		p := &Pool{cfg: Config{MemoryBytes: memory}}
		k, err := newMemoryKeys(p, entries)
		if err != nil {
			t.Fatal(err)
		}
		if got := uint64(k.Space()) / entries; got != want {
			t.Errorf("with %d bytes, one in %d keys is mistaken; want one in %d", memory, got, want)
		}
		values := make([]uint64, entries/keyset.Regions)
		for n := range values {
			values[n] = uint64(n) * want
		}
		promised := k.room
		for region := range keyset.Regions {
			if err := k.AddPart(region, keyset.NewPart(values, k.Space().Width())); err != nil || k.room != promised {
				t.Fatalf("with %d bytes, the set takes %d of %d: %v", memory, k.set.Bytes(), promised, err)
			}
		}
		if k.Close(); p.used != 0 {
			t.Errorf("%d bytes are not given back", p.used)
		}
	}
}
