package rig

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"
)

// missPercent is the share of misses in a Load, as in production.
const missPercent = 70

// Load sends lookups on many connections, and checks the status of each response.
type Load struct {
	URLs  BaseURLs
	Conns int // the number of connections to each URL
	// Rate is the total number of lookups per second. If it is 0, each connection sends a lookup as soon as it has the previous answer.
	Rate int
	// Stored returns a random multihash that the index has. The caller may modify it.
	Stored func(*rand.Rand) multihash.Multihash
}

// LoadResult holds the measurements of a Load.
type LoadResult struct {
	Elapsed time.Duration
	// Latencies has a sorted list for each Outcome. At a fixed rate, a latency includes the wait for a free connection.
	Latencies [outcomes][]time.Duration
}

// Count returns the number of lookups with the given outcome.
func (r *LoadResult) Count(o Outcome) int { return len(r.Latencies[o]) }

// PerSecond returns the rate of lookups with the given outcome.
func (r *LoadResult) PerSecond(o Outcome) float64 { return float64(r.Count(o)) / r.Elapsed.Seconds() }

// Percentile returns a percentile of the latency of the lookups with the given outcome, or 0 if there were none.
func (r *LoadResult) Percentile(o Outcome, percent int) time.Duration {
	if r.Count(o) == 0 {
		return 0
	}
	return r.Latencies[o][(r.Count(o)-1)*percent/100]
}

// Run opens the connections, starts lookups for the given duration, and waits for their answers. It returns an error if a connection fails
// or an answer is wrong.
func (l Load) Run(ctx context.Context, duration time.Duration) (*LoadResult, error) {
	var conns []*Conn
	for _, url := range slices.Repeat(l.URLs, l.Conns) {
		conn, err := Dial(strings.TrimPrefix(url, "http://"))
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		conns = append(conns, conn)
	}

	ctx, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	start, next := time.Now(), l.schedule(ctx)
	var mu sync.Mutex
	var result LoadResult
	for _, conn := range conns {
		group.Go(func() error {
			rnd := rand.New(rand.NewPCG(rand.Uint64(), 0)) // a repeated sequence would hit the index's cache
			for due := next(); ctx.Err() == nil; due = next() {
				outcome, err := l.lookUp(conn, rnd)
				if err != nil {
					return err
				}
				mu.Lock()
				result.Latencies[outcome] = append(result.Latencies[outcome], time.Since(due))
				mu.Unlock()
			}
			return nil
		})
	}
	err := group.Wait()
	result.Elapsed = time.Since(start)
	for _, latencies := range result.Latencies {
		slices.Sort(latencies)
	}
	return &result, err
}

// schedule returns a function that waits until another lookup is due or ctx ends, and returns the time at which the lookup was due.
func (l Load) schedule(ctx context.Context) func() time.Time {
	if l.Rate == 0 {
		return time.Now
	}
	times := make(chan time.Time)
	go func() {
		defer close(times)
		for due := time.Now(); ; due = due.Add(time.Second / time.Duration(l.Rate)) {
			time.Sleep(time.Until(due))
			select {
			case times <- due:
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() time.Time { return <-times }
}

var anyProvider = []byte(`"ID":"`)

func (l Load) lookUp(conn *Conn, rnd *rand.Rand) (Outcome, error) {
	mh := l.Stored(rnd)
	if rnd.IntN(100) >= missPercent {
		return conn.Find("", mh, anyProvider)
	}
	slices.Reverse(mh[2:])
	return conn.Find("", mh, nil)
}
