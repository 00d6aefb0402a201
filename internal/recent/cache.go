package recent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/wait"
)

// MaxBytes is the largest size of a Cache on disk.
const MaxBytes = 1 << 30

const (
	// Records wait in memory for flushDelay, or until there are flushBytes of them. Beyond maxQueueBytes they are dropped, so
	// that a slow disk never delays ingest. A small size limit lowers both thresholds.
	flushDelay    = 200 * time.Millisecond
	flushBytes    = 1 << 20
	maxQueueBytes = 16 << 20
	// tidyEvery is the interval at which an idle cache deletes old files and frees memory.
	tidyEvery = time.Minute
)

// Cache holds recent blocks on disk. It is safe for concurrent use. The methods that add records do nothing if it is nil.
type Cache struct {
	dir     string
	log     *slog.Logger
	limit   atomic.Int64
	dropped prometheus.Counter
	queued  chan struct{} // signals that the queue is no longer empty
	urgent  chan struct{} // signals that the queue should be written now

	queueMu sync.Mutex
	queue   queue

	// Only Run modifies the fields below, so it reads them without the lock.
	mu       sync.Mutex
	chains   map[peer.ID]*chain
	bytes    int64
	version  uint64        // increases with each flush
	changed  chan struct{} // closed and replaced when version increases
	nextFile uint64

	writeFailures wait.Streak
}

// queue holds the records that are not written yet.
type queue struct {
	data   []byte
	spans  []span
	forget []peer.ID
}

// span locates one record in queue.data.
type span struct {
	publisher peer.ID
	kind      kind
	from, to  int
}

// Open opens the cache in dir, which it creates at the first write. Nothing is written until Run is called. Open does not
// fail: a cache that cannot be read is empty.
func Open(dir string, log *slog.Logger, reg prometheus.Registerer) *Cache {
	c := &Cache{
		dir:     dir,
		log:     log,
		queued:  make(chan struct{}, 1),
		urgent:  make(chan struct{}, 1),
		chains:  make(map[peer.ID]*chain),
		version: 1,
		changed: make(chan struct{}),
		dropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "signpost_indexer_recent_dropped_bytes_total",
			Help: "Bytes of fetched blocks that were not kept for other replicas, because the disk was too slow or failed.",
		}),
	}
	c.limit.Store(MaxBytes)
	if err := c.load(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the cache of recent blocks; other replicas cannot fetch its earlier content", "err", err)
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

// AddBlock adds an advertisement or a block of entries. It copies the block.
func (c *Cache) AddBlock(publisher peer.ID, id cid.Cid, block []byte) {
	c.add(publisher, kindBlock, id, block)
}

// AddHead adds a verified signed head.
func (c *Cache) AddHead(publisher peer.ID, head *schema.SignedHead) {
	if c == nil {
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
	if c == nil || id.ByteLen() > maxCIDBytes || len(data) > schema.MaxBlockBytes {
		return
	}
	c.queueMu.Lock()
	defer c.queueMu.Unlock()
	q := &c.queue
	from := len(q.data)
	if int64(from+len(data)) > min(maxQueueBytes, c.limit.Load()/2) {
		c.dropped.Add(float64(len(data)))
		return
	}
	q.data = appendRecord(q.data, k, id, data)
	q.spans = append(q.spans, span{publisher, k, from, len(q.data)})
	if from == 0 {
		wait.Wake(c.queued)
	}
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

// Run writes and evicts blocks until ctx ends. It then writes the remaining records, and returns nil.
func (c *Cache) Run(ctx context.Context) error {
	tidy := time.NewTicker(tidyEvery)
	defer tidy.Stop()
	var w writer
	for {
		select {
		case <-ctx.Done():
			c.flush(&w)
			return nil
		case <-c.queued:
			wait.Or(ctx, flushDelay, c.urgent)
			c.flush(&w)
		case <-tidy.C:
			w = writer{} // its buffers have the size of the largest burst
			c.flush(&w)
			c.tidy(time.Now())
		}
	}
}

// writer holds the buffers that Run reuses.
type writer struct {
	spare   queue
	grouped []byte
}

// flush writes the queued records, with one write for each publisher. It makes room first, so that the cache stays within its limit.
func (c *Cache) flush(w *writer) {
	c.queueMu.Lock()
	q := c.queue
	c.queue = queue{data: w.spare.data[:0], spans: w.spare.spans[:0]}
	c.queueMu.Unlock()
	w.spare = q

	byPublisher := make(map[peer.ID][]span)
	for _, s := range q.spans {
		byPublisher[s.publisher] = append(byPublisher[s.publisher], s)
	}
	for _, publisher := range q.forget {
		delete(byPublisher, publisher)
		for c.chains[publisher] != nil {
			c.deleteOldest(publisher)
		}
	}
	for publisher, spans := range byPublisher {
		data := q.data
		if len(spans) < len(q.spans) {
			w.grouped = w.grouped[:0]
			for _, s := range spans {
				w.grouped = append(w.grouped, q.data[s.from:s.to]...)
			}
			data = w.grouped
		}
		var head []byte
		for _, s := range spans {
			if s.kind == kindHead {
				head = q.data[s.from:s.to]
			}
		}
		if c.bytes+int64(len(data)) > c.limit.Load() {
			c.evict(int64(len(q.data))) // room for the whole queue, because each eviction sorts the publishers
		}
		err := c.write(publisher, data, head)
		level := c.writeFailures.Level(err, slog.LevelWarn)
		if err != nil {
			c.dropped.Add(float64(len(data)))
			c.log.Log(context.Background(), level, "cannot keep recent blocks for other replicas", "err", err)
		}
	}
	c.evict(0)
	if len(byPublisher) > 0 {
		c.publish(byPublisher)
	}
}

// publish tells the callers of Changes which publishers have new records.
func (c *Cache) publish(written map[peer.ID][]span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version++
	for publisher := range written {
		if ch := c.chains[publisher]; ch != nil {
			ch.version = c.version
		}
	}
	close(c.changed)
	c.changed = make(chan struct{})
}

// Changes returns the publishers that have got records since the cache had the given version, or all publishers for version
// 0. It also returns the current version, and a channel that is closed at the next change. Versions are comparable only
// within one Cache value.
func (c *Cache) Changes(since uint64) (publishers []peer.ID, version uint64, changed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if since != c.version {
		for publisher, ch := range c.chains {
			if ch.version > since {
				publishers = append(publishers, publisher)
			}
		}
	}
	return publishers, c.version, c.changed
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
