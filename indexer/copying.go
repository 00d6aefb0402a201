package indexer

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
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/internal/durable"
	"github.com/signpost-index/signpost/internal/fetch"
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
	// askWithin is the timeout for querying all members.
	askWithin = 10 * time.Second
	// openWithin is the shorter timeout for querying all members while the assigner is waiting for this indexer's
	// response.
	openWithin = 2 * time.Second
	// A copy from another indexer counts as stalled after copyTries attempts without progress. A stalled copy is
	// abandoned immediately if another indexer has the content too. Otherwise it is abandoned once the stall has lasted
	// as long as the copy had run before it, or after copyPatience at the latest.
	copyTries    = 4
	copyPatience = time.Hour
)

// These values decide whether content is copied from another indexer or fetched from its publishers. A copy scans the
// source indexer's whole index, so fetching is faster for a small part of a large index. An index is large if it has
// more than largeSource postings. Fetching one multihash takes about as long as scanning sourceReads postings. Tests
// change both values.
var largeSource, sourceReads uint64 = 50_000_000, 64

// copier performs backfills. An indexer that takes over a publisher in the middle of its chain lacks the older content,
// and a backfill adds that content. The copier copies it from other members of the pool. If no member has it, or if
// fetching from the publisher is faster than copying, the copier leaves the work to the ingester.
//
// Each backfill request asks for one part of a chain, that is, a run of consecutive ads. Requests are stored durably
// (see requestBackfill). A single goroutine repeats these steps:
//
//  1. planCopy asks all members which requested parts they have, and selects the member with the most.
//  2. runCopy transfers those parts, and retries after errors. It saves its state in copyFile, so that the copy resumes
//     after a restart.
//  3. finish marks the requests as fulfilled, except those that have changed in the meantime.
type copier struct {
	ix     *Indexer
	client *copies.Client
	served *copies.Handler
	path   string        // path of copyFile
	wake   chan struct{} // capacity 1; signals a new request

	members atomic.Pointer[poolMembers]
	now     atomic.Pointer[copies.Progress] // progress of the running copy, or nil

	unresponsive   sync.Map // peer IDs of the members whose last query failed
	heightFailures wait.Streak
	planFailures   wait.Streak
}

// poolMembers describes the other members of the pool, according to the pool map.
type poolMembers struct {
	version    uint64             // version of the pool map
	replicas   int                // the pool's default number of replicas
	find       map[peer.ID]string // base URL of each other member's find API
	publishers map[peer.ID]bool   // publishers that are assigned to at least one other member
	summary    bool               // the map does not list publishers, so any member may have any of them
	alone      bool               // this indexer is the only member
}

// mayHave reports whether another member may have content of the publisher.
func (m *poolMembers) mayHave(publisher peer.ID) bool { return m.summary || m.publishers[publisher] }

func newCopier(ix *Indexer) *copier {
	token := copyToken(ix.cfg.IndexSecret)
	hc := httpclients.Member()
	hc.Timeout = 0
	c := &copier{ix: ix, wake: make(chan struct{}, 1), path: filepath.Join(ix.cfg.DataDir, copyFile)}
	c.client = &copies.Client{
		Store: ix.store, HTTP: hc, Token: token, Self: ix.id, MemoryBytes: uint64(cmp.Or(ix.cfg.StoreMemory, store.DefaultMemoryBytes)) / 8,
		MayPublish: ix.policy.MayPublish,
		Save:       func(cp *copies.Copy) error { return durable.ReplaceJSON(c.path, cp) },
	}
	c.served = &copies.Handler{
		Store: ix.store, Self: ix.id, Token: token,
		Offers: c.offers, CurrentFor: ix.restored.currentFor, Log: ix.log,
	}
	c.setMap(ix.poolMap.Read())
	ix.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "signpost_indexer_copy_ratio",
		Help: "Progress of the current copy of content from another indexer, from 0 to 1; 0 if no copy is in progress."}, func() float64 {
		if p := c.now.Load(); p != nil {
			return p.Now().Done
		}
		return 0
	}))
	if err := os.RemoveAll(filepath.Join(ix.cfg.DataDir, "lists")); err != nil { // left by earlier releases
		ix.log.Warn("cannot remove obsolete lists of advertisements", "err", err)
	}
	return c
}

// copyToken returns the token with which an indexer proves that it knows the pool's index secret. The proof is required
// because copied hashes are valid only in a store with the same secret.
func copyToken(secret []byte) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("signpost copy"))
	return hex.EncodeToString(mac.Sum(nil))
}

// setMap records the version and the members of the pool map.
func (c *copier) setMap(poolMap admin.PoolMap) {
	mapped := slices.Clip(poolMap.Members)
	for _, s := range poolMap.Summary {
		mapped = append(mapped, admin.MappedMember{ID: s.ID, Find: s.Find, Plain: s.Plain})
	}
	m := &poolMembers{find: make(map[peer.ID]string), publishers: make(map[peer.ID]bool), alone: len(mapped) == 1}
	m.version, m.replicas = poolMap.Version, poolMap.Replicas
	m.summary = poolMap.Summary != nil
	for _, one := range mapped {
		if one.ID == c.ix.id || one.Find == "" || one.Plain {
			continue
		}
		m.find[one.ID] = one.Find
		for _, p := range one.Publishers {
			m.publishers[p.Publisher] = true
		}
	}
	c.members.Store(m)
	wait.Wake(c.wake)
}

// offers returns a function that builds an admin.Offer for a publisher. The offer lets another indexer resume the
// publisher's chain from this indexer's progress. Unlike Close, offers does not change this indexer's role.
func (c *copier) offers() func(peer.ID) *admin.Offer {
	byPublisher, registryErr := c.ix.store.ProvidersByPublisher()
	return func(publisher peer.ID) *admin.Offer {
		st, ok, err := c.ix.store.RoleState(publisher)
		if registryErr != nil || err != nil || !ok || !st.Ad.Defined() {
			return nil
		}
		o, err := c.ix.handover.Offer(store.Closed{Publisher: publisher, Stand: st.Stand}, byPublisher[publisher])
		if err != nil {
			return nil
		}
		return &o
	}
}

// requestBackfill requests the content of a publisher's older ads, which this indexer does not store yet. If the
// indexer already has the whole chain, it instead requests any content that the publisher no longer serves.
func (c *copier) requestBackfill(publisher peer.ID) error {
	defer wait.Wake(c.wake)
	if err := c.ix.store.Backfill(publisher); err != nil {
		return err
	}
	w, _, err := c.ix.store.Revisit(publisher)
	if err != nil || !w.Fill {
		return errors.Join(err, bulk.Of(c.ix.store).FillLeft(publisher))
	}
	return bulk.Of(c.ix.store).FillByCopy(publisher, w.Top.Ad, true)
}

// run executes copies, one at a time, until ctx is done.
func (c *copier) run(ctx context.Context) error {
	defer c.client.HTTP.CloseIdleConnections()
	for ctx.Err() == nil {
		cp := new(copies.Copy)
		if err := durable.ReadJSON(c.path, cp); err != nil {
			c.ix.log.Warn("cannot read the state of an interrupted copy; it will start over", "err", err)
		}
		if len(cp.Parts) == 0 && wait.Or(ctx, recheckInterval, c.wake) && wait.For(ctx, batchDelay) {
			cp = c.planCopy(ctx)
		}
		if len(cp.Parts) > 0 {
			c.runCopy(ctx, cp)
		}
	}
	return nil
}

// pendingBackfills lists the pending backfill requests that should be fulfilled by copying from another indexer. A
// request is listed if it is marked for copying, or if its publisher is unavailable.
func (c *copier) pendingBackfills() (all []copies.Part) {
	st := c.ix.store
	ids, err := st.Revisits()
	if err != nil || st.Frozen() {
		return nil
	}
	for _, id := range ids {
		w, _, err := st.Revisit(id)
		if a, ok := st.Assignment(id); err == nil && ok && a.Role == store.RoleOwner && w.Fill && (w.Copied || c.publisherUnavailable(id)) {
			mark := st.ProgressSummary(id).Mark
			all = append(all, copies.Part{Publisher: id, Top: w.Top.Ad, Since: mark, Opened: a.Time, OnlyLeft: isCompleteChain(a.Ranges)})
		}
	}
	return all
}

// publisherUnavailable reports whether a publisher cannot be relied on to serve its content, because it did not
// respond, failed to serve a block, or has no known address.
func (c *copier) publisherUnavailable(publisher peer.ID) bool {
	failure, _ := c.ix.store.PublisherError(publisher)
	return failure != "" || liveness.Unanswered(c.ix.liveness.State(publisher)) || len(c.ix.store.PublisherAddrs(publisher)) == 0
}

// isCompleteChain reports whether the stored ranges of ads cover the chain from its first ad, without gaps.
func isCompleteChain(ranges []store.Range) bool {
	for n, r := range slices.Backward(ranges) {
		if !r.From.Defined() || n == 0 || !ranges[n-1].To.Equals(r.From) {
			return !r.From.Defined()
		}
	}
	return false
}

// source is another pool member, together with its report of which requested content it can provide for copying.
type source struct {
	id peer.ID
	copies.Answer
}

// askMembers concurrently asks all other pool members which of the requested chain parts they store. It returns the
// members that responded, those with the most parts first. anyFailed is true if any member did not respond.
func (c *copier) askMembers(ctx context.Context, within time.Duration, wanted []copies.Part) (all []source, anyFailed bool) {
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
			c.ix.log.Log(ctx, level, "cannot ask another indexer which content it offers for copying", "from", id, "err", errs[n])
			anyFailed = true
			continue
		}
		c.unresponsive.Delete(id)
		all = append(all, source{id, answers[n]})
	}
	slices.SortFunc(all, func(a, b source) int { return cmp.Or(cmp.Compare(len(b.Parts), len(a.Parts)), cmp.Compare(a.id, b.id)) })
	return all, anyFailed
}

// planCopy plans a copy from the pool member that can fulfill the most backfill requests. Requests that no member can
// fulfill are left to the ingester, which fetches from the publisher. The result has no Parts if there is nothing to
// copy.
func (c *copier) planCopy(ctx context.Context) *copies.Copy {
	cp := &copies.Copy{Number: rand.Uint64(), Since: time.Now()}
	var failing []peer.ID // owned publishers that are unavailable; this indexer may have none of their ads
	for _, a := range c.ix.store.Assignments() {
		if a.Role == store.RoleOwner && c.publisherUnavailable(a.Publisher) {
			failing = append(failing, a.Publisher)
		}
	}
	c.adopt(ctx, askWithin, failing)
	wanted := c.pendingBackfills()
	if len(wanted) == 0 {
		return cp
	}
	all, silent := c.askMembers(ctx, askWithin, wanted)
	had := make(map[peer.ID]bool)
	for n, from := range all {
		slow := slowerThanFetching(from.Answer)
		for _, p := range from.Parts {
			if slow && p.Left == 0 && !c.publisherUnavailable(p.Publisher) {
				continue // fetching from the publisher is faster than copying
			}
			if had[p.Publisher] = true; n == 0 {
				cp.From, cp.Find, cp.Parts = from.id, c.members.Load().find[from.id], append(cp.Parts, p)
			}
		}
	}
	failed := false
	for _, w := range wanted {
		var err error
		switch {
		case ctx.Err() != nil || w.OnlyLeft && silent: // a member that did not respond may have the content, so wait
		case had[w.Publisher]:
			err = bulk.Of(c.ix.store).FillByCopy(w.Publisher, w.Top, true)
		case w.OnlyLeft:
			err = bulk.Of(c.ix.store).Filled(w.Publisher, w.Top, bulk.ChainPart{}, cid.Undef, 0)
		default:
			err = bulk.Of(c.ix.store).FillByCopy(w.Publisher, w.Top, false)
			c.ix.liveness.Sync(peer.AddrInfo{ID: w.Publisher})
		}
		if err != nil {
			failed = true
			c.ix.log.Log(ctx, c.planFailures.Fail(slog.LevelError),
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
	return a.Postings > largeSource && multihashes < a.Postings/sourceReads
}

// runCopy runs a copy with retries, until it is complete or another source must be chosen.
func (c *copier) runCopy(ctx context.Context, cp *copies.Copy) {
	log := c.ix.log.With("from", cp.From)
	p := copies.NewProgress(cp.From, c.ix.id, len(cp.Parts))
	c.now.Store(p)
	defer c.now.Store(nil)
	log.Info("copying content from another indexer", "publishers", len(cp.Parts))
	had, moved := uint64(0), time.Now()
	var failures wait.Streak
	for tries := 1; ; tries++ {
		for c.ix.store.Frozen() && wait.For(ctx, recheckInterval) {
			moved = time.Now()
		}
		cp.Parts = slices.DeleteFunc(cp.Parts, c.requestEnded)
		if len(cp.Parts) == 0 {
			break
		}
		err := c.client.Run(ctx, cp, p)
		if err == nil {
			err = c.finish(ctx, cp)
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
func (c *copier) requestEnded(p copies.Part) bool {
	w, _, err := c.ix.store.Revisit(p.Publisher)
	a, _ := c.ix.store.Assignment(p.Publisher)
	return err == nil && !(w.Fill && w.Copied && w.Top.Ad.Equals(p.Top) && (p.Opened.IsZero() || p.Opened.Equal(a.Time)))
}

// hasOtherSource reports whether another pool member could replace the source indexer of cp, because it stores all the
// content being copied.
func (c *copier) hasOtherSource(ctx context.Context, cp *copies.Copy) bool {
	all, _ := c.askMembers(ctx, askWithin, cp.Parts)
	return slices.ContainsFunc(all, func(s source) bool { return s.id != cp.From && len(s.Parts) == len(cp.Parts) })
}

// finish marks the backfill requests of a completed copy as fulfilled.
func (c *copier) finish(ctx context.Context, cp *copies.Copy) error {
	taken := make(map[peer.ID]uint64)
	for _, p := range cp.Parts {
		if c.requestEnded(p) {
			continue
		}
		if err := bulk.Of(c.ix.store).Filled(p.Publisher, p.Top, p.ChainPart, p.Since.Ad, uint64(p.Since.Pos)); err != nil {
			return err
		}
		if p.OnlyLeft {
			taken[p.Publisher] = p.Left
		}
		if p.Behind { // the source indexer may have missed removals, so sync with the publisher
			c.ix.liveness.Sync(peer.AddrInfo{ID: p.Publisher})
		}
	}
	c.ix.log.Info("finished copying content", "from", cp.From, "publishers", len(cp.Parts))
	if len(taken) > 0 {
		// If this acknowledgement fails, the assigner requests the copy again.
		if _, err := c.client.Ask(ctx, cp.Find, nil, taken); err != nil {
			c.ix.log.Warn("cannot notify the source indexer that its content was copied", "from", cp.From, "err", err)
		}
	}
	return nil
}

// adopt makes this indexer an additional owner of the given publishers, without fetching their chains from the start.
// For each publisher, it continues from the checkpoint of the most advanced pool member, and requests a backfill of the
// older content. That member keeps its own role.
//
// adopt skips publishers that no member stores, and those for which this indexer already has ads. It returns the
// adopted publishers.
func (c *copier) adopt(ctx context.Context, within time.Duration, ids []peer.ID) map[peer.ID]bool {
	var wanted []copies.Part
	members := c.members.Load()
	for _, id := range ids {
		if ctx.Err() != nil || c.ix.store.Frozen() { // stop early during shutdown, because the list may be long
			return nil
		}
		if _, known, err := c.ix.store.Newest(id); err == nil && !known && members.mayHave(id) {
			wanted = append(wanted, copies.Part{Publisher: id})
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	best, from := make(map[peer.ID]*admin.Offer), make(map[peer.ID]peer.ID)
	all, _ := c.askMembers(ctx, within, wanted)
	for _, s := range all {
		for _, p := range s.Parts {
			if known := best[p.Publisher]; p.Offer != nil && (known == nil || p.Offer.Height > known.Height) {
				best[p.Publisher], from[p.Publisher] = p.Offer, s.id
			}
		}
	}
	var batch []store.Takeover
	var infos []peer.AddrInfo
	for id, o := range best {
		if t, info, err := c.ix.handover.ParseOffer(from[id], *o); err == nil {
			batch, infos = append(batch, t), append(infos, info)
		}
	}
	adopted := make(map[peer.ID]bool)
	for n, err := range c.ix.handover.TakeOver(batch, infos) {
		adopted[batch[n].Publisher] = err == nil && c.requestBackfill(batch[n].Publisher) == nil
	}
	return adopted
}

// progress returns the progress of all running copies, both outgoing and incoming.
func (c *copier) progress() []admin.Copy {
	all := c.served.Served()
	if p := c.now.Load(); p != nil {
		all = append(all, p.Now())
	}
	return all
}
