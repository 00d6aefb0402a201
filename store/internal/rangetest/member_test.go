package rangetest

import (
	"slices"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// member makes the calls to a store that the ingester and the copier of an indexer make.
type member struct {
	t    *testing.T
	name string
	s    *state.State
	c    *chain
}

// walkStride is the distance between the positions of two heads, as in package ingest.
const walkStride = 1 << 32

// must returns the value of a call that cannot fail in a correct store.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (m member) must(errs ...error) {
	m.t.Helper()
	storetest.Must(m.t, errs...)
}

func (m member) known() *state.Publisher { return m.s.Known(m.c.id) }

func (m member) hasRole() bool { return m.known().Assignment.Role != 0 }

func (m member) isOwner() bool { return m.known().Assignment.Role == rows.RoleOwner }

func (m member) role() roles.RoleState {
	m.must(m.s.Sync())
	st, _, err := roles.On(m.s).RoleState(m.c.id)
	m.must(err)
	return st
}

func (m member) finds(n int) bool {
	return len(must(records.On(m.s).Find(storetest.MH(m.c.salt+uint64(n))))) > 0
}

func (m member) newest() rows.AdRef {
	newest, _, err := chains.On(m.s).Newest(m.c.id)
	m.must(err)
	return newest
}

func (m member) hasRead(ad cid.Cid) bool { return must(chains.On(m.s).InChain(m.c.id, ad)) }

// stopsAt reports whether a walk ends before an ad.
func (m member) stopsAt(ad cid.Cid, scans []rows.Scan) bool {
	if !ad.Defined() || ad == m.known().Progress.Mark.Ad || m.hasRead(ad) {
		return true
	}
	return slices.ContainsFunc(scans, func(s rows.Scan) bool { return s.Next == ad })
}

// read walks back over at most limit ads, from the head if that is new, and otherwise from the newest unfinished walk.
func (m member) read(limit int) {
	scans := must(chains.On(m.s).Scans(m.c.id))
	batch := exchange.WalkBatch{Publisher: m.c.id, Check: func() error { return nil }}
	at := rows.Scan{Next: m.c.cids[m.c.head()], Pos: must(chains.On(m.s).Top(m.c.id)) + walkStride}
	if m.stopsAt(at.Next, scans) {
		if len(scans) == 0 {
			return
		}
		at, scans = scans[0], scans[1:]
		batch.PreviousPos = uint64(at.Pos)
	}
	for !m.stopsAt(at.Next, scans) {
		if len(batch.Ads) == limit {
			batch.Cursor = &exchange.WalkCursor{Next: at.Next, Pos: uint64(at.Pos)}
			break
		}
		n := m.c.numbers[at.Next]
		ref := m.c.ref(n, at.Pos)
		walked := exchange.WalkedAd{Ad: ref.Ad, Prev: ref.Prev, Pos: uint64(ref.Pos)}
		if m.c.ads[n].isRemoval {
			walked.Removal = &exchange.Removal{Provider: m.c.id, ContextID: m.c.record(ref).ContextID}
		}
		batch.Ads = append(batch.Ads, walked)
		at = rows.Scan{Next: ref.Prev, Pos: at.Pos - 1}
	}
	must(apply.WalksOn(m.s).Record(batch))
}

// backlog returns the ads that are pending or queued for reprocessing.
func (m member) backlog() []rows.PendingAd {
	pending := must(chains.On(m.s).Backlog(m.c.id, 0, 1000))
	return append(pending, must(chains.On(m.s).AgainBacklog(m.c.id, 0, 1000))...)
}

func (m member) apply(ad rows.PendingAd) {
	n, kind := m.c.numbers[ad.Ad], records.EffectContent
	if m.c.ads[n].isRemoval {
		kind = records.EffectRemove
	}
	w := must(apply.Begin(m.s, m.c.record(ad.AdRef)))
	defer w.Abort()
	plan := must(w.Plan(kind, ad.Again))
	if plan.Passed {
		return
	}
	if plan.Effect.Kind == records.EffectContent {
		m.must(w.Put(storetest.MHs(m.c.salt+uint64(n), 1)))
	}
	plan.Effect.Provider = &records.ProviderUpdate{Time: storetest.Time}
	must(w.Commit(plan.Effect))
}

// catchUp does all work that is possible.
func (m member) catchUp() {
	for range 100 {
		m.read(1000)
		walked := m.reprocess()
		backlog := m.backlog()
		for _, ad := range backlog {
			m.apply(ad)
		}
		m.must(chains.MoveMarks(m.t.Context(), m.s))
		if !walked && len(backlog) == 0 && m.known().Progress.Scans == 0 {
			return
		}
	}
	m.t.Fatalf("%s does not catch up", m.name)
}

// copyFrom copies a part of another member, and ends the request for it.
func (m member) copyFrom(source member, top cid.Cid, part exchange.ChainPart) {
	from, to, since := load.On(source.s), load.On(m.s), m.known().Progress.Mark
	hasContent := func(publisher peer.ID, first, last uint64) bool { return publisher == m.c.id && part.Has(first, last) }
	stored, _, err := from.RecordsOf(nil, hasContent, 0, 1000)
	m.must(err)
	loader := must(to.Loader("copy"))
	ids := make(map[uint64]uint64)
	for _, r := range stored {
		r.Top = top
		local := must(loader.Add([]exchange.LoadRecord{r.LoadRecord}))
		for _, id := range r.IDs {
			ids[id] = local[0]
		}
	}
	if len(stored) > 0 {
		m.must(records.On(m.s).RegisterProvider(records.Provider{ID: m.c.id, Publisher: m.c.id}))
	}
	m.loadPostings(loader, source, ids)
	hasAd := func(publisher peer.ID, pos uint64) bool { return publisher == m.c.id && part.HasAd(pos) }
	ledger, _, err := from.LedgerOf(nil, hasAd, nil, 1000)
	m.must(err, to.AddLedger(ledger), to.Filled(m.c.id, top, part, since.Ad, uint64(since.Pos)))
}

// loadPostings copies the postings of some generations, and ends the load. ids maps the source's IDs to those of this member.
func (m member) loadPostings(loader *load.Loader, source member, ids map[uint64]uint64) {
	var all []postings.Posting
	for n := range m.c.ads { // this is much cheaper than a scan, which flushes the index
		hash := loader.Hash(storetest.MH(m.c.salt + uint64(n)))
		for _, id := range must(source.s.Index.Find(hash)) {
			if ids[id] != 0 {
				all = append(all, postings.Posting{Hash: hash, ID: ids[id]})
			}
		}
	}
	m.must(loader.Put(all, nil), loader.End())
}
