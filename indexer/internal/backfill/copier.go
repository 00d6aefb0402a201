// Package backfill adds the older content of a chain to an indexer that took over the publisher in the middle of that
// chain. It decides what to copy, and from which member of the pool. It also merges the replicas of other members when
// a publisher is unavailable (merge.go). Package copies implements the transfers.
package backfill

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/indexer/internal/handover"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/poolmap"
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/internal/changelog"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
	"github.com/signpost-index/signpost/internal/durable"
	"github.com/signpost-index/signpost/internal/httpclients"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
)

const (
	// copyFile, in the data directory, stores the state of the running copy.
	copyFile = "copy.json"
	// batchDelay is how long backfill requests are collected before a copy starts. Batching saves work, because one
	// scan of the source indexer serves all publishers in the copy. recheckInterval is the interval at which
	// unfulfilled requests are reconsidered.
	batchDelay      = 2 * time.Second
	recheckInterval = 30 * time.Second
	// AskWithin is the timeout for querying all members.
	AskWithin = 10 * time.Second
	// OpenWithin is the shorter timeout for querying all members while the assigner is waiting for this indexer's
	// response.
	OpenWithin = 2 * time.Second
	// A copy from another indexer counts as stalled after copyTries attempts without progress. A stalled copy is
	// abandoned immediately if another indexer has the content too. Otherwise it is abandoned once the stall has lasted
	// as long as the copy had run before it, or after copyPatience at the latest.
	copyTries    = 4
	copyPatience = time.Hour
)

// These values decide whether content is copied from another indexer or fetched from its publishers. A copy scans the
// source indexer's whole index, so fetching is faster for a small part of a large index. An index is large if it has
// more than LargeSource postings. Fetching one multihash takes about as long as scanning SourceReads postings. Tests
// change both values.
var LargeSource, SourceReads uint64 = 50_000_000, 64

var errNoSecret = errors.New("copying content that the publisher no longer serves requires the pool's --index-secret")

// Config holds the settings and components that a Copier uses.
type Config struct {
	Listener    net.Listener // the argument of httpclients.Member
	Self        peer.ID
	DataDir     string
	IndexSecret []byte // the pool's secret, or empty
	StoreMemory int64  // bytes, 0 for the store's default
	Store       *store.Store
	Policy      *policy.Keeper
	Liveness    *liveness.Tracker
	Handover    *handover.Handover
	PoolMap     poolmap.File
	CurrentFor  func(peer.ID) time.Duration // see copies.Handler
	Incomplete  func() bool                 // see copies.Handler
	Untried     func(peer.ID) bool          // see ingest.Ingester.FirstAttemptPending
	Repaired    prometheus.Counter          // counts the ads that merges supply
	Log         *slog.Logger
	Registerer  prometheus.Registerer
}

// Copier performs backfills. An indexer that takes over a publisher in the middle of its chain lacks the older content,
// and a backfill adds that content. The copier copies it from other members of the pool. If no member has it, or if
// fetching from the publisher is faster than copying, the copier leaves the work to the ingester.
//
// Each backfill request asks for one part of a chain, that is, a run of consecutive ads. Requests are stored durably
// (see RequestBackfill). A single goroutine repeats these steps:
//
//  1. planCopy asks all members which requested parts they have, and selects the member with the most.
//  2. runCopy transfers those parts, and retries after errors. It saves its state in copyFile, so that the copy resumes
//     after a restart.
//  3. Finish marks the requests as fulfilled, except those that have changed in the meantime.
type Copier struct {
	cfg    Config
	client *copies.Client
	served *copies.Handler
	path   string        // path of copyFile
	wake   chan struct{} // capacity 1; signals a new request

	members atomic.Pointer[poolMembers]
	now     atomic.Pointer[copies.Progress] // progress of the running copy, or nil

	unresponsive   sync.Map          // peer IDs of the members whose last query failed
	unavailable    *changelog.Subset // assigned publishers for which PublisherUnavailable is true; only Run uses it
	merger         merger
	aligner        aligner
	heightFailures wait.Streak
	planFailures   wait.Streak
}

// New returns a Copier that knows the members in the stored pool map.
func New(cfg Config) *Copier {
	token := Token(cfg.IndexSecret)
	hc := httpclients.Member(cfg.Listener)
	hc.Timeout = 0
	c := &Copier{cfg: cfg, wake: make(chan struct{}, 1), path: filepath.Join(cfg.DataDir, copyFile)}
	c.client = &copies.Client{
		Store: c.cfg.Store, HTTP: hc, Token: token, Self: c.cfg.Self,
		MemoryBytes: uint64(cmp.Or(c.cfg.StoreMemory, store.DefaultMemoryBytes)) / 8,
		MayPublish:  c.cfg.Policy.MayPublish,
		Save:        func(cp *copies.Copy) error { return durable.ReplaceJSON(c.path, cp) },
	}
	c.served = &copies.Handler{
		Store: c.cfg.Store, Self: c.cfg.Self, Token: token,
		Offers: c.offers, CurrentFor: c.cfg.CurrentFor, Incomplete: c.cfg.Incomplete, Log: c.cfg.Log,
	}
	c.unavailable = c.assignedSubset(c.PublisherUnavailable)
	c.aligner.estimated = c.assignedSubset(func(id peer.ID) bool {
		_, _, estimated := bulk.InventoryOf(cfg.Store).EstimatedHeight(id)
		return estimated
	})
	c.SetMap(c.cfg.PoolMap.Read())
	c.cfg.Registerer.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "signpost_indexer_copy_ratio",
		Help: "Progress of the current copy of content from another indexer, from 0 to 1; 0 if no copy is in progress."}, func() float64 {
		if p := c.now.Load(); p != nil {
			return p.Now().Done
		}
		return 0
	}))
	return c
}

// assignedSubset tracks the assigned publishers that meet a condition.
func (c *Copier) assignedSubset(meets func(peer.ID) bool) *changelog.Subset {
	all := func() (ids []peer.ID) {
		for _, a := range c.cfg.Store.Assignments() {
			ids = append(ids, a.Publisher)
		}
		return ids
	}
	return changelog.NewSubset(changelog.Of(c.cfg.Store), all, func(id peer.ID) bool {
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

// offers returns a function that builds an admin.Offer for a publisher. The offer lets another indexer resume the
// publisher's chain from this indexer's progress. Unlike RoleKeeper.Close, offers does not change this indexer's role.
func (c *Copier) offers() func(peer.ID) *admin.Offer {
	byPublisher, registryErr := c.cfg.Store.ProvidersByPublisher()
	return func(publisher peer.ID) *admin.Offer {
		st, ok, err := c.cfg.Store.RoleState(publisher)
		if registryErr != nil || err != nil || !ok || !st.Ad.Defined() {
			return nil
		}
		o, err := c.cfg.Handover.Offer(store.Closed{Publisher: publisher, Stand: st.Stand}, byPublisher[publisher])
		if err != nil {
			return nil
		}
		return &o
	}
}

// RequestBackfill requests the content of a publisher's older ads, which this indexer does not store yet. If the
// indexer already has the whole chain, it instead requests any content that the publisher no longer serves.
func (c *Copier) RequestBackfill(publisher peer.ID) error {
	defer wait.Wake(c.wake)
	before, _ := c.cfg.Store.Assignment(publisher)
	if err := c.cfg.Store.Backfill(publisher); err != nil {
		return err
	}
	w, _, err := c.cfg.Store.Revisit(publisher)
	switch {
	case err != nil:
		return err
	case w.Fill:
		return bulk.Of(c.cfg.Store).FillByCopy(publisher, w.Top.Ad, true)
	case !IsCompleteChain(before.Ranges):
		return nil // a sync that was already running has fetched the ads
	case len(c.cfg.IndexSecret) == 0:
		return errNoSecret
	}
	return bulk.Of(c.cfg.Store).FillLeft(publisher)
}

// Run executes copies, one at a time, until ctx is done.
func (c *Copier) Run(ctx context.Context) error {
	defer c.client.HTTP.CloseIdleConnections()
	for pause := recheckInterval; ctx.Err() == nil; {
		cp := new(copies.Copy)
		if err := durable.ReadJSON(c.path, cp); err != nil {
			c.cfg.Log.Warn("cannot read the state of an interrupted copy; it will start over", "err", err)
		}
		if len(cp.Parts) == 0 && wait.Or(ctx, pause, c.wake) && wait.For(ctx, batchDelay) {
			cp = c.planCopy(ctx)
		}
		if len(cp.Parts) > 0 {
			c.runCopy(ctx, cp)
		} else if ctx.Err() == nil {
			pause = c.mergeStalled(ctx)
		}
	}
	return nil
}

// PendingBackfills lists the pending backfill requests that should be fulfilled by copying from another indexer. A
// request is listed if it is marked for copying, or if its publisher is unavailable.
func (c *Copier) PendingBackfills() (all []copies.Part) {
	st := c.cfg.Store
	ids, err := st.Revisits()
	if err != nil || st.Frozen() {
		return nil
	}
	for _, id := range ids {
		w, _, err := st.Revisit(id)
		if a, ok := st.Assignment(id); err == nil && ok && a.Role == store.RoleOwner && w.Fill && (w.Copied || c.PublisherUnavailable(id)) {
			mark := st.ProgressSummary(id).Mark
			all = append(all, copies.Part{Publisher: id, Top: w.Top.Ad, Since: mark, Opened: a.Time, OnlyLeft: IsCompleteChain(a.Ranges)})
		}
	}
	return all
}

// PublisherUnavailable reports whether a publisher cannot be relied on to serve its content, because it did not
// respond, failed to serve a block, or has no known address.
func (c *Copier) PublisherUnavailable(publisher peer.ID) bool {
	failure, _ := c.cfg.Store.PublisherError(publisher)
	return failure != "" || liveness.Unanswered(c.cfg.Liveness.State(publisher)) || len(c.cfg.Store.PublisherAddrs(publisher)) == 0
}

// foundUnavailable returns the assigned publishers that are unavailable, except for new ones that are still waiting for their first
// sync. Most of those will respond, and copying their content instead would cost a scan of another indexer's store.
func (c *Copier) foundUnavailable() []peer.ID {
	return slices.DeleteFunc(slices.Clone(c.unavailable.Current()), c.cfg.Untried)
}

// IsCompleteChain reports whether the stored ranges of ads cover the chain from its first ad, without gaps.
func IsCompleteChain(ranges []store.Range) bool {
	for n, r := range slices.Backward(ranges) {
		if !r.From.Defined() || n == 0 || !ranges[n-1].To.Equals(r.From) {
			return !r.From.Defined()
		}
	}
	return false
}

// Source is another pool member, together with its report of which requested content it can provide for copying.
type Source struct {
	ID peer.ID
	copies.Answer
}

// AskMembers concurrently asks all other pool members which of the requested chain parts they store. It returns the
// members that responded, those with the most parts first. anyFailed is true if any member did not respond. It omits
// off-chain content that this indexer already has.
func (c *Copier) AskMembers(ctx context.Context, within time.Duration, wanted []copies.Part) (all []Source, anyFailed bool) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	find := c.members.Load().find
	ids := slices.Collect(maps.Keys(find))
	answers, errs := fetch.All(ids, len(ids), func(id peer.ID) (copies.Answer, error) { return c.client.Ask(ctx, find[id], wanted, nil) })
	for n, id := range ids {
		if errs[n] != nil {
			level := slog.LevelWarn
			if _, known := c.unresponsive.Swap(id, true); known {
				level = slog.LevelDebug
			}
			c.cfg.Log.Log(ctx, level, "cannot ask another indexer which content it offers for copying", "from", id, "err", errs[n])
			anyFailed = true
			continue
		}
		c.unresponsive.Delete(id)
		answers[n].Parts = slices.DeleteFunc(answers[n].Parts, func(p copies.Part) bool { return p.OnlyLeft && c.hasOffChainOf(p) })
		all = append(all, Source{id, answers[n]})
	}
	slices.SortFunc(all, func(a, b Source) int {
		return cmp.Or(cmp.Compare(len(b.Parts), len(a.Parts)), cmp.Compare(a.partsBehind(), b.partsBehind()), cmp.Compare(a.ID, b.ID))
	})
	return all, anyFailed
}

// partsBehind counts the parts for which the source has read less of the chain than this indexer. After a copy of such a part, this
// indexer needs the publisher for the removals in between.
func (s Source) partsBehind() (n int) {
	for _, p := range s.Parts {
		if p.Behind {
			n++
		}
	}
	return n
}

// hasOffChainOf reports whether this indexer is known to have all off-chain content that another member offers.
func (c *Copier) hasOffChainOf(p copies.Part) bool {
	own, _, err := c.cfg.Store.RoleState(p.Publisher)
	return err == nil && holdings.OffChainCovered(p.OffChainParts(), own.OffChainParts)
}

// planCopy plans a copy from the pool member that can fulfill the most backfill requests. Requests that no member can
// fulfill are left to the ingester, which fetches from the publisher. The result has no Parts if there is nothing to
// copy.
func (c *Copier) planCopy(ctx context.Context) *copies.Copy {
	cp := &copies.Copy{Number: rand.Uint64(), Since: time.Now()}
	var failing []peer.ID // owned publishers that are unavailable; this indexer may have none of their ads
	for _, id := range c.foundUnavailable() {
		if a, _ := c.cfg.Store.Assignment(id); a.Role == store.RoleOwner {
			failing = append(failing, id)
		}
	}
	c.Adopt(ctx, AskWithin, failing)
	wanted := c.PendingBackfills()
	if len(wanted) == 0 {
		return cp
	}
	all, silent := c.AskMembers(ctx, AskWithin, wanted)
	had := make(map[peer.ID]bool)
	for n, from := range all {
		slow := slowerThanFetching(from.Answer)
		for _, p := range from.Parts {
			if slow && p.Left == 0 && !c.PublisherUnavailable(p.Publisher) {
				continue // fetching from the publisher is faster than copying
			}
			if had[p.Publisher] = true; n == 0 {
				cp.From, cp.Find, cp.Parts = from.ID, c.members.Load().find[from.ID], append(cp.Parts, p)
			}
		}
	}
	failed := false
	for _, w := range wanted {
		var err error
		switch {
		case ctx.Err() != nil || w.OnlyLeft && silent: // a member that did not respond may have the content, so wait
		case had[w.Publisher]:
			err = bulk.Of(c.cfg.Store).FillByCopy(w.Publisher, w.Top, true)
		case w.OnlyLeft:
			err = bulk.Of(c.cfg.Store).Filled(w.Publisher, w.Top, bulk.ChainPart{}, cid.Undef, 0)
		default:
			err = bulk.Of(c.cfg.Store).FillByCopy(w.Publisher, w.Top, false)
			c.cfg.Liveness.Sync(peer.AddrInfo{ID: w.Publisher})
		}
		if err != nil {
			failed = true
			c.cfg.Log.Log(ctx, c.planFailures.Fail(slog.LevelError),
				"cannot plan the backfill of older content; will retry", "publisher", w.Publisher, "err", err)
		}
	}
	if !failed {
		c.planFailures.End()
	}
	return cp
}

// slowerThanFetching reports whether copying the content that a pool member offers would take longer than fetching it
// from its publishers.
func slowerThanFetching(a copies.Answer) bool {
	multihashes := uint64(0)
	for _, p := range a.Parts {
		multihashes += p.Multihashes
	}
	return a.Postings > LargeSource && multihashes < a.Postings/SourceReads
}

// runCopy runs a copy with retries, until it is complete or another source must be chosen.
func (c *Copier) runCopy(ctx context.Context, cp *copies.Copy) {
	log := c.cfg.Log.With("from", cp.From)
	p := copies.NewProgress(cp.From, c.cfg.Self, len(cp.Parts))
	c.now.Store(p)
	defer c.now.Store(nil)
	log.Info("copying content from another indexer", "publishers", len(cp.Parts))
	had, moved := uint64(0), time.Now()
	var failures wait.Streak
	for tries := 1; ; tries++ {
		for c.cfg.Store.Frozen() && wait.For(ctx, recheckInterval) {
			moved = time.Now()
		}
		cp.Parts = slices.DeleteFunc(cp.Parts, c.requestEnded)
		if len(cp.Parts) == 0 {
			break
		}
		err := c.client.Run(ctx, cp, p)
		if err == nil {
			err = c.Finish(ctx, cp)
		}
		if ctx.Err() != nil {
			return // the copy resumes after the next start
		}
		if err == nil || errors.Is(err, copies.ErrNothing) {
			break
		}
		log.Log(ctx, failures.Fail(slog.LevelWarn), "copy interrupted; will retry", "err", err)
		if now := p.Now().Multihashes; now > had {
			had, moved, tries = now, time.Now(), 1
		}
		if tries >= copyTries && (time.Since(moved) > min(copyPatience, moved.Sub(cp.Since)) || c.hasOtherSource(ctx, cp)) {
			log.Warn("copy abandoned; looking for another source")
			break
		}
		wait.For(ctx, min(time.Duration(tries)*time.Second, recheckInterval))
	}
	if err := errors.Join(c.client.End(), os.Remove(c.path)); err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Error("cannot record the end of a copy", "err", err)
	}
	wait.Wake(c.wake) // check for further backfill requests, or for another source
}

// requestEnded reports whether the backfill request for the chain part p no longer exists. If the indexer has given up
// the publisher and become its owner again, an identical request is still a new one. The running copy would miss the
// changes that were made in between.
func (c *Copier) requestEnded(p copies.Part) bool {
	w, _, err := c.cfg.Store.Revisit(p.Publisher)
	a, _ := c.cfg.Store.Assignment(p.Publisher)
	return err == nil && !(w.Fill && w.Copied && w.Top.Ad.Equals(p.Top) && (p.Opened.IsZero() || p.Opened.Equal(a.Time)))
}

// hasOtherSource reports whether another pool member could replace the source indexer of cp, because it stores all the
// content being copied.
func (c *Copier) hasOtherSource(ctx context.Context, cp *copies.Copy) bool {
	all, _ := c.AskMembers(ctx, AskWithin, cp.Parts)
	return slices.ContainsFunc(all, func(s Source) bool { return s.ID != cp.From && len(s.Parts) == len(cp.Parts) })
}

// Finish marks the backfill requests of a completed copy as fulfilled.
func (c *Copier) Finish(ctx context.Context, cp *copies.Copy) error {
	taken := make(map[peer.ID]uint64)
	for _, p := range cp.Parts {
		if c.requestEnded(p) {
			continue
		}
		if err := bulk.Of(c.cfg.Store).Filled(p.Publisher, p.Top, p.ChainPart, p.Since.Ad, uint64(p.Since.Pos)); err != nil {
			return err
		}
		if p.OnlyLeft && !c.hasOffChainOf(p) {
			taken[p.Publisher] = p.Left
		}
		if p.Behind { // the source indexer may have missed removals, so sync with the publisher
			c.cfg.Liveness.Sync(peer.AddrInfo{ID: p.Publisher})
		}
	}
	c.cfg.Log.Info("finished copying content", "from", cp.From, "publishers", len(cp.Parts))
	if len(taken) > 0 {
		// If this acknowledgement fails, the assigner requests the copy again.
		if _, err := c.client.Ask(ctx, cp.Find, nil, taken); err != nil {
			c.cfg.Log.Warn("cannot notify the source indexer that its content was copied", "from", cp.From, "err", err)
		}
	}
	return nil
}

// Adopt makes this indexer an additional owner of the given publishers, without fetching their chains from the start.
// For each publisher, it continues from the checkpoint of the most advanced pool member, and requests a backfill of the
// older content. That member keeps its own role.
//
// Adopt skips publishers that no member stores, and those for which this indexer already has ads. It returns the
// adopted publishers.
func (c *Copier) Adopt(ctx context.Context, within time.Duration, ids []peer.ID) map[peer.ID]bool {
	var wanted []copies.Part
	members := c.members.Load()
	for _, id := range ids {
		if ctx.Err() != nil || c.cfg.Store.Frozen() { // stop early during shutdown, because the list may be long
			return nil
		}
		if _, known, err := c.cfg.Store.Newest(id); err == nil && !known && members.mayHave(id) {
			wanted = append(wanted, copies.Part{Publisher: id})
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	best, from := make(map[peer.ID]*admin.Offer), make(map[peer.ID]peer.ID)
	all, _ := c.AskMembers(ctx, within, wanted)
	for _, s := range all {
		for _, p := range s.Parts {
			if known := best[p.Publisher]; p.Offer != nil && (known == nil || p.Offer.Height > known.Height) {
				best[p.Publisher], from[p.Publisher] = p.Offer, s.ID
			}
		}
	}
	var batch []store.Takeover
	var infos []peer.AddrInfo
	for id, o := range best {
		if t, info, err := c.cfg.Handover.ParseOffer(from[id], *o); err == nil {
			batch, infos = append(batch, t), append(infos, info)
		}
	}
	adopted := make(map[peer.ID]bool)
	for n, err := range c.cfg.Handover.TakeOver(batch, infos) {
		adopted[batch[n].Publisher] = err == nil && c.RequestBackfill(batch[n].Publisher) == nil
	}
	return adopted
}

// Progress returns the progress of all running copies, both outgoing and incoming.
func (c *Copier) Progress() []admin.Copy {
	all := c.served.Served()
	if p := c.now.Load(); p != nil {
		all = append(all, p.Now())
	}
	return all
}

// Client returns the client with which the copier reaches other members.
func (c *Copier) Client() *copies.Client { return c.client }

// Wake makes the copier reconsider the pending backfill requests.
func (c *Copier) Wake() { wait.Wake(c.wake) }

// Handler returns the handler from which other indexers copy content. Its transfers stop when ended is closed. Handler
// must be called only once, before any request is served.
func (c *Copier) Handler(ended <-chan struct{}) http.Handler {
	c.served.Ended = ended
	return c.served
}
