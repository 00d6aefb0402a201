// Package ingest fetches the advertisement chains of publishers and applies their advertisements (ads) to the store.
//
// This package is supported, but not recommended for new use. See [github.com/signpost-index/signpost] for the
// recommended packages.
//
// # Pipeline
//
//	Notify ──► worker (one per publisher, exists only while there is work)
//	             └► session (one time slice)
//	                  scanner:  head  fetch the signed head, and verify it against the publisher's peer ID
//	                            walk  follow PreviousID back to a known ad; store the CIDs, their
//	                                  positions and the walk's cursor; apply removals immediately
//	                  lanes:    one ad each: verify, fetch entries, AdWriter.Put … Commit
//
// The comment at the top of slots.go describes how publishers share the indexer, and the one in addrs.go how their
// addresses are chosen. The one in repair.go describes how another replica stands in for a failing publisher.
// doc/engineers/indexer.md lists the guarantees, the order of work, the possible outcomes of an ad, and the limits.
//
// Package store holds the index, and package ingest/ipnisync fetches blocks. Config.Allow and Config.MayPublish
// decide which publishers are accepted.
package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/mirror"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/changelog"
	"github.com/signpost-index/signpost/internal/httpath"
	"github.com/signpost-index/signpost/internal/memo"
	"github.com/signpost-index/signpost/internal/recent"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
)

// Errors that callers can test for with errors.Is.
var (
	// ErrBusy means that nothing was queued, because too many publishers have work waiting or the publisher already
	// has an explicit sync in progress.
	ErrBusy = errors.New("too much ingest work is waiting")
	// ErrClosed means that the ingester has stopped.
	ErrClosed = errors.New("ingester is closed")
	// ErrUnknownPublisher means that no address was given and none is stored for the publisher.
	ErrUnknownPublisher = errors.New("no address known for publisher")
	// ErrNotRejected is returned by Requeue unless the ad was rejected, or was marked done without being applied.
	ErrNotRejected = errors.New("advertisement is not rejected")
	// ErrNotPending is returned by Skip if the ad cannot be skipped. Only pending ads can be skipped, and ads that
	// interrupt their chain because they are missing or cannot be decoded.
	ErrNotPending = errors.New("advertisement is not waiting")
	// ErrNotInChain means that the announced CID is neither the signed head nor one of its ancestors.
	ErrNotInChain = errors.New("announced advertisement is not in the publisher's chain")
)

// Limits on ingestion.
const (
	// maxScanAds limits the ads in one walk. A longer walk resumes after a backoff. The value equals
	// AdvertisementDepthLimit in the reference implementation.
	maxScanAds = 33_554_432
	// maxEntryChunks limits the chunks of one ad. It equals EntriesDepthLimit in the reference implementation.
	maxEntryChunks = 65_536
	// cursorEvery is the minimum number of multihashes between two checkpoints within an ad's entries. An interrupted
	// ad resumes from its last checkpoint. The value is a quarter of a typical chunk, so that tiny chunks do not each
	// need a checkpoint.
	cursorEvery = 4096
	// positionStride is the distance between the starting positions of successive walks. A walk numbers the ads in
	// descending order, starting at the head. It does not know how many ads it will find, so it needs a large range of
	// unused positions.
	positionStride = store.Position(1) << 32
	// minMemoryBytes is the memory needed to decode one block of the maximum size.
	minMemoryBytes = 32 << 20
	// maxWaiting limits the number of publishers with running or queued work.
	maxWaiting = 100_000
	// maxSessions and maxUnverifiedSessions limit the concurrent sessions of verified and unverified publishers. A
	// publisher is verified once it has served a valid head. sessionTimeSlice is how long a session may run while other
	// publishers are waiting.
	maxSessions           = 256
	maxUnverifiedSessions = 64
	sessionTimeSlice      = 5 * time.Second
	// maxAllLanes limits the number of lanes (goroutines that apply ads) across all publishers. The first lane of each
	// publisher is not counted.
	maxAllLanes = 2048
)

// DefaultMemoryBytes is the default of Config.MemoryBytes, 512 MiB.
const DefaultMemoryBytes = 512 << 20

// Publisher gives access to one publisher's chain. It is either an HTTP client (*ipnihttp.Publisher) or an in-memory
// chain (FromSource).
type Publisher interface {
	// ID returns the peer that must have signed the head.
	ID() peer.ID
	// Head returns the verified signed head, or ipnihttp.ErrNoHead if the chain is empty.
	Head(ctx context.Context) (*schema.SignedHead, error)
	// Fetch returns a block, or ipnihttp.ErrNotFound if the publisher does not have it. The block's size is bounded,
	// but it has not been checked against the CID. Its memory is charged to budget until it is released.
	Fetch(ctx context.Context, c cid.Cid, hint ipnihttp.Hint, budget *ipnihttp.Budget) (ipnihttp.Block, error)
	// Addr returns the address that responded last, or nil if there is none.
	Addr() multiaddr.Multiaddr
}

// Config configures an Ingester. Store and Dial are required.
type Config struct {
	Store *store.Store
	// Dial returns a Publisher for the given addresses. It does no I/O.
	Dial func(peer.AddrInfo) (Publisher, error)
	// Allow returns an error if this indexer must not ingest from a publisher. Notify and Sync return that error. If
	// Allow is nil, all publishers are allowed.
	Allow func(publisher peer.ID) error
	// MayPublish reports whether the peer id may publish for the provider. It is called for the publisher of a chain
	// and for the signer of each ad.
	//
	// If MayPublish is nil, only the provider itself may publish. This keeps another publisher from replaying a
	// provider's signed ad, possibly with a different context ID, which the signature does not cover.
	MayPublish func(id, provider peer.ID) bool
	// Failed is called for each announce whose sync failed, with the arguments that Notify received. A caller that
	// drops duplicate announces can then accept the same announce again. Failed must not block or call the Ingester. It
	// may be nil.
	Failed func(info peer.AddrInfo, head cid.Cid)
	// Mirror, if not nil, receives every applied ad and its entries as a CAR file. MirrorFrom, if not nil, is checked
	// for blocks before the publisher. They may be the same mirror, and the caller owns both.
	Mirror, MirrorFrom *mirror.Mirror
	// Recent, if not nil, receives the fetched blocks for other replicas. Signpost's own components use it.
	Recent *recent.Cache
	// List returns the CIDs of some ads that precede the given one in a publisher's chain, newest first. It is used
	// for prefetching if the publisher does not serve lists itself (ipnihttp.ListPath). It may be nil.
	List func(ctx context.Context, publisher peer.ID, before cid.Cid) ([]cid.Cid, error)
	// Walked is called for each ad, from newest to oldest, when the ingester goes through an entire chain to reprocess
	// it or to fetch its missing ads. Its last argument is the ad's successor in the chain, or cid.Undef for the newest
	// ad. Walked must not block. It may be nil.
	Walked func(publisher peer.ID, ad, after cid.Cid)
	// MemoryBytes limits the total memory of running syncs. 0 means DefaultMemoryBytes.
	MemoryBytes int64
	// Processors is the number of CPUs that the process may use, which bounds how many blocks are
	// processed concurrently. 0 means runtime.GOMAXPROCS, which respects container CPU limits.
	Processors int
	// RetryMin and RetryMax bound the backoff after a failed sync. The defaults are 500 ms and 5 min.
	RetryMin, RetryMax time.Duration
	// AdRetryMin and AdRetryMax bound the backoff for a single failed ad, or for a gap in a chain. They apply when the
	// publisher still serves other blocks. The defaults are 1 min and 1 h.
	AdRetryMin, AdRetryMax time.Duration
	// GiveUpAfter is how long missing entries are retried before their ad is rejected. An ad is rejected only while
	// the publisher serves other blocks. The default is 6 h.
	GiveUpAfter time.Duration
	// MayGiveUp reports whether an ad that has been failing since the given time may be rejected now. If it is nil, every ad may.
	MayGiveUp func(failingSince time.Time) bool
	// Allowance is the quota of each publisher.
	Allowance Allowance
	// Reached is called after each attempt to fetch a publisher's head. err is nil if the head was fetched and
	// verified. Reached must not block or call the Ingester. It may be nil.
	Reached    func(publisher peer.ID, err error)
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// Tracers provides the tracer for spans of sessions, head requests and ads. If it is nil, tracing is off.
	Tracers trace.TracerProvider
}

// Ingester syncs publishers. It is safe for concurrent use.
type Ingester struct {
	cfg     Config
	log     *slog.Logger
	metrics *ingestMetrics
	tracer  trace.Tracer

	slots *slots // session slots for publishers that have served a valid head
	// unverifiedSlots are the session slots for publishers that have never served a valid head. They are separate
	// because an attacker can announce any number of such publishers.
	unverifiedSlots *slots
	cpuSlots        *slots              // limits how many goroutines do CPU-bound work at a time
	lanes           *semaphore.Weighted // see maxAllLanes
	memory          *ipnihttp.Budget    // memory for the blocks being processed
	buffers         sync.Pool           // of *chunkBuffers
	stages          *stageBook
	// allowances tracks each publisher's usage of Config.Allowance.
	allowances  *allowances
	limits      *tryLimits
	mirrorGate  mirrorGate
	mirrorReads wait.Streak // streak of failures, so that an outage is not logged for every ad
	syncShortly func()      // Store.SyncShortly; replaced in tests

	cursorEvery, maxLanes, maxWalk, maxUnverified       int // copies of constants, so that tests can lower them
	tryUnverifiedFor, headLagTimeout, handoffLagTimeout time.Duration

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu         sync.Mutex // guards the fields below; never held across I/O
	workers    map[peer.ID]*worker
	unverified map[peer.ID]*worker // the subset of workers whose publishers are unverified
	status     *memo.Memo[peer.ID, *statusEntry]
}

// Open returns an Ingester that is ready for Notify. To stop it, call Close or cancel the context passed to Run.
func Open(cfg Config) (*Ingester, error) {
	if cfg.Store == nil || cfg.Dial == nil {
		return nil, errors.New("open ingester: Store and Dial are required")
	}
	cfg.MemoryBytes = cmp.Or(cfg.MemoryBytes, DefaultMemoryBytes)
	if cfg.MemoryBytes < minMemoryBytes {
		return nil, fmt.Errorf(
			"open ingester: ingest memory of %d bytes is below the %d bytes that one block may need", cfg.MemoryBytes, minMemoryBytes)
	}
	cfg.Processors = cmp.Or(cfg.Processors, runtime.GOMAXPROCS(0))
	cfg.RetryMin = cmp.Or(cfg.RetryMin, 500*time.Millisecond)
	cfg.RetryMax = cmp.Or(cfg.RetryMax, 5*time.Minute)
	cfg.AdRetryMin = cmp.Or(cfg.AdRetryMin, time.Minute)
	cfg.AdRetryMax = cmp.Or(cfg.AdRetryMax, time.Hour)
	cfg.GiveUpAfter = cmp.Or(cfg.GiveUpAfter, 6*time.Hour)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Tracers == nil {
		cfg.Tracers = noop.NewTracerProvider()
	}
	if cfg.Allow == nil {
		cfg.Allow = func(peer.ID) error { return nil }
	}
	if cfg.MayPublish == nil {
		cfg.MayPublish = func(id, provider peer.ID) bool { return id == provider }
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := newIngestMetrics(cfg.Registerer, cfg.Mirror.Status)
	return &Ingester{
		cfg:             cfg,
		log:             cfg.Logger,
		metrics:         m,
		tracer:          cfg.Tracers.Tracer("github.com/signpost-index/signpost/ingest"),
		slots:           newSlots(maxSessions, sessionTimeSlice),
		unverifiedSlots: newSlots(maxUnverifiedSessions, sessionTimeSlice),
		cpuSlots:        newSlots(max(cfg.Processors, 2)+spareCPUSlots, cpuTimeSlice),
		lanes:           semaphore.NewWeighted(maxAllLanes),
		memory:          ipnihttp.NewBudget(cfg.MemoryBytes / 4),
		stages:          newStageBook(m.stageSeconds),
		syncShortly:     cfg.Store.SyncShortly,
		buffers: sync.Pool{New: func() any {
			return &chunkBuffers{decoder: schema.NewChunkDecoder(schema.DefaultLimits)}
		}},
		allowances: newAllowances(cfg.Allowance),
		limits:     newTryLimits(triesASecond, rate.Every(time.Minute/hostTriesAMinute)),

		ctx:     ctx,
		cancel:  cancel,
		workers: make(map[peer.ID]*worker), unverified: make(map[peer.ID]*worker),
		status: newStatusBook(changelog.Of(cfg.Store)),

		cursorEvery: cursorEvery, maxLanes: maxLanes, maxWalk: maxScanAds, maxUnverified: maxUnverified,
		tryUnverifiedFor: tryUnverifiedFor, headLagTimeout: headLagTimeout, handoffLagTimeout: handoffLagTimeout,
	}, nil
}

// Run resumes syncing every known publisher, at startup and each time the store recovers from a failure. It returns
// nil after ctx is canceled and all work has stopped.
func (i *Ingester) Run(ctx context.Context) error {
	for {
		recovered := i.cfg.Store.Recovered()
		i.resume()
		select {
		case <-recovered:
			i.log.Info("store has recovered; resyncing all publishers")
		case <-ctx.Done():
			return i.Close()
		}
	}
}

func (i *Ingester) resume() {
	announced, err := i.cfg.Store.Announced()
	if err != nil {
		i.log.Error("cannot resume stored announces", "err", err)
	}
	for _, a := range announced {
		at := wait.Past(a.Time, time.Now())
		if err := i.notify(peer.AddrInfo{ID: a.Publisher, Addrs: httpath.Parse(a.Addrs)}, a.Head, at); err != nil {
			i.log.Debug("cannot resume a stored announce", "publisher", a.Publisher, "err", err)
			i.forgetAnnounce(a.Publisher, a.Head)
		}
	}
	for _, publisher := range i.cfg.Store.Publishers() {
		err := i.enqueue(publisher, syncRequest{})
		if err != nil && !errors.Is(err, ErrUnknownPublisher) && !errors.Is(err, ErrBusy) {
			i.log.Debug("cannot resume publisher", "publisher", publisher, "err", err)
		}
	}
}

// Close stops all syncs and waits for them to end. It is idempotent.
func (i *Ingester) Close() error {
	i.mu.Lock()
	i.cancel() // under the lock, so that no worker starts afterwards
	i.mu.Unlock()
	i.wg.Wait()
	return nil
}

// Notify tells the ingester that a publisher, reachable at info.Addrs, may have a new head. It returns immediately,
// and coalesces calls for the same publisher into one sync. It returns ErrBusy, ErrClosed or the error from
// Config.Allow if it queues nothing.
func (i *Ingester) Notify(info peer.AddrInfo, head cid.Cid) error {
	return i.notify(info, head, time.Now())
}

func (i *Ingester) notify(info peer.AddrInfo, head cid.Cid, at time.Time) error {
	t := syncRequest{addrs: info.Addrs[:min(len(info.Addrs), maxAnnouncedAddrs)], asked: at}
	if head.Defined() {
		t.notices = []notice{{info.Addrs, head, at}}
	}
	return i.enqueue(info.ID, t)
}

// Announce is like Notify, but also makes the announce durable: if it returns nil, the announce survives a crash. The
// context limits the wait for the disk. Besides the errors of Notify, Announce can return an error from the context or
// the store. It reports store.ErrFull as ErrBusy.
func (i *Ingester) Announce(ctx context.Context, info peer.AddrInfo, head cid.Cid) error {
	if err := i.cfg.Allow(info.ID); err != nil {
		return err
	}
	a := store.Announced{Publisher: info.ID, Head: head, Time: time.Now()}
	for _, m := range info.Addrs {
		if text := m.String(); len(text) <= store.MaxAnnouncedAddrBytes && len(a.Addrs) < maxAnnouncedAddrs {
			a.Addrs = append(a.Addrs, text)
		}
	}
	seq, err := i.cfg.Store.SetAnnounced(a)
	if errors.Is(err, store.ErrFull) && i.dropUnverified() {
		seq, err = i.cfg.Store.SetAnnounced(a)
	}
	if err != nil {
		return busyIfFull(err)
	}
	if err := i.Notify(info, head); err != nil {
		i.forgetAnnounce(info.ID, head)
		return err
	}
	i.cfg.Store.SyncSoon()
	return i.cfg.Store.WaitDurable(ctx, seq)
}

// flush writes earlier commits to the operating system, so that they survive a crash of the process. The error is
// ignored, because a failed store returns it again from the next write.
func (i *Ingester) flush() { _ = i.cfg.Store.Flush() }

// toMirror returns block if it must be kept for the mirror, and nil otherwise.
func (i *Ingester) toMirror(block []byte) []byte {
	if i.cfg.Mirror == nil {
		return nil
	}
	return block
}

// SyncOptions are the options of an explicit sync, as accepted by POST /ingest/sync/{publisher}.
type SyncOptions struct {
	Addrs []multiaddr.Multiaddr
	// Depth limits the walk to this many ads from the head. Older ads are marked done. Zero or a negative value means
	// no limit.
	Depth int
	// DepthFrom, if it is defined, is the ad from which Depth is counted, instead of the head. The ads between the head
	// and DepthFrom are applied too. The depth limit is lost if the indexer restarts before the walk reaches DepthFrom.
	// If Resync is set as well, the whole chain is reprocessed.
	DepthFrom cid.Cid
	// StopAt, if it is defined, limits the sync to the ads that are newer than this one. StopAt and all older ads are
	// marked done. It has no effect if it is not in the chain, or if the indexer restarts before the sync reaches it.
	StopAt cid.Cid
	// Resync reprocesses ads that were already applied: the newest Depth ads, or all of them. The request survives a
	// restart.
	Resync bool
}

// Sync starts an explicit sync of publisher in the background. It returns ErrBusy if one is already in progress.
func (i *Ingester) Sync(publisher peer.ID, o SyncOptions) error {
	if len(o.Addrs) == 0 && len(i.cfg.Store.PublisherAddrs(publisher)) == 0 {
		return ErrUnknownPublisher
	}
	t := syncRequest{addrs: o.Addrs, depth: max(o.Depth, 0), explicit: true}
	if o.DepthFrom.Defined() {
		t.limit = depthLimit{from: o.DepthFrom, depth: t.depth}
		t.depth = 0
	}
	t.limit.stop = o.StopAt
	if !o.Resync {
		return i.enqueue(publisher, t)
	}
	if i.hasExplicitSync(publisher) {
		return ErrBusy
	}
	if err := i.cfg.Allow(publisher); err != nil {
		return err
	}
	depth := t.depth
	if o.StopAt.Defined() {
		depth = cmp.Or(depth, maxRevisitAds) // without a depth, the store would assume that the entire chain is reprocessed
	}
	if err := i.cfg.Store.AddRevisit(publisher, store.Revisit{All: true, Depth: depth}); err != nil {
		return busyIfFull(err)
	}
	return i.enqueue(publisher, t)
}

// hasExplicitSync reports whether an explicit sync of a publisher is queued or running.
func (i *Ingester) hasExplicitSync(publisher peer.ID) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	w := i.workers[publisher]
	return w != nil && w.explicit
}

// Syncing returns the publishers that have an explicit sync running or queued, or ads to reprocess.
func (i *Ingester) Syncing() []peer.ID {
	ids, err := i.cfg.Store.Revisits()
	if err != nil {
		i.log.Error("cannot read the pending reprocessing requests", "err", err)
	}
	i.mu.Lock()
	for id, w := range i.workers {
		if w.explicit {
			ids = append(ids, id)
		}
	}
	i.mu.Unlock()
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Forget stops the publisher's sync and drops its queued announces, for example because the publisher was unassigned.
// After it returns, the sync makes no more writes. Stored data is kept.
func (i *Ingester) Forget(publisher peer.ID) {
	i.mu.Lock()
	w := i.workers[publisher]
	i.mu.Unlock()
	if w != nil {
		w.stop()
		<-w.ended
	}
}

func (i *Ingester) enqueue(publisher peer.ID, t syncRequest) error {
	if err := i.cfg.Allow(publisher); err != nil {
		return err
	}
	unverified := i.isUnverified(publisher)
	if unverified && !i.roomFor(publisher) {
		return ErrBusy
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	w, err := i.workerOf(publisher, unverified)
	if err != nil {
		return err
	}
	if t.explicit {
		if w.explicit {
			return ErrBusy
		}
		w.explicit = true
	}
	i.reportFailed(publisher, w.put(t))
	return nil
}

// workerOf returns the publisher's worker, which it starts if necessary. The caller must hold mu.
func (i *Ingester) workerOf(publisher peer.ID, unverified bool) (*worker, error) {
	if i.ctx.Err() != nil {
		return nil, ErrClosed
	}
	w := i.workers[publisher]
	if w == nil {
		if len(i.workers) >= maxWaiting {
			return nil, ErrBusy
		}
		w = newWorker(i, publisher)
		i.workers[publisher] = w
		if unverified {
			i.unverified[publisher] = w
		}
		i.wg.Go(func() {
			defer close(w.ended)
			w.run()
		})
	}
	return w, nil
}

// reportFailed calls Config.Failed for each of the given announces, which were dropped or could not be synced.
func (i *Ingester) reportFailed(publisher peer.ID, notices []notice) {
	if i.cfg.Failed == nil {
		return
	}
	for _, n := range notices {
		i.cfg.Failed(peer.AddrInfo{ID: publisher, Addrs: n.addrs}, n.head)
	}
}
