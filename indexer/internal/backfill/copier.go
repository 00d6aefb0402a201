// Package backfill gives an indexer the sections of advertisement chains that it lacks.
//
// The assigner asks for one range of a chain, for all advertisements from before the indexer's takeover, or for off-chain content. The
// store keeps each request as a [store.Transfer]. The [Copier] handles all three kinds with the same steps:
//
//	requests.go, fill.go, adopt.go   accept a request
//	plan.go, sources.go              choose between a copy from a member and a fetch from the publisher
//	lagging.go                       wait for a source that has yet to apply removals
//	room.go                          limit a copy to what fits, and decline the rest
//	transfer.go                      run the copy, and resume it after errors and restarts
//	unobtainable.go                  give up a range that neither a member nor the publisher has, and retry it later
//
// While it has nothing to copy, the Copier merges other members' replicas into this indexer's. It does so for chains whose publishers are
// unavailable (merge.go), and for chains with a gap that an operator wants to skip (skip.go). Package copies implements the protocol.
package backfill

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/indexer/internal/diskwatch"
	"github.com/signpost-index/signpost/indexer/internal/handover"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/store"
)

const (
	// copyFile, in the data directory, stores the state of the running copy.
	copyFile = "copy.json"
	// batchDelay is how long requests are collected before a copy starts. Collecting them saves work, because one scan of the source
	// serves all publishers in a copy.
	batchDelay = 2 * time.Second
	// recheckInterval is the interval at which unfinished transfers are planned again.
	recheckInterval = 30 * time.Second
	// maxBatchDelays limits how often batchDelay is repeated while publishers are being adopted.
	maxBatchDelays = 8
)

// Config holds the settings and components that a Copier uses.
type Config struct {
	Host    host.Host
	Self    peer.ID
	DataDir string
	// IndexSecret is the pool's index secret. It is empty if none is configured.
	IndexSecret []byte
	StoreMemory int64 // bytes, 0 for the store's default
	Costs       Costs // zero for the default
	Store       *store.Store
	Policy      *policy.Keeper
	Liveness    *liveness.Tracker
	Handover    *handover.Handover
	PoolMap     *poolmap.Keeper
	CurrentFor  func(copies.Part) time.Duration // see copies.Handler
	Incomplete  func() bool                     // see copies.Handler
	Untried     func(peer.ID) bool              // see ingest.Ingester.FirstAttemptPending
	Space       func() diskwatch.Space
	IsFull      func() bool        // see diskwatch.Watch.IsFull
	Repaired    prometheus.Counter // counts the ads that merges supply
	Log         *slog.Logger
	Registerer  prometheus.Registerer
}

// Copier carries out the store's transfers. It copies their content from other members. If no member has the content, or if fetching it
// from the publisher is faster, the Copier leaves the work to the ingester. A single goroutine repeats these steps:
//
//  1. planCopy asks all members which of the requested chain sections (copies.Part) they have, and selects the best source.
//  2. runCopy copies those sections. It saves its state in copyFile, so that the copy resumes after a restart.
//  3. Finish ends the transfers, except those that were canceled or replaced by a newer request during the copy.
type Copier struct {
	cfg    Config
	client *copies.Client
	served *copies.Handler
	path   string        // path of copyFile
	wake   chan struct{} // capacity 1; signals a new request

	progress atomic.Pointer[copies.Progress] // progress of the running copy, or nil
	adopting atomic.Int32                    // the number of running calls of Adopt

	// unresponsive has the peer IDs of the members that did not answer the last query of AskMembers.
	unresponsive sync.Map
	// failedSource is the member from which the last abandoned copy was reading. It is reset to nil once no transfers are pending.
	failedSource atomic.Pointer[peer.ID]
	// forkFailures maps a member's URL to the time at which that member last failed to answer a query of FindFork.
	forkFailures sync.Map
	// unavailable tracks the assigned publishers for which PublisherUnavailable is true. Only Run uses it.
	unavailable *changetrack.Subset
	// planned records the transfers that the last call of planCopy has considered. It maps the publisher of each to the newest ad that the
	// transfer requests (copies.Part.Top), so that untilNewBackfill can recognize new transfers. Only Run uses it.
	planned map[peer.ID]cid.Cid
	// sourceWaits has, by publisher, the transfers that wait for a source to catch up; see lagging.go. Only Run uses it.
	sourceWaits    map[peer.ID]sourceWait
	unfilled       unfilledRanges
	unobtainable   unobtainableRanges
	merger         merger
	skipMerges     skipMerges
	aligner        aligner
	heightFailures wait.Streak
	planFailures   wait.Streak
}

// New returns a new Copier. The caller must call Wake whenever the pool map is replaced.
func New(cfg Config) *Copier {
	token := Token(cfg.IndexSecret)
	cfg.Costs = cmp.Or(cfg.Costs, defaultCosts)
	hc := httpclients.Member(cfg.Host)
	hc.Timeout = 0
	c := &Copier{cfg: cfg, wake: make(chan struct{}, 1), path: filepath.Join(cfg.DataDir, copyFile)}
	c.client = &copies.Client{
		Store: c.cfg.Store, HTTP: hc, Token: token, Self: c.cfg.Self,
		MemoryBytes: uint64(cmp.Or(c.cfg.StoreMemory, store.DefaultMemoryBytes)) / 4,
		MayPublish:  c.cfg.Policy.MayMerge,
		Save:        func(cp *copies.Copy) error { return durable.ReplaceJSON(c.path, cp) },
	}
	c.served = &copies.Handler{
		Store: c.cfg.Store, Self: c.cfg.Self, Token: token,
		Offers: c.offers, CurrentFor: c.cfg.CurrentFor, Incomplete: c.cfg.Incomplete, Log: c.cfg.Log,
		Bytes: func() int64 { return cfg.Space().Used }, Silence: c.cfg.Liveness.Silence,
	}
	if err := c.unobtainable.load(filepath.Join(cfg.DataDir, unobtainableFile)); err != nil {
		cfg.Log.Warn("cannot read which ranges are unobtainable; they will be tried again", "err", err)
	}
	c.merger.stalls = make(map[peer.ID]*stall)
	c.unavailable = c.assignedSubset(c.PublisherUnavailable)
	c.aligner.estimated = c.assignedSubset(func(id peer.ID) bool {
		_, _, estimated := cfg.Store.Inventory.EstimatedHeight(id)
		return estimated
	})
	// Plan immediately, because the store may have unfinished transfers from before a restart.
	c.Wake()
	c.cfg.Registerer.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "signpost_indexer_copy_ratio",
		Help: "Progress of the current copy of content from another indexer, from 0 to 1; 0 if no copy is in progress."}, func() float64 {
		if p := c.progress.Load(); p != nil {
			return p.Now().Done
		}
		return 0
	}))
	return c
}

// assignedSubset tracks the assigned publishers that meet a condition.
func (c *Copier) assignedSubset(meets func(peer.ID) bool) *changetrack.Subset {
	all := func() (ids []peer.ID) {
		for _, a := range c.cfg.Store.Assignments() {
			ids = append(ids, a.Publisher)
		}
		return ids
	}
	return changetrack.NewSubset(c.cfg.Store.ChangeLog, all, func(id peer.ID) bool {
		_, assigned := c.cfg.Store.Assignment(id)
		return assigned && meets(id)
	})
}

// Token returns the token with which an indexer proves that it knows the pool's index secret. The proof is required
// because copied hashes are valid only in a store with the same secret.
func Token(secret []byte) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("signpost copy"))
	return hex.EncodeToString(mac.Sum(nil))
}

// Run executes copies, one at a time, until ctx is done.
func (c *Copier) Run(ctx context.Context) error {
	defer c.client.HTTP.CloseIdleConnections()
	for pause := recheckInterval; ctx.Err() == nil; {
		c.expireUnfilled()
		c.retryUnobtainable(ctx)
		cp := new(copies.Copy)
		if err := durable.ReadJSON(c.path, cp); err != nil {
			c.cfg.Log.Warn("cannot read the state of an interrupted copy; it will start over", "err", err)
		}
		if len(cp.Parts) == 0 && wait.Or(ctx, pause, c.wake) && c.awaitBatch(ctx) {
			cp = c.planCopy(ctx)
		}
		if len(cp.Parts) > 0 {
			c.runCopy(ctx, cp)
		} else if ctx.Err() == nil {
			c.mergeForSkips(ctx)
			pause = c.mergeStalled(ctx)
		}
	}
	return nil
}

// awaitBatch waits for further requests, and returns false if ctx is done first. A new indexer gets its publishers in several concurrent
// calls of Adopt. If a copy started after the first call, the remaining publishers would need a second scan of the source.
func (c *Copier) awaitBatch(ctx context.Context) bool {
	for range maxBatchDelays {
		if !wait.For(ctx, batchDelay) || c.adopting.Load() == 0 {
			break
		}
	}
	return ctx.Err() == nil
}

// IsCopying reports whether the indexer is copying content from another member.
func (c *Copier) IsCopying() bool { return c.progress.Load() != nil }

// Progress returns the progress of all running copies, both outgoing and incoming.
func (c *Copier) Progress() []admin.Copy {
	all := c.served.Served()
	if p := c.progress.Load(); p != nil {
		all = append(all, p.Now())
	}
	return all
}

// Client returns the client with which the copier reaches other members.
func (c *Copier) Client() *copies.Client { return c.client }

// Wake makes the copier plan the pending transfers again.
func (c *Copier) Wake() { wait.Wake(c.wake) }

// Handler returns the handler from which other indexers copy content. Its transfers stop when ended is closed. Handler
// must be called only once, before any request is served.
func (c *Copier) Handler(ended <-chan struct{}) http.Handler {
	c.served.Ended = ended
	return c.served
}
