package replication

import (
	"context"
	"encoding/binary"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/store"
)

const (
	// gatherFor is how long the copier waits for further orders. A new indexer gets them from several plans, and each copy needs a scan.
	gatherFor = time.Second
	// streamingFor is how long after its last update the stream is expected to bring the missing items of a publisher's newest segment.
	streamingFor = 2 * time.Second
	// settlingFor is how long the assigner needs to see the result of a copy. Its orders are outdated until then.
	settlingFor = time.Second
	// The pause after a failed copy grows up to maxCopyPause.
	maxCopyPause = time.Minute
)

// copier carries out the orders to copy segments, from one source at a time.
type copier struct {
	m        *Member
	progress atomic.Pointer[admin.Copy] // nil unless a copy is running
	running  atomic.Pointer[batch]      // likewise
	sources  map[peer.ID]*sourceState
}

func (c *copier) isCopying(publisher peer.ID) bool {
	b := c.running.Load()
	if b == nil {
		return false
	}
	_, found := slices.BinarySearch(b.publishers, publisher)
	return found
}

// sourceState is the backoff of a source whose last copy has failed.
type sourceState struct {
	failures  int
	notBefore time.Time
}

// batch is the segments of one copy.
type batch struct {
	source     peer.ID
	url        string // empty if the source is not to be tried now
	segments   []store.CopySegment
	publishers []peer.ID // sorted
	items      int
	bytes      uint64
}

// Copies returns the progress of the copy that the indexer is receiving, if there is one.
func (m *Member) Copies() []admin.Copy {
	if p := m.copier.progress.Load(); p != nil {
		return []admin.Copy{*p}
	}
	return nil
}

func (c *copier) run(ctx context.Context) {
	c.sources = make(map[peer.ID]*sourceState)
	for wait.Or(ctx, streamingFor, c.m.copySoon) {
		c.abandon()
		if c.nextBatch() == nil || !wait.For(ctx, gatherFor) {
			continue
		}
		if b := c.nextBatch(); b != nil {
			c.noteResult(ctx, b, c.copy(ctx, b))
			wait.For(ctx, settlingFor)
		}
	}
}

func (c *copier) abandon() {
	for publisher, order := range c.m.currentOrders() {
		for _, id := range order.Abandon {
			if err := c.m.cfg.Store.Copies.Abandon(store.CopySegment{Publisher: publisher, ID: id}); err != nil {
				c.m.cfg.Log.Debug("cannot abandon a copy; will retry", "publisher", publisher, "err", err)
			}
		}
	}
}

// nextBatch returns the ordered segments of the source that has the most, or nil.
func (c *copier) nextBatch() (largest *batch) {
	orders, batches := c.m.currentOrders(), make(map[peer.ID]*batch)
	for _, publisher := range slices.Sorted(maps.Keys(orders)) {
		for _, order := range orders[publisher].Copies {
			others := orders[publisher].Others
			if order.Source >= uint(len(others)) {
				continue
			}
			source := others[order.Source]
			b := batches[source]
			if b == nil {
				b = c.newBatch(source)
				batches[source] = b
			}
			isFull := b.items > 0 && b.items+int(order.Items) > c.m.cfg.CopyItems
			if b.url == "" || isFull || c.m.leavesToStream(publisher, order) {
				continue
			}
			b.segments, b.items = append(b.segments, store.CopySegment{Publisher: publisher, ID: order.Segment}), b.items+int(order.Items)
			b.bytes += order.Bytes
			if len(b.publishers) == 0 || b.publishers[len(b.publishers)-1] != publisher {
				b.publishers = append(b.publishers, publisher)
			}
			if largest == nil || len(b.segments) > len(largest.segments) {
				largest = b
			}
		}
	}
	return largest
}

// newBatch returns an empty batch.
func (c *copier) newBatch(source peer.ID) *batch {
	if state := c.sources[source]; state != nil && time.Now().Before(state.notBefore) {
		return &batch{source: source}
	}
	return &batch{source: source, url: c.m.connectedRoute(source)}
}

// connectedRoute returns the base URL through which this member is following another, or "" if it is not connected.
func (m *Member) connectedRoute(member peer.ID) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.links[member]; l != nil && l.isConnected {
		return l.route
	}
	return ""
}

// leavesToStream reports whether an owner should not copy a segment yet. It first needs the log, and may then get the items without a scan.
func (m *Member) leavesToStream(publisher peer.ID, order roleops.Copy) bool {
	if m.role(publisher) != store.RoleOwner {
		return false
	}
	segments := m.logs.Segments(publisher)
	isNewest := len(segments) == 0 || segments[len(segments)-1].ID.Compare(order.Segment) <= 0
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.chains[publisher]
	return c == nil || !c.hasCaughtUp && !c.awaitsAdoption || isNewest && time.Since(c.updated) < streamingFor
}

func (c *copier) copy(ctx context.Context, b *batch) error {
	m := c.m
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var isReceiving atomic.Bool
	go func() {
		// On a slow network, the copy itself can delay the source's heartbeats. A lost link therefore ends only a copy that gets nothing.
		for wait.For(ctx, silenceLimit) {
			if !isReceiving.Swap(false) && m.connectedRoute(b.source) != b.url {
				cancel()
			}
		}
	}()

	progress := admin.Copy{From: b.source, To: m.cfg.Self, Publishers: len(b.publishers), Bytes: b.bytes, Since: time.Now().UTC()}
	c.progress.Store(new(progress))
	defer c.progress.Store(nil)
	c.running.Store(b)
	defer c.running.Store(nil)
	if err := m.hold(b.publishers); err != nil {
		return err
	}
	if err := m.inheritLiveness(ctx, b.url, b.publishers); err != nil {
		return err
	}
	defer m.renewWants(b.publishers...) // a holder's cursor may have moved back, and an owner can get further items from the stream
	source := remoteSource{m: m, url: b.url, arrived: func() { isReceiving.Store(true) }}
	source.received = func(postings int, next store.Hash) {
		advance(&progress, postings, next)
		c.progress.Store(new(progress))
	}
	return m.cfg.Store.Copies.Copy(ctx, source, b.segments)
}

// inheritLiveness takes over how long some publishers have been unresponsive for the source of a copy, so that hidden content stays hidden.
// It also takes the addresses that this member does not know, because a publisher that no member can poll never expires.
func (m *Member) inheritLiveness(ctx context.Context, url string, publishers []peer.ID) error {
	for batch := range slices.Chunk(publishers, perMessage) {
		var response reports
		callCtx, cancel := context.WithTimeout(ctx, callTimeout)
		err := m.call(callCtx, url+reportsPath, batch, &response)
		cancel()
		if err != nil {
			return err
		}
		for _, publisher := range batch {
			if len(m.cfg.Store.PublisherAddrs(publisher)) == 0 {
				m.takeAddrs(publisher, response.Addrs[publisher])
			}
			m.cfg.Liveness.Inherit(publisher, response.Silences[publisher])
		}
	}
	return nil
}

// advance adds a page of postings to the progress of a copy. Hashes are uniformly distributed, so the next one shows how much is done.
func advance(progress *admin.Copy, postings int, next store.Hash) {
	progress.Multihashes += uint64(postings)
	progress.Done = 1
	if next != (store.Hash{}) {
		progress.Done = float64(binary.BigEndian.Uint64(next[:])) / math.MaxUint64
	}
	if seconds := time.Since(progress.Since).Seconds(); seconds > 0 && progress.Done > 0 {
		progress.MultihashesPerSecond = float64(progress.Multihashes) / seconds
		progress.SecondsLeft = seconds * (1 - progress.Done) / progress.Done
	}
}

// hold makes the indexer a holder of those publishers for which it has no role.
func (m *Member) hold(publishers []peer.ID) error {
	m.roleChanges.Lock()
	defer m.roleChanges.Unlock()
	added := slices.DeleteFunc(slices.Clone(publishers), func(publisher peer.ID) bool { return m.role(publisher) != 0 })
	if len(added) == 0 {
		return nil
	}
	if err := m.cfg.Store.Hold(added); err != nil {
		return err
	}
	for _, publisher := range added {
		m.learnFromOwners(publisher)
	}
	return nil
}

func (c *copier) noteResult(ctx context.Context, b *batch, err error) {
	if err == nil {
		delete(c.sources, b.source)
		copied := admin.Transfer{Kind: admin.TransferCopy, From: b.source, Segments: len(b.segments), Bytes: b.bytes}
		for _, publisher := range b.publishers {
			copied.AddPublisher(publisher)
		}
		c.m.noteFinished(copied)
		c.m.cfg.Log.Info("copied segments from another indexer", "from", b.source,
			"publishers", len(b.publishers), "segments", len(b.segments))
		return
	}
	state := c.sources[b.source]
	if state == nil {
		state = new(sourceState)
		c.sources[b.source] = state
	}
	state.failures++
	pause := wait.Backoff(state.failures, time.Second, maxCopyPause)
	state.notBefore = time.Now().Add(pause)
	level := slog.LevelDebug
	if state.failures == 2 && ctx.Err() == nil { // the first failure is often that of an outdated order
		level = slog.LevelWarn
	}
	c.m.cfg.Log.Log(ctx, level, "cannot copy segments from another indexer; will retry", "from", b.source, "in", pause, "err", err)
}
