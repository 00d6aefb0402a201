package filter

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// TestFilterLosesNoKeyUnderRandomEvents applies random events to a frontend and its indexers, and compares the frontend's filters
// with a list of all keys.
func TestFilterLosesNoKeyUnderRandomEvents(t *testing.T) {
	for seed := range slowtest.Size(2, 10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel() // the subtests mostly wait for the disk
			synctest.Test(t, func(t *testing.T) {
				s := newStory(t, uint64(seed))
				defer func() { s.stop() }()
				for range slowtest.Size(30, 60) {
					s.happen()
					s.compare()
				}
				s.settle()
			})
		})
	}
}

// story is the state of one random test: a frontend's Pool of filters, the fake indexers, and the log of events so far.
type story struct {
	*testing.T
	rng   *rand.Rand
	nodes []*node
	put   [][]time.Time // when each key of each node was added
	urls  []string
	in    []bool // whether each node is a member of the pool
	own   [keyset.Regions]bool
	dir   string
	pool  *Pool
	stop  func()
	past  []string
}

func newStory(t *testing.T, seed uint64) *story {
	s := &story{T: t, rng: rand.New(rand.NewPCG(seed, 1)), dir: t.TempDir()}
	for n := range 3 {
		s.nodes = append(s.nodes, newNode())
		s.put = append(s.put, nil)
		s.urls = append(s.urls, fmt.Sprintf("http://indexer-%d:3000", n))
		s.in = append(s.in, true)
		s.puts(n)
	}
	for r := range s.own {
		s.own[r] = true
	}
	s.start()
	return s
}

// RoundTrip implements http.RoundTripper. It passes the request to the node that the request's URL names.
func (s *story) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	serving(s.nodes[slices.Index(s.urls, "http://"+r.URL.Host)]).ServeHTTP(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func (s *story) start() {
	s.pool = NewPool(Config{Secret: secret, HTTP: &http.Client{Transport: s}, MemoryBytes: 1 << 18, Dir: s.dir})
	s.pool.Keep(s.own)
	s.set()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func(p *Pool) { done <- p.Run(ctx) }(s.pool)
	s.stop = func() {
		cancel()
		if err := <-done; err != nil {
			s.Error(err)
		}
	}
}

func (s *story) set() {
	var urls []string
	for n, in := range s.in {
		if in {
			urls = append(urls, s.urls[n])
		}
	}
	s.pool.Set(urls)
}

func (s *story) puts(n int) {
	keys := make([]uint64, 1+s.rng.IntN(400))
	for i := range keys {
		keys[i] = s.rng.Uint64()
		s.put[n] = append(s.put[n], time.Now())
	}
	s.nodes[n].put(keys...)
}

// happen applies one random event.
func (s *story) happen() {
	n := s.rng.IntN(len(s.nodes))
	node, what := s.nodes[n], ""
	switch s.rng.IntN(12) {
	case 0:
		what = "the frontend restarts"
		s.stop()
		s.start()
	case 1:
		what = "the frontend is killed"
		left := s.TempDir()
		for os.CopyFS(left, os.DirFS(s.dir)) != nil { // retry if a merge removed a file during the copy
			left = s.TempDir()
		}
		s.stop()
		s.dir = left
		s.start()
	case 2:
		what = "the frontend keeps other regions"
		share := s.rng.IntN(5) // the frontend will own about share/4 of the regions
		for r := range s.own {
			s.own[r] = s.rng.IntN(4) < share
		}
		s.pool.Keep(s.own)
	case 3:
		what = fmt.Sprint("the pool gains or loses indexer ", n)
		s.in[n] = !s.in[n]
		s.set()
	case 4:
		what = fmt.Sprint("restart of indexer ", n)
		node.mu.Lock()
		node.epoch += "+"
		node.mu.Unlock()
	case 5:
		what = fmt.Sprint("connections are lost to indexer ", n)
		node.mu.Lock()
		node.gone = true
		node.mu.Unlock()
	case 6:
		what = fmt.Sprint("new keys are not kept by indexer ", n)
		node.mu.Lock()
		node.kept = uint64(len(node.keys))
		node.mu.Unlock()
	case 7:
		what = fmt.Sprint("the map is too coarse for indexer ", n)
		node.mu.Lock()
		node.more = min(max(node.more<<5, 1<<24), 1<<31)
		node.mu.Unlock()
	case 8:
		what = "a file is damaged, and the frontend restarts"
		s.stop()
		if files, _ := filepath.Glob(filepath.Join(s.dir, "keys-*")); len(files) > 0 {
			if err := os.Truncate(files[s.rng.IntN(len(files))], 100); err != nil {
				s.Fatal(err)
			}
		}
		s.start()
	default:
		what = fmt.Sprint("new keys at indexer ", n)
		s.puts(n)
	}
	wait := time.Duration(s.rng.ExpFloat64() * float64(time.Second))
	if s.rng.IntN(3) == 0 {
		wait = 0
	}
	s.past = append(s.past, fmt.Sprintf("%s; %s pass", what, wait))
	time.Sleep(wait)
}

// compare fails the test if a node's filter rules out a key that was added to that node more than maxLease ago.
func (s *story) compare() {
	s.Helper()
	for n, node := range s.nodes {
		f := s.pool.Of(s.urls[n])
		if f == nil {
			continue
		}
		if n := len(node.keys); n > 0 && f.Lacks(node.keys[n-1]) {
			f.Found(node.keys[n-1]) // report the wrongly excluded key, as a lookup that found it would
		}
		for i, key := range node.keys {
			if time.Since(s.put[n][i]) <= maxLease {
				break
			}
			may, ok := s.pool.Look(key)
			if f.Lacks(key) || ok && !slices.Contains(may, f) {
				for _, event := range s.past {
					s.Log(event)
				}
				s.Fatalf("key %d of %d of indexer %d is lacked", i, len(node.keys), n)
			}
		}
	}
}

// settle waits until the frontend uses a filter for every indexer, and then calls compare. Without this step, the test could pass
// merely because no filter is in use.
func (s *story) settle() {
	s.Helper()
	for r := range s.own {
		s.own[r] = true
	}
	s.pool.Keep(s.own)
	others := randoms(1000)
	for n, in := range s.in {
		for tries := 0; in && !lacksMost(s.pool.Of(s.urls[n]), others); tries++ {
			if tries > 100 {
				s.Fatalf("indexer %d is still asked in every lookup", n)
			}
			time.Sleep(time.Second)
		}
	}
	s.compare()
	if wrong := s.pool.Wrong(); len(wrong) > 0 {
		s.Errorf("keys that came in time are taken for a fault: %v", wrong)
	}
}
