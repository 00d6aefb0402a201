// Package ingest takes a publisher's chain from an announced head to applied
// advertisements.
//
// # The way of one advertisement
//
//	Notify ──► worker (one a publisher, exists only while there is work)
//	             └► session (a time slice)
//	                  scanner:  head  signed, verified against the publisher's peer ID
//	                            walk  back along PreviousID to a known ad; CIDs,
//	                                  positions and the place of the walk go to disk;
//	                                  removals are applied at once
//	                  lanes:    one ad each: verify, fetch entries, AdWriter.Put … Commit
//
// doc/engineers/indexer.md tells what is guaranteed, the order, the verdicts and the limits.
//
// Package store keeps the postings, and package ingest/ipnisync fetches blocks.
// Config.Allow and Config.MayPublish decide which publishers are accepted.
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
	"github.com/signpost-index/signpost/internal/httpath"
	"github.com/signpost-index/signpost/internal/memo"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
)

// Sentinels a caller may test for.
var (
	// ErrBusy: the bound on publishers with work waiting is reached, or the
	// publisher already has a sync in progress. Nothing was queued.
	ErrBusy = errors.New("too much work waiting")
	// ErrClosed: the ingester has stopped.
	ErrClosed = errors.New("ingester is closed")
	// ErrUnknownPublisher: no address is known and none was given.
	ErrUnknownPublisher = errors.New("no address known for publisher")
	// ErrNotRejected: only an ad that was given up can be requeued.
	ErrNotRejected = errors.New("advertisement is not rejected")
	// ErrNotPending: only what waits can be skipped.
	ErrNotPending = errors.New("advertisement is not waiting")
	// ErrNotInChain: the announced CID is neither the signed head nor an
	// ancestor of it.
	ErrNotInChain = errors.New("announced advertisement is not in the publisher's chain")
)

// Limits of one sync.
const (
	// maxScanAds bounds one walk: with more, the publisher backs off before it
	// goes on. The reference's AdvertisementDepthLimit is the same.
	maxScanAds = 33_554_432
	// maxEntryChunks bounds the chunks of one ad; the reference's EntriesDepthLimit.
	maxEntryChunks = 65_536
	// cursorEvery is the number of multihashes after which an ad in work leaves
	// a cursor with its next chunk: a quarter of a usual chunk, so that chunks
	// with a handful do not cost a row each.
	cursorEvery = 4096
	// positionStride is the room between two scans' positions, so that the ads
	// of a gap of unknown length fit below the head found first.
	positionStride = store.Position(1) << 32
	// minMemoryBytes is what one block at its largest takes while it is decoded.
	minMemoryBytes = 32 << 20
	// maxWaiting bounds the publishers that have work running or queued.
	maxWaiting = 100_000
	// maxSeats is how many publishers have a session at once, and slice how long
	// one lasts while others wait.
	maxSessions           = 256
	maxUnverifiedSessions = 64
	slice                 = 5 * time.Second
	// maxAllLanes bounds the lanes of all publishers besides the first of each.
	maxAllLanes = 2048
)

// DefaultMemoryBytes is the ingest memory when none is configured, 512 MiB.
const DefaultMemoryBytes = 512 << 20

// Publisher is one publisher as the ingester sees it: an HTTP client
// (*ipnihttp.Publisher) or an in-memory chain (FromSource).
type Publisher interface {
	// ID is the peer whose signature the head must carry.
	ID() peer.ID
	// Head returns the verified signed head; ipnihttp.ErrNoHead if the chain is empty.
	Head(ctx context.Context) (*schema.SignedHead, error)
	// Fetch returns a block, bounded in size but not yet checked against the
	// CID, for which memory is taken from the budget until it is released;
	// ipnihttp.ErrNotFound if the publisher does not have it.
	Fetch(ctx context.Context, c cid.Cid, hint ipnihttp.Hint, budget *ipnihttp.Budget) (ipnihttp.Block, error)
	// Addr is the address that answered last, nil if there is none.
	Addr() multiaddr.Multiaddr
}

// Config of an Ingester. Store and Dial are required.
type Config struct {
	Store *store.Store
	// Dial returns the publisher at its addresses. It does no I/O.
	Dial func(peer.AddrInfo) (Publisher, error)
	// Allow says whether this node ingests from a publisher; nil allows all.
	// Its error is returned by Notify and Sync.
	Allow func(publisher peer.ID) error
	// MayPublish says whether id, the publisher of a chain or the signer of an
	// ad, may publish for provider. Nil: only the provider itself may, so that
	// genuine ads replayed or altered in another publisher's chain change nothing
	// (a context ID is not covered by the ad's signature).
	MayPublish func(id, provider peer.ID) bool
	// Failed is called with each announce whose sync failed, as Notify got it, so that
	// the caller can take a repetition for a new announce. It must not block nor call
	// the Ingester. May be nil.
	Failed func(info peer.AddrInfo, head cid.Cid)
	// Mirror, if not nil, gets every applied ad with its entries as a CAR file;
	// MirrorFrom, if not nil, is read before the publisher is asked for blocks.
	// They may be the same, and belong to the caller.
	Mirror, MirrorFrom *mirror.Mirror
	// List returns some advertisements of a publisher's chain before a given one, the
	// newest first, for publishers that serve no lists themselves (ipnihttp.ListPath).
	// Nil: there are none.
	List func(ctx context.Context, publisher peer.ID, before cid.Cid) ([]cid.Cid, error)
	// Walked is called with the ads that are looked at again, if all are, from the newest
	// to the first, and with the ad looked at before, which names this one; that is
	// undefined for the newest. It must not block. May be nil.
	Walked func(publisher peer.ID, ad, after cid.Cid)
	// MemoryBytes bounds what running syncs hold together; 0 means DefaultMemoryBytes.
	MemoryBytes int64
	// Processors is the number of CPUs that the process may use, which bounds how many blocks are
	// processed concurrently. 0 means runtime.GOMAXPROCS, which respects container CPU limits.
	Processors int
	// RetryMin and RetryMax bound the back-off after a failed sync; 0 means
	// 500 ms and 5 min.
	RetryMin, RetryMax time.Duration
	// AdRetryMin and AdRetryMax bound the back-off after a failed ad or gap of a
	// publisher that serves others; 0 means 1 min and 1 h.
	AdRetryMin, AdRetryMax time.Duration
	// GiveUpAfter is how long entries that the publisher does not have are asked
	// for, while it serves others, before the ad is rejected; 0 means 6 h.
	GiveUpAfter time.Duration
	// Allowance bounds what is taken from one publisher.
	Allowance Allowance
	// Reached is called after each attempt to fetch a publisher's head; err is nil if
	// the head was fetched and verified. It must not block nor call the Ingester. May
	// be nil.
	Reached    func(publisher peer.ID, err error)
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// Tracers make spans of sessions, heads and ads; nil makes none.
	Tracers trace.TracerProvider
}

// Ingester syncs publishers. It is safe for concurrent use.
type Ingester struct {
	cfg     Config
	log     *slog.Logger
	metrics *counts
	tracer  trace.Tracer

	slots           *slots              // of publishers that have shown a valid head
	unverifiedSlots *slots              // of the others, which an attacker can forge in any number
	turns           *slots              // of the processor, for a block or some small ads
	lanes           *semaphore.Weighted // see maxAllLanes
	memory          *ipnihttp.Budget    // of blocks in work
	buffers         sync.Pool           // of *chunkBuffers
	stages          *stageBook
	// allowances is what publishers have had of Config.Allowance.
	allowances                *allowances
	limits                    *tryLimits
	uploads                   *semaphore.Weighted // mirror files on their way
	mirrorWrites, mirrorReads wait.Streak         // failures; a mirror that is down fails for every advertisement
	syncShortly               func()              // the store's; tests replace it

	cursorEvery, maxLanes, maxWalk, maxUnverified int // tests lower them
	tryUnverifiedFor, lagsFor, olderFor           time.Duration

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu         sync.Mutex // guards the fields below; never held across I/O
	workers    map[peer.ID]*worker
	unverified map[peer.ID]*worker // those of workers
	status     *memo.Memo[peer.ID, *statusEntry]
}

// Open returns an Ingester that is ready for Notify. Run or Close ends it.
func Open(cfg Config) (*Ingester, error) {
	if cfg.Store == nil || cfg.Dial == nil {
		return nil, errors.New("open ingester: Store and Dial are required")
	}
	cfg.MemoryBytes = cmp.Or(cfg.MemoryBytes, DefaultMemoryBytes)
	if cfg.MemoryBytes < minMemoryBytes {
		return nil, fmt.Errorf("open ingester: ingest memory of %d bytes is below the %d one block can take", cfg.MemoryBytes, minMemoryBytes)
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
	m := newCounts(cfg.Registerer)
	return &Ingester{
		cfg:             cfg,
		log:             cfg.Logger,
		metrics:         m,
		tracer:          cfg.Tracers.Tracer("github.com/signpost-index/signpost/ingest"),
		slots:           newSlots(maxSessions, slice),
		unverifiedSlots: newSlots(maxUnverifiedSessions, slice),
		turns:           newSlots(max(cfg.Processors, 2)+spareTurns, turnLasts),
		lanes:           semaphore.NewWeighted(maxAllLanes),
		memory:          ipnihttp.NewBudget(cfg.MemoryBytes / 4),
		stages:          newStageBook(m.stageSeconds),
		uploads:         semaphore.NewWeighted(maxUploads),
		syncShortly:     cfg.Store.SyncShortly,
		buffers: sync.Pool{New: func() any {
			return &chunkBuffers{decoder: schema.NewChunkDecoder(schema.DefaultLimits)}
		}},
		allowances: newAllowances(cfg.Allowance),
		limits:     newTryLimits(triesASecond, rate.Every(time.Minute/hostTriesAMinute)),

		ctx:     ctx,
		cancel:  cancel,
		workers: make(map[peer.ID]*worker), unverified: make(map[peer.ID]*worker),
		status: newStatusBook(),

		cursorEvery: cursorEvery, maxLanes: maxLanes, maxWalk: maxScanAds, maxUnverified: maxUnverified,
		tryUnverifiedFor: tryUnverifiedFor, lagsFor: lagsFor, olderFor: olderFor,
	}, nil
}

// Run resumes every known publisher, now and each time the store has recovered
// from a failure, and returns nil once ctx has ended and all work has stopped.
func (i *Ingester) Run(ctx context.Context) error {
	for {
		recovered := i.cfg.Store.Recovered()
		i.resume()
		select {
		case <-recovered:
			i.log.Info("store has recovered, all publishers are synced again")
		case <-ctx.Done():
			return i.Close()
		}
	}
}

func (i *Ingester) resume() {
	announced, err := i.cfg.Store.Announced()
	if err != nil {
		i.log.Error("announces not resumed", "err", err)
	}
	for _, a := range announced {
		at := wait.Past(a.Time, time.Now())
		if err := i.notify(peer.AddrInfo{ID: a.Publisher, Addrs: httpath.Parse(a.Addrs)}, a.Head, at); err != nil {
			i.log.Debug("announce not resumed", "publisher", a.Publisher, "err", err)
			i.forgetAnnounce(a.Publisher, a.Head)
		}
	}
	for _, publisher := range i.cfg.Store.Publishers() {
		err := i.enqueue(publisher, target{})
		if err != nil && !errors.Is(err, ErrUnknownPublisher) && !errors.Is(err, ErrBusy) {
			i.log.Debug("publisher not resumed", "publisher", publisher, "err", err)
		}
	}
}

// Close stops all syncs and waits for them. It is safe to call twice.
func (i *Ingester) Close() error {
	i.mu.Lock()
	i.cancel() // under the lock, so that no worker begins after it
	i.mu.Unlock()
	i.wg.Wait()
	return nil
}

// Notify says that publisher may have a new head, reachable at info.Addrs. It returns
// at once, and merges calls for one publisher into one sync. Errors: that of
// Config.Allow, ErrBusy, ErrClosed.
func (i *Ingester) Notify(info peer.AddrInfo, head cid.Cid) error {
	return i.notify(info, head, time.Now())
}

func (i *Ingester) notify(info peer.AddrInfo, head cid.Cid, at time.Time) error {
	t := target{addrs: info.Addrs[:min(len(info.Addrs), maxAnnouncedAddrs)], asked: at}
	if head.Defined() {
		t.notices = []notice{{info.Addrs, head, at}}
	}
	return i.enqueue(info.ID, t)
}

// Announce is Notify for an announce whose sender waits for an answer. When it returns
// nil, the announce is on disk and survives a crash. ctx bounds the wait for the disk.
// Errors: those of Notify, of the store (store.ErrFull as ErrBusy) and of ctx.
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

// flush has what was committed survive a kill of the process. A store that has failed says so at the
// next write.
func (i *Ingester) flush() { _ = i.cfg.Store.Flush() }

// toMirror is block if ads are mirrored, else nil: it need not be kept.
func (i *Ingester) toMirror(block []byte) []byte {
	if i.cfg.Mirror == nil {
		return nil
	}
	return block
}

// SyncOptions of an explicit sync, as POST /ingest/sync/{publisher} takes them.
type SyncOptions struct {
	Addrs []multiaddr.Multiaddr
	// Depth limits the walk to so many ads from the head; older ads then count
	// as done. 0 or negative: no limit.
	Depth int
	// Resync applies ads again that were applied before: the newest Depth, or all.
	// It goes on after a restart.
	Resync bool
}

// Sync starts a sync of publisher, in the background. ErrBusy if an explicit one
// is running.
func (i *Ingester) Sync(publisher peer.ID, o SyncOptions) error {
	if len(o.Addrs) == 0 && len(i.cfg.Store.PublisherAddrs(publisher)) == 0 {
		return ErrUnknownPublisher
	}
	t := target{addrs: o.Addrs, depth: max(o.Depth, 0), explicit: true}
	if !o.Resync {
		return i.enqueue(publisher, t)
	}
	if i.explicit(publisher) {
		return ErrBusy
	}
	if err := i.cfg.Allow(publisher); err != nil {
		return err
	}
	if err := i.cfg.Store.AddRevisit(publisher, store.Revisit{All: true, Depth: t.depth}); err != nil {
		return busyIfFull(err)
	}
	return i.enqueue(publisher, t)
}

// explicit says whether an explicit sync of a publisher is queued or running.
func (i *Ingester) explicit(publisher peer.ID) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	w := i.workers[publisher]
	return w != nil && w.explicit
}

// Syncing lists the publishers with an explicit sync running or queued, or ads to
// be looked at again.
func (i *Ingester) Syncing() []peer.ID {
	ids, err := i.cfg.Store.Revisits()
	if err != nil {
		i.log.Error("what is to be looked at again is not known", "err", err)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	for id, w := range i.workers {
		if w.explicit && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Forget ends the publisher's sync and drops its queued announces, for example because
// the publisher was unassigned. When it returns, the sync writes nothing more. What is
// on disk stays.
func (i *Ingester) Forget(publisher peer.ID) {
	i.mu.Lock()
	w := i.workers[publisher]
	i.mu.Unlock()
	if w != nil {
		w.stop()
		<-w.ended
	}
}

func (i *Ingester) enqueue(publisher peer.ID, t target) error {
	if err := i.cfg.Allow(publisher); err != nil {
		return err
	}
	unverified := i.isUnverified(publisher)
	if unverified && !i.roomFor(publisher) {
		return ErrBusy
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.ctx.Err() != nil {
		return ErrClosed
	}
	w := i.workers[publisher]
	if w == nil {
		if len(i.workers) >= maxWaiting {
			return ErrBusy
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
	if t.explicit {
		if w.explicit {
			return ErrBusy
		}
		w.explicit = true
	}
	i.failed(publisher, w.put(t))
	return nil
}

// failed reports announces whose sync failed or never came.
func (i *Ingester) failed(publisher peer.ID, notices []notice) {
	if i.cfg.Failed == nil {
		return
	}
	for _, n := range notices {
		i.cfg.Failed(peer.AddrInfo{ID: publisher, Addrs: n.addrs}, n.head)
	}
}
