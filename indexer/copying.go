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
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/internal/clients"
	"github.com/signpost-index/signpost/internal/copies"
	"github.com/signpost-index/signpost/internal/durable"
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
)

const (
	// copyFile has the copy under way, in the data directory.
	copyFile = "copy.json"
	// gatherFor is how long requests are collected: one read serves all publishers that come from one
	// indexer. Requests that could not be met are looked at again after lookAgain.
	gatherFor = 2 * time.Second
	lookAgain = 30 * time.Second
	// askWithin bounds the question to all members together.
	askWithin = 10 * time.Second
	// openWithin bounds that question while the assigner waits.
	openWithin = 2 * time.Second
	// A copy that gets no further looks for another source after copyTries. Without one it is given up when it
	// has waited for as long as it has run before, or for copyPatience.
	copyTries    = 4
	copyPatience = time.Hour
)

// Of a large indexer few multihashes come sooner from their publisher, if that answers: to fetch one
// takes about as long as to read sourceReads of the other indexer. Tests change both.
var largeSource, sourceReads uint64 = 50_000_000, 64

// copier has the content of publishers that is older than the indexer's ranges copied from other members
// of the pool. If no member has the content, or the publisher is faster, the ingester fetches it.
type copier struct {
	ix     *Indexer
	client *copies.Client
	served *copies.Handler
	path   string        // of copyFile
	wake   chan struct{} // capacity 1: something is requested

	members atomic.Pointer[poolMembers]
	now     atomic.Pointer[copies.Progress] // of the copy under way; nil: there is none

	unresponsive   sync.Map // peer IDs of the members whose last query failed
	heightFailures wait.Streak
	planFailures   wait.Streak
}

// poolMembers are the other members of the pool.
type poolMembers struct {
	version    uint64             // of the pool map
	replicas   int                // that the pool keeps by default
	find       map[peer.ID]string // base URLs of their find APIs
	publishers map[peer.ID]bool   // that some of them had
	summary    bool               // the map does not list publishers, so any member may have any of them
	alone      bool               // the pool has this indexer only
}

// mayHave reports whether another member may have content of the publisher.
func (m *poolMembers) mayHave(publisher peer.ID) bool { return m.summary || m.publishers[publisher] }

func newCopier(ix *Indexer) *copier {
	token := copyToken(ix.cfg.IndexSecret)
	hc := clients.Member()
	hc.Timeout = 0
	c := &copier{ix: ix, wake: make(chan struct{}, 1), path: filepath.Join(ix.cfg.DataDir, copyFile)}
	c.client = &copies.Client{
		Store: ix.store, HTTP: hc, Token: token, Self: ix.id, MemoryBytes: uint64(cmp.Or(ix.cfg.StoreMemory, store.DefaultMemoryBytes)) / 8,
		MayPublish: func(publisher, provider peer.ID) bool { return ix.policy.Load().mayPublish(publisher, provider) },
		Save:       func(cp *copies.Copy) error { return durable.ReplaceJSON(c.path, cp) },
	}
	c.served = &copies.Handler{
		Store: ix.store, Self: ix.id, Token: token,
		Offers: c.offers, CurrentFor: ix.restored.currentFor, Log: ix.log,
	}
	c.setMap(ix.readPoolMap())
	ix.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "signpost_indexer_copy_ratio",
		Help: "Part that is done of the copy of content from another indexer, 0 to 1; 0 if there is none under way."}, func() float64 {
		if p := c.now.Load(); p != nil {
			return p.Now().Done
		}
		return 0
	}))
	if err := os.RemoveAll(filepath.Join(ix.cfg.DataDir, "lists")); err != nil { // of earlier releases
		ix.log.Warn("old lists of chains not removed", "err", err)
	}
	return c
}

// copyToken shows that an indexer has the pool's index secret, without which hashes mean nothing.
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

// offers returns a function that says what another indexer needs to go on with a publisher, which stays open here.
func (c *copier) offers() func(peer.ID) *admin.Offer {
	byPublisher, registryErr := c.ix.store.ProvidersByPublisher()
	return func(publisher peer.ID) *admin.Offer {
		st, ok, err := c.ix.store.RoleState(publisher)
		if registryErr != nil || err != nil || !ok || !st.Ad.Defined() {
			return nil
		}
		o, err := local{c.ix}.offer(store.Closed{Publisher: publisher, Stand: st.Stand}, byPublisher[publisher])
		if err != nil {
			return nil
		}
		return &o
	}
}

// fill requests what is older than the ranges of a publisher. If the indexer has the whole chain, that is
// content which the chain no longer has.
func (c *copier) fill(publisher peer.ID) error {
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

// run copies until ctx ends.
func (c *copier) run(ctx context.Context) error {
	defer c.client.HTTP.CloseIdleConnections()
	for ctx.Err() == nil {
		cp := new(copies.Copy)
		if err := durable.ReadJSON(c.path, cp); err != nil {
			c.ix.log.Warn("a copy under way begins anew", "err", err)
		}
		if len(cp.Parts) == 0 && wait.Or(ctx, lookAgain, c.wake) && wait.For(ctx, gatherFor) {
			cp = c.choose(ctx)
		}
		if len(cp.Parts) > 0 {
			c.carryOut(ctx, cp)
		}
	}
	return nil
}

// wanted lists what is to be copied: what is requested, unless publishers serve it.
func (c *copier) wanted() (all []copies.Part) {
	st := c.ix.store
	ids, err := st.Revisits()
	if err != nil || st.Frozen() {
		return nil
	}
	for _, id := range ids {
		w, _, err := st.Revisit(id)
		if a, ok := st.Assignment(id); err == nil && ok && a.Role == store.RoleOwner && w.Fill && (w.Copied || c.away(id)) {
			all = append(all, copies.Part{Publisher: id, Top: w.Top.Ad, Since: st.Progress(id).Mark, Opened: a.Time, OnlyLeft: isWhole(a.Ranges)})
		}
	}
	return all
}

// away tells whether a publisher cannot be relied on for its content: it did not answer, did not serve
// some block, or has no known address.
func (c *copier) away(publisher peer.ID) bool {
	failure, _ := c.ix.store.PublisherError(publisher)
	return failure != "" || unanswered(c.ix.book.state(publisher)) || len(c.ix.store.PublisherAddrs(publisher)) == 0
}

// isWhole tells whether ranges lead from the first ad to the newest.
func isWhole(ranges []store.Range) bool {
	for n, r := range slices.Backward(ranges) {
		if !r.From.Defined() || n == 0 || !ranges[n-1].To.Equals(r.From) {
			return !r.From.Defined()
		}
	}
	return false
}

// source is what a member has of what is wanted.
type source struct {
	id peer.ID
	copies.Answer
}

// ask asks all members at once, and returns what those that answer have, the one with most parts first.
// silent: some do not answer.
func (c *copier) ask(ctx context.Context, within time.Duration, wanted []copies.Part) (all []source, silent bool) {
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
			c.ix.log.Log(ctx, level, "an indexer does not say what can be copied from it", "from", id, "err", errs[n])
			silent = true
			continue
		}
		c.unresponsive.Delete(id)
		all = append(all, source{id, answers[n]})
	}
	slices.SortFunc(all, func(a, b source) int { return cmp.Or(cmp.Compare(len(b.Parts), len(a.Parts)), cmp.Compare(a.id, b.id)) })
	return all, silent
}

// choose begins a copy from the member that has most of what is requested. The ingester fetches from the
// publishers what no member has. The copy has no parts if there is nothing to copy.
func (c *copier) choose(ctx context.Context) *copies.Copy {
	cp := &copies.Copy{Number: rand.Uint64(), Since: time.Now()}
	var failing []peer.ID // perhaps the indexer never got anything from these publishers
	for _, a := range c.ix.store.Assignments() {
		if a.Role == store.RoleOwner && c.away(a.Publisher) {
			failing = append(failing, a.Publisher)
		}
	}
	c.adopt(ctx, askWithin, failing)
	wanted := c.wanted()
	if len(wanted) == 0 {
		return cp
	}
	all, silent := c.ask(ctx, askWithin, wanted)
	had := make(map[peer.ID]bool)
	for n, from := range all {
		slow := slower(from.Answer)
		for _, p := range from.Parts {
			if slow && p.Left == 0 && !c.away(p.Publisher) {
				continue // the publisher serves all of it, and sooner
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
		case ctx.Err() != nil || w.OnlyLeft && silent: // only an indexer can have it
		case had[w.Publisher]:
			err = bulk.Of(c.ix.store).FillByCopy(w.Publisher, w.Top, true)
		case w.OnlyLeft:
			err = bulk.Of(c.ix.store).Filled(w.Publisher, w.Top, bulk.ChainPart{}, cid.Undef, 0)
		default:
			err = bulk.Of(c.ix.store).FillByCopy(w.Publisher, w.Top, false)
			c.ix.book.sync(peer.AddrInfo{ID: w.Publisher})
		}
		if err != nil {
			failed = true
			c.ix.log.Log(ctx, c.planFailures.Fail(slog.LevelError), "older content is looked for later", "publisher", w.Publisher, "err", err)
		}
	}
	if !failed {
		c.planFailures.End()
	}
	return cp
}

// slower tells whether all that an indexer has of what is wanted comes sooner from the publishers.
func slower(a copies.Answer) bool {
	multihashes := uint64(0)
	for _, p := range a.Parts {
		multihashes += p.Multihashes
	}
	return a.Postings > largeSource && multihashes < a.Postings/sourceReads
}

// carryOut copies until all is here, or another indexer has to be found.
func (c *copier) carryOut(ctx context.Context, cp *copies.Copy) {
	log := c.ix.log.With("from", cp.From)
	p := copies.NewProgress(cp.From, c.ix.id, len(cp.Parts))
	c.now.Store(p)
	defer c.now.Store(nil)
	log.Info("content is copied from another indexer", "publishers", len(cp.Parts))
	had, moved := uint64(0), time.Now()
	var failures wait.Streak
	for tries := 1; ; tries++ {
		for c.ix.store.Frozen() && wait.For(ctx, lookAgain) {
			moved = time.Now()
		}
		cp.Parts = slices.DeleteFunc(cp.Parts, c.ended)
		if len(cp.Parts) == 0 {
			break
		}
		err := c.client.Run(ctx, cp, p)
		if err == nil {
			err = c.finish(ctx, cp)
		}
		if ctx.Err() != nil {
			return // the next start goes on
		}
		if err == nil || errors.Is(err, copies.ErrNothing) {
			break
		}
		log.Log(ctx, failures.Fail(slog.LevelWarn), "copy broken off; will be tried again", "err", err)
		if now := p.Now().Multihashes; now > had {
			had, moved, tries = now, time.Now(), 1
		}
		if tries >= copyTries && (time.Since(moved) > min(copyPatience, moved.Sub(cp.Since)) || c.others(ctx, cp)) {
			log.Warn("copy given up, another source is looked for")
			break
		}
		wait.For(ctx, min(time.Duration(tries)*time.Second, lookAgain))
	}
	if err := errors.Join(c.client.End(), os.Remove(c.path)); err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Error("end of a copy not noted", "err", err)
	}
	wait.Wake(c.wake) // for what is older, or another source
}

// ended tells whether a part is not requested any more. If it is requested again, because the publisher was
// closed or released meanwhile, the copy lacks what came then.
func (c *copier) ended(p copies.Part) bool {
	w, _, err := c.ix.store.Revisit(p.Publisher)
	a, _ := c.ix.store.Assignment(p.Publisher)
	return err == nil && !(w.Fill && w.Copied && w.Top.Ad.Equals(p.Top) && (p.Opened.IsZero() || p.Opened.Equal(a.Time)))
}

// others tells whether another member has all that is being copied.
func (c *copier) others(ctx context.Context, cp *copies.Copy) bool {
	all, _ := c.ask(ctx, askWithin, cp.Parts)
	return slices.ContainsFunc(all, func(s source) bool { return s.id != cp.From && len(s.Parts) == len(cp.Parts) })
}

// finish notes that the parts of a copy are on disk.
func (c *copier) finish(ctx context.Context, cp *copies.Copy) error {
	taken := make(map[peer.ID]uint64)
	for _, p := range cp.Parts {
		if c.ended(p) {
			continue
		}
		if err := bulk.Of(c.ix.store).Filled(p.Publisher, p.Top, p.ChainPart, p.Since.Ad, uint64(p.Since.Pos)); err != nil {
			return err
		}
		if p.OnlyLeft {
			taken[p.Publisher] = p.Left
		}
		if p.Behind { // there are removals that the other indexer did not know
			c.ix.book.sync(peer.AddrInfo{ID: p.Publisher})
		}
	}
	c.ix.log.Info("content is copied", "from", cp.From, "publishers", len(cp.Parts))
	if len(taken) > 0 {
		if _, err := c.client.Ask(ctx, cp.Find, nil, taken); err != nil { // the assigner asks for it again then
			c.ix.log.Warn("the indexer does not know that its content was copied", "from", cp.From, "err", err)
		}
	}
	return nil
}

// adopt makes the indexer the owner of publishers that are new here, from where another indexer stands,
// which stays an owner. What is older is filled. Publishers that no indexer has anything of are left to the caller.
func (c *copier) adopt(ctx context.Context, within time.Duration, ids []peer.ID) map[peer.ID]bool {
	var wanted []copies.Part
	members := c.members.Load()
	for _, id := range ids {
		if ctx.Err() != nil || c.ix.store.Frozen() { // an indexer that leaves does not read on through a long list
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
	all, _ := c.ask(ctx, within, wanted)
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
		if t, info, err := (local{c.ix}).takeover(from[id], *o); err == nil {
			batch, infos = append(batch, t), append(infos, info)
		}
	}
	adopted := make(map[peer.ID]bool)
	for n, err := range c.ix.takeOver(batch, infos) {
		adopted[batch[n].Publisher] = err == nil && c.fill(batch[n].Publisher) == nil
	}
	return adopted
}

// progress tells of all copies under way, from here and to here.
func (c *copier) progress() []admin.Copy {
	all := c.served.Served()
	if p := c.now.Load(); p != nil {
		all = append(all, p.Now())
	}
	return all
}
