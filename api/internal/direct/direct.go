// Package direct lets a frontend read the indexer in its own process without a connection.
//
// A direct lookup behaves like one on a multiplexed connection (see package pending). It handles only small, successful answers, and
// repeats any other lookup through the indexer's find API. A worker goroutine reads the store, because a read from a failing disk cannot
// be interrupted, and the caller must be able to turn to another replica.
package direct

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/pending"
	"github.com/signpost-index/signpost/internal/content/selection"
)

const (
	// workersPerCPU leaves room for reads that wait for the disk. Workers are reused, so that a read need not grow a new stack.
	workersPerCPU = 4
	// maxResults is the size of the largest answer that is read directly.
	maxResults = 1024
	// Wait gives up between minWait and maxWait after the start of the lookup.
	minWait = 10 * time.Millisecond
	maxWait = 40 * time.Millisecond
)

type selector = selection.Selector[find.ProviderResult]

// Reader reads one indexer. It is safe for concurrent use.
type Reader struct {
	index   selector
	url     func() string
	lookups chan *lookup // unbuffered, so that no lookup queues behind a read that hangs
	timeout atomic.Pointer[timeout]
}

// timeout is shared by the lookups that start at about the same time. A timer for each would add about a tenth to their CPU time.
type timeout struct {
	at      time.Time
	expired chan struct{}
}

// NewReader returns a Reader for an index. url returns the URL under which the pool currently lists that index.
func NewReader(index find.Finder, url func() string) *Reader {
	return &Reader{index: find.SourceOf(index), url: url, lookups: make(chan *lookup)}
}

// StartWorkers starts the workers, which exit when ctx ends.
func (r *Reader) StartWorkers(ctx context.Context) {
	workers := workersPerCPU * runtime.GOMAXPROCS(0)
	for range workers {
		go func() {
			// A nil lookup stops the worker. A select statement with ctx would make all workers contend for its lock.
			for l := <-r.lookups; l != nil; l = <-r.lookups {
				l.read(ctx, r.index)
			}
		}()
	}
	context.AfterFunc(ctx, func() {
		for range workers {
			r.lookups <- nil
		}
	})
}

// Reads reports whether r reads the member with the given URL. A nil Reader reads none.
func (r *Reader) Reads(url string) bool { return r != nil && r.url() == url }

// Index returns the index, for a caller that has no other replica and can therefore read it without a worker.
func (r *Reader) Index() selection.Selector[find.ProviderResult] { return r.index }

// Start starts a lookup, or returns nil if no worker is idle. api is a client for the find API of the same indexer.
func (r *Reader) Start(mh multihash.Multihash, api selector) pending.Lookup[find.ProviderResult] {
	l := &lookup{reader: r, api: api, started: time.Now(), done: make(chan struct{})}
	l.expired = r.timeoutFor(l.started).expired
	l.key = append(l.keyBuffer[:0], mh...) // the read can outlast the caller
	select {
	case r.lookups <- l:
		return l
	default:
		return nil
	}
}

// timeoutFor returns the timeout for a lookup that starts now. Concurrent calls may each create one.
func (r *Reader) timeoutFor(now time.Time) *timeout {
	if t := r.timeout.Load(); t != nil && t.at.Sub(now) >= minWait {
		return t
	}
	t := &timeout{at: now.Add(maxWait), expired: make(chan struct{})}
	time.AfterFunc(maxWait, func() { close(t.expired) })
	r.timeout.Store(t)
	return t
}

// lookup implements pending.Lookup.
type lookup struct {
	reader    *Reader
	key       multihash.Multihash
	keyBuffer [40]byte // saves an allocation for the usual hashes
	api       selector
	started   time.Time
	expired   <-chan struct{}

	done     chan struct{} // closed once the worker has set the fields below
	results  []find.ProviderResult
	complete bool
	large    bool // the answer is incomplete because of its size
	took     time.Duration
}

func (l *lookup) read(ctx context.Context, index selector) {
	defer func() {
		_ = recover() // the lookup is repeated through the find API, which logs a panic
		l.took = time.Since(l.started)
		close(l.done)
	}()
	q := selection.Query{Limit: maxResults, AllOrNothing: true, LocalOnly: true}
	omitted, err := index.Select(ctx, l.key, q, func(r find.ProviderResult) bool {
		l.results = append(l.results, r)
		return len(l.results) <= maxResults
	})
	l.large = omitted != selection.Nothing || len(l.results) > maxResults
	l.complete = err == nil && !l.large
}

func (l *lookup) Ended() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// Leads returns false, because there is no request to flush.
func (l *lookup) Leads() bool { return false }

func (l *lookup) Flush() {}

func (l *lookup) Wait() bool {
	if l.Ended() {
		return l.complete
	}
	select {
	case <-l.done:
		return l.complete
	case <-l.expired:
		l.expired = l.reader.timeoutFor(time.Now()).expired
		return l.Ended() && l.complete
	}
}

func (l *lookup) Results() []find.ProviderResult { return l.results }

func (l *lookup) Elapsed() time.Duration {
	if l.Ended() {
		return l.took
	}
	return time.Since(l.started)
}

func (l *lookup) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	if !l.Ended() { // ctx.Done is expensive in the contexts of package fanout
		select {
		case <-l.done:
		case <-ctx.Done():
			return selection.Nothing, context.Cause(ctx)
		}
	}
	if !l.complete {
		if timeout, ok := ctx.(selection.TimeoutExtender); ok && l.large {
			timeout.ExtendForLargeAnswer()
		}
		return l.api.Select(ctx, mh, q, yield)
	}
	for _, r := range l.results {
		if !yield(r) {
			break
		}
	}
	return selection.Nothing, nil
}
