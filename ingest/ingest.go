// Package ingest fetches the advertisement chains of publishers and applies their advertisements (ads) to the store.
//
// This is an implementation detail of Signpost. To embed an index, use [github.com/signpost-index/signpost/indexer].
//
// # Pipeline
//
//	Notify ──► worker (one per publisher, exists only while there is work)
//	             └► session (one time slice)
//	                  scanner:  head  fetch the signed head, and verify it against the publisher's peer ID
//	                            walk  follow PreviousID back to a known ad; verify the ads, and add them
//	                                  to the publisher's log, which applies all but their multihashes
//	                  lanes:    one addition each: fetch its entries, and store them as an item
//
// The log (doc/engineers/replication.md) decides what to do: walks fetch what it lists as unread, and lanes what it lists as unstored.
// A thaw, a requeue, a closed gap and a resync therefore need no code of their own here.
//
// The comment at the top of slots.go describes how publishers share the indexer, and the one in addrs.go how their
// addresses are chosen. The one in duty.go describes what the members of a pool do that do not read a chain.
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
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/httpath"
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
	// maxAllExpressLanes limits the express lanes across all publishers; see express.go.
	maxAllExpressLanes = 1024
)

// Ingester syncs publishers. It is safe for concurrent use.
type Ingester struct {
	cfg     Config
	log     *slog.Logger
	metrics *ingestMetrics
	tracer  trace.Tracer

	reader    *store.Reader
	diskQuota store.Quota

	slots *slots // session slots for publishers that have served a valid head
	// unverifiedSlots are the session slots for publishers that have never served a valid head. They are separate
	// because an attacker can announce any number of such publishers.
	unverifiedSlots *slots
	capacity
	express      capacity            // for express lanes
	walking      capacity            // for walks, so that removals do not wait for lanes that a compaction delays
	lanes        *semaphore.Weighted // see maxAllLanes
	runningLanes atomic.Int64        // of all sessions, without express lanes
	expressLanes *semaphore.Weighted // see maxAllExpressLanes
	buffers      sync.Pool           // of *chunkBuffers
	stages       *stageBook
	// allowances tracks each publisher's usage of Config.Allowance.
	allowances  *allowances
	limits      *tryLimits
	mirrorGate  mirrorGate
	mirrorReads wait.Streak // streak of failures, so that an outage is not logged for every ad
	syncShortly func()      // Store.SyncShortly; replaced in tests

	// These are copies of constants, so that tests can lower them.
	cursorEvery, maxLanes, maxWalk, maxUnverified, maxGaps int
	tryUnverifiedFor, headLagTimeout, handoffLagTimeout    time.Duration

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu         sync.Mutex // guards the fields below; never held across I/O
	workers    map[peer.ID]*worker
	unverified map[peer.ID]*worker // the subset of workers whose publishers are unverified
	polls      wait.Spreader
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
	if cfg.MaySign == nil {
		cfg.MaySign = cfg.MayPublish
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := newIngestMetrics(cfg.Registerer, cfg.Mirror.Status)
	return &Ingester{
		cfg:             cfg,
		log:             cfg.Logger,
		metrics:         m,
		reader:          cfg.Store.Reader,
		diskQuota:       cfg.Store.Inventory.Quota(),
		tracer:          cfg.Tracers.Tracer("github.com/signpost-index/signpost/ingest"),
		slots:           newSlots(maxSessions, sessionTimeSlice),
		unverifiedSlots: newSlots(maxUnverifiedSessions, sessionTimeSlice),
		capacity:        newCapacity(cfg.Processors, cfg.MemoryBytes/4),
		express:         newCapacity(cfg.Processors, cfg.MemoryBytes/16),
		walking:         newCapacity(cfg.Processors, 0),
		lanes:           semaphore.NewWeighted(maxAllLanes),
		expressLanes:    semaphore.NewWeighted(maxAllExpressLanes),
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
		status: newStatusBook(cfg.Store.ChangeLog),

		cursorEvery: cursorEvery, maxLanes: maxLanes, maxWalk: maxScanAds, maxUnverified: maxUnverified, maxGaps: maxGaps,
		tryUnverifiedFor: tryUnverifiedFor, headLagTimeout: headLagTimeout, handoffLagTimeout: handoffLagTimeout,
	}, nil
}

// Run resumes syncing every known publisher, at startup and each time the store recovers from a failure. It returns
// nil after ctx is canceled and all work has stopped.
func (i *Ingester) Run(ctx context.Context) error {
	crowdChecks := time.Tick(crowdCheckInterval)
	recovered := i.cfg.Store.Recovered()
	i.resume()
	for {
		select {
		case <-recovered:
			i.log.Info("store has recovered; resyncing all publishers")
			recovered = i.cfg.Store.Recovered()
			i.resume()
		case <-crowdChecks:
			i.forgetCrowd(time.Now())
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
