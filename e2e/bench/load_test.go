package bench

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// stock is a provider and the multihashes that are stored for it. A load picks its hits from them.
type stock struct {
	provider peer.ID
	mhs      []multihash.Multihash
}

// load describes the lookups that a load generator sends to one server. Each keep-alive connection has at most one request in flight.
type load struct {
	addr   string // host:port
	conns  int
	hits   float64 // fraction of lookups that are for stored multihashes, 0 to 1
	stocks []stock // the stored content; hits rotate through the providers
	miss   string  // URL path for misses, or "" to use the same path as for hits
	seed   string  // determines which multihashes are looked up
	// every is the interval between the requests of one connection. A slow response delays the next request.
	every time.Duration
	stop  *atomic.Bool // if not nil, setting it ends the load early
}

// loadFigures holds the measurements of a load.
type loadFigures struct {
	took      []time.Duration // latency of each request, sorted
	undecided int             // number of 503 or partial responses; they are reported, but are not errors
	elapsed   time.Duration
}

func (f loadFigures) at(share float64) time.Duration {
	return f.took[int(share*float64(len(f.took)-1))]
}

// run sends lookups for the given duration. It returns an error if any response is wrong.
func (l load) run(during time.Duration) (loadFigures, error) {
	var mu sync.Mutex
	var all loadFigures
	var failed error
	var wg sync.WaitGroup
	start := time.Now()
	for n := range l.conns {
		wg.Go(func() {
			f, err := l.ask(n, start, during)
			mu.Lock()
			defer mu.Unlock()
			all.took, all.undecided = append(all.took, f.took...), all.undecided+f.undecided
			failed = errors.Join(failed, err)
		})
	}
	wg.Wait()
	all.elapsed = time.Since(start)
	slices.Sort(all.took)
	if failed == nil && len(all.took) == 0 {
		failed = errors.New("not one answer")
	}
	return all, failed
}

// ask sends the lookups of connection number n.
func (l load) ask(n int, start time.Time, during time.Duration) (f loadFigures, err error) {
	c, err := rig.Dial(l.addr)
	if err != nil {
		return f, err
	}
	defer c.Close()
	rnd := rand.NewChaCha8(sha256.Sum256(fmt.Appendf(nil, "nobody has this %s %d", l.seed, n)))
	wants := make([][]byte, len(l.stocks))
	for i, s := range l.stocks {
		wants[i] = []byte(`"ID":"` + s.provider.String() + `"`)
	}
	f.took = make([]time.Duration, 0, 1<<16)
	nobodys := multihash.Multihash(make([]byte, 2+sha256.Size))
	nobodys[0], nobodys[1] = multihash.SHA2_256, sha256.Size
	hits, due := n, l.hits*float64(n)/float64(l.conns) // stagger the hits of different connections
	next := start.Add(l.every * time.Duration(n) / time.Duration(l.conns))
	for ; time.Since(start) < during && (l.stop == nil || !l.stop.Load()); next = next.Add(l.every) {
		if wait := time.Until(next); wait > 0 {
			<-time.After(wait)
		}
		mh, path, want := nobodys, l.miss, []byte(nil)
		if due += l.hits; due >= 1 {
			due--
			hits++
			s := hits % len(l.stocks)
			mhs := l.stocks[s].mhs
			mh, path, want = mhs[rnd.Uint64()%uint64(len(mhs))], "", wants[s]
		} else {
			for at := 2; at < len(nobodys); at += 8 {
				binary.LittleEndian.PutUint64(nobodys[at:], rnd.Uint64())
			}
		}
		began := time.Now()
		outcome, err := c.Find(path, mh, want)
		if err != nil {
			return f, fmt.Errorf("%s: %w", harness.Raw(mh), err)
		}
		f.took = append(f.took, time.Since(began))
		if outcome != rig.Complete {
			f.undecided++
		}
	}
	return f, nil
}
