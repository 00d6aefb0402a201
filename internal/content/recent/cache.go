package recent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/changetrack"
)

// MaxBytes is the largest size of a Cache on disk.
const MaxBytes = 1 << 30

const (
	// Records wait in a queue for flushDelay, or until there are flushBytes of them. Beyond maxQueueBytes they are dropped, so
	// that a slow disk never delays ingest. A small size limit lowers both thresholds.
	flushDelay    = 200 * time.Millisecond
	flushBytes    = 1 << 20
	maxQueueBytes = 16 << 20
	// tidyEvery is the interval at which an idle cache deletes old files and frees memory.
	tidyEvery = time.Minute
	// writeBytesPerHour limits the average rate of writes, so that a backlog does not wear out the disk while a member is down.
	writeBytesPerHour = MaxBytes
)

// Pool tells a Cache about the other members.
type Pool struct {
	// Alone reports whether there are none. It is called for every record.
	Alone func() bool
	// Demand returns their demand for a publisher's blocks. Only Cache.Run calls it.
	Demand func(publisher peer.ID) Demand
}

// Cache holds recent blocks in memory and on disk. It is safe for concurrent use. The methods that add records do nothing if it is nil.
type Cache struct {
	dir      string
	disabled bool // dir is not a directory
	pool     Pool
	log      *slog.Logger
	limit    atomic.Int64
	dropped  prometheus.Counter
	queued   chan struct{} // signals that the queue is no longer empty
	urgent   chan struct{} // signals that the queue should be flushed now

	queueMu sync.Mutex
	queue   queue

	// Only Run modifies the fields below, so it reads them without the lock.
	mu       sync.Mutex
	chains   map[peer.ID]*chain
	tails    map[peer.ID]*tail
	bytes    int64           // on disk
	changes  changetrack.Log // the publishers that have had new records, even if those were dropped
	changed  chan struct{}   // closed and replaced when changes grows
	nextFile uint64

	// Only Run uses these fields.
	spare         queue // the buffers for the next queue
	memoryBytes   int64
	writeBudget   *rate.Limiter
	writeFailures wait.Streak
}

// queue holds the records that Run has yet to process. Readers do not see them.
type queue struct {
	data   []byte
	spans  []span
	forget []peer.ID
	// active has the publishers of the spans, and those of the records that were dropped.
	active map[peer.ID]bool
}

// span locates one record in queue.data.
type span struct {
	publisher peer.ID
	kind      kind
	from, to  int
}

// Open opens the cache in dir, which it creates at the first write. Nothing is written until Run is called. Open does not
// fail: a cache that cannot be read is empty.
func Open(dir string, pool Pool, log *slog.Logger, reg prometheus.Registerer) *Cache {
	c := &Cache{
		dir:         dir,
		pool:        pool,
		log:         log,
		queued:      make(chan struct{}, 1),
		urgent:      make(chan struct{}, 1),
		chains:      make(map[peer.ID]*chain),
		tails:       make(map[peer.ID]*tail),
		writeBudget: rate.NewLimiter(rate.Limit(writeBytesPerHour/time.Hour.Seconds()), MaxBytes),
		changed:     make(chan struct{}),
		dropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "signpost_indexer_recent_dropped_bytes_total",
			Help: "Bytes of fetched blocks that were not kept for other replicas, because the disk was too slow or failed.",
		}),
	}
	c.limit.Store(MaxBytes)
	if err := c.load(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the cache of recent blocks; other replicas cannot fetch its earlier content", "err", err)
		c.disabled = errors.Is(err, syscall.ENOTDIR)
	}
	reg.MustRegister(c.dropped, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "signpost_indexer_recent_bytes",
		Help: "Size of the recently fetched blocks that the indexer keeps on disk for other replicas.",
	}, func() float64 {
		c.mu.Lock()
		defer c.mu.Unlock()
		return float64(c.bytes)
	}))
	return c
}

// SetLimit changes the size limit, up to MaxBytes. Run deletes the excess in the background.
func (c *Cache) SetLimit(bytes int64) {
	bytes = min(bytes, MaxBytes)
	c.limit.Store(bytes)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes > bytes {
		wait.Wake(c.queued)
	}
}

// accepts reports whether another member may be interested in new records.
func (c *Cache) accepts() bool { return c != nil && !c.pool.Alone() }

// AddBlock adds an advertisement or a block of entries. It copies the block.
func (c *Cache) AddBlock(publisher peer.ID, id cid.Cid, block []byte) {
	c.add(publisher, kindBlock, id, block)
}

// AddHead adds a verified signed head.
func (c *Cache) AddHead(publisher peer.ID, head *schema.SignedHead) {
	if !c.accepts() {
		return
	}
	if encoded, err := head.Encode(); err == nil {
		c.add(publisher, kindHead, head.Head, encoded)
	}
}

// AddOutcome records that an advertisement has a final outcome, and whether that outcome is "applied".
func (c *Cache) AddOutcome(publisher peer.ID, ad cid.Cid, applied bool) {
	if applied {
		c.add(publisher, kindApplied, ad, nil)
	} else {
		c.add(publisher, kindDone, ad, nil)
	}
}

func (c *Cache) add(publisher peer.ID, k kind, id cid.Cid, data []byte) {
	if !c.accepts() {
		return
	}
	c.queueMu.Lock()
	defer c.queueMu.Unlock()
	q := &c.queue
	if q.active == nil {
		q.active = make(map[peer.ID]bool)
		wait.Wake(c.queued)
	}
	q.active[publisher] = true
	if c.disabled || id.ByteLen() > maxCIDBytes || len(data) > schema.MaxBlockBytes {
		return
	}
	from := len(q.data)
	if int64(from+len(data)) > min(maxQueueBytes, c.limit.Load()/2) {
		c.dropped.Add(float64(len(data)))
		return
	}
	q.data = appendRecord(q.data, k, id, data)
	q.spans = append(q.spans, span{publisher, k, from, len(q.data)})
	if int64(len(q.data)) >= min(flushBytes, c.limit.Load()/8) {
		wait.Wake(c.urgent)
	}
}

// Forget deletes a publisher's blocks in the background, including those that are not written yet.
func (c *Cache) Forget(publisher peer.ID) {
	if c == nil {
		return
	}
	c.queueMu.Lock()
	defer c.queueMu.Unlock()
	c.queue.forget = append(c.queue.forget, publisher)
	wait.Wake(c.queued)
	wait.Wake(c.urgent)
}

// Run stores and evicts blocks until ctx ends. It then writes the records that other members may still need, and returns nil.
func (c *Cache) Run(ctx context.Context) error {
	tidy := time.NewTicker(tidyEvery)
	defer tidy.Stop()
	var review <-chan time.Time // nil while no tail is undecided
	for {
		select {
		case <-ctx.Done():
			c.flush()
			for publisher, t := range c.tails {
				c.retire(publisher, t)
			}
			return nil
		case <-c.queued:
			wait.Or(ctx, flushDelay, c.urgent)
			c.flush()
			if review == nil {
				review = time.After(reviewEvery)
			}
		case <-review:
			review = nil
			if c.reviewUndecided(time.Now()) {
				review = time.After(reviewEvery)
			}
		case <-tidy.C:
			c.spare = queue{} // its buffers have the size of the largest burst
			c.flush()
			c.tidyMemory(time.Now())
			c.tidyFiles(time.Now())
		}
	}
}

// flush moves the queued records to their publishers' tails, writes those that are needed, and enforces the size limits.
func (c *Cache) flush() {
	c.queueMu.Lock()
	q := c.queue
	c.queue = queue{data: c.spare.data[:0], spans: c.spare.spans[:0]}
	c.queueMu.Unlock()
	c.spare = q

	byPublisher := make(map[peer.ID][]span)
	for _, s := range q.spans {
		byPublisher[s.publisher] = append(byPublisher[s.publisher], s)
	}
	for _, publisher := range q.forget {
		delete(byPublisher, publisher)
		c.deleteTail(publisher)
		for c.chains[publisher] != nil {
			c.deleteOldest(publisher)
		}
	}
	now := time.Now()
	for publisher, spans := range byPublisher {
		t := c.hold(publisher, q.data, spans, now)
		c.review(publisher, t, now)
	}
	c.trimMemory(now)
	c.evict(0)
	if len(q.active) > 0 {
		c.publish(slices.Collect(maps.Keys(q.active)))
	}
}

// publish tells the callers of Changes which publishers have had new records.
func (c *Cache) publish(publishers []peer.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changes.Note(publishers...)
	close(c.changed)
	c.changed = make(chan struct{})
}

// Changes returns the publishers for which records have been added since the given position, and a channel that is closed at the next
// change. It includes the records that the cache has dropped or evicted, because a replica that has missed an announce learns from these
// changes that it is behind. Positions are comparable only within one Cache value.
func (c *Cache) Changes(since changetrack.Position) (changes changetrack.Changes, changed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changes.Since(since), c.changed
}

func (c *Cache) path(publisher peer.ID, number uint64) string {
	return filepath.Join(c.dir, fmt.Sprintf("%s.%d%s", publisher, number, fileSuffix))
}

func (c *Cache) createDir() error {
	if err := os.Mkdir(c.dir, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
