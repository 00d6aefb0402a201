package convert_test

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// This file writes the rows of formats 8 to 10 as their ingester did. TestReleasedStores covers stores that real releases have written.

// openOld opens a store without converting it.
func openOld(t testing.TB, cfg engine.Config) *convert.Import {
	t.Helper()
	old, err := convert.OpenImport(cfg)
	storetest.Must(t, err)
	old.State().Reclaims = engine.NewTask("", nil) // garbage stays for the conversion
	t.Cleanup(func() { storetest.Must(t, old.Close()) })
	return old
}

// oldTx is a transaction on the old store. It panics on an error.
type oldTx struct{ *state.Tx }

func check(errs ...error) { must(0, errors.Join(errs...)) }

func (w *world) change(fn func(oldTx)) {
	must(w.s.Update(func(t *state.Tx) error {
		fn(oldTx{t})
		return nil
	}))
}

func (t oldTx) set(key []byte, row rows.Row) { check(t.Set(key, rows.Encode(row))) }

// ledgerRow returns the outcome of an advertisement, or the zero value.
func (t oldTx) ledgerRow(a *ad) rows.Ledger {
	row, _, err := engine.GetRow(t.Batch, t.State.KeySecret.LedgerKey(a.Ad), rows.Decode[rows.Ledger])
	return must(row, err)
}

// setVerdict keeps the ledger row of another publisher that has applied the same advertisement.
func (t oldTx) setVerdict(a *ad, verdict rows.Verdict, reason string) {
	a.verdict = verdict
	if t.appliedByOther(a) == "" {
		row := rows.Ledger{Publisher: must(t.MakeNumber(a.Publisher)), Pos: a.Pos, Verdict: verdict, Reason: reason, Time: time.Now()}
		t.set(t.State.KeySecret.LedgerKey(a.Ad), &row)
	}
}

func (t oldTx) appliedByOther(a *ad) peer.ID {
	if row := t.ledgerRow(a); row.Verdict == rows.Applied && row.Reason == "" && row.Publisher != must(t.MakeNumber(a.Publisher)) {
		return must(t.State.Peers.Name(t.Batch, row.Publisher))
	}
	return ""
}

// scan records consecutive advertisements as pending. If the preceding one is unread, the walk stops there.
func (c *chain) scan(ads ...*ad) {
	if i := slices.Index(c.ads, ads[0]); i > 0 && c.ads[i-1].verdict == 0 {
		c.gaps = append(c.gaps, c.ads[i-1].Pos)
	}
	c.above = append(c.above, ads...)
	c.w.change(func(t oldTx) {
		for _, a := range ads {
			t.setVerdict(a, rows.Pending, "")
		}
		c.moveMark(t)
	})
}

// moveMark lets the checkpoint pass the finished advertisements, and rewrites the lists of the others.
func (c *chain) moveMark(t oldTx) {
	p := t.ChangeProgress(c.publisher)
	for len(c.above) > 0 && c.above[0].verdict != rows.Pending && (len(c.gaps) == 0 || c.above[0].Pos < c.gaps[0]) {
		a := c.above[0]
		c.above = c.above[1:]
		if p.Mark.Ad.Defined() && len(c.runs) == 0 { // the chain began with a jump, so heights are unknown
			p.Height++
		} else {
			p.Height = a.height
			c.addToRuns(a)
			check(t.Put(c.publisher, &c.runs))
		}
		p.Mark, p.MarkTime = a.AdRef, time.Now()
	}
	for _, key := range c.listed {
		check(t.Delete(key))
	}
	c.listed, p.Above, p.Pending, p.Again, p.Scans = nil, 0, 0, 0, uint64(len(c.gaps))
	list := func(prefix byte, a *ad, count *uint64) {
		key := rows.PeerPosKey(prefix, c.publisher, a.Pos)
		t.set(key, &rows.ListedAd{AdRef: a.AdRef})
		c.listed = append(c.listed, key)
		*count++
	}
	for _, a := range c.above {
		if a.verdict == rows.Pending {
			list(rows.PrefixPending, a, &p.Pending)
		} else {
			list(rows.PrefixAbove, a, &p.Above)
		}
	}
	for _, a := range c.queued {
		list(rows.PrefixAgain, a, &p.Again)
	}
	for _, pos := range c.gaps {
		check(t.Set(rows.PeerPosKey(rows.PrefixScan, c.publisher, pos), []byte("resume point")))
	}
}

func (c *chain) addToRuns(a *ad) {
	if n := len(c.runs); n > 0 {
		r := &c.runs[n-1]
		if step := a.Pos - r.Last; (r.Step == 0 || r.Step == step) && a.height == c.runs.HeightAt(r.Last)+1 {
			r.Step, r.Last = step, a.Pos
			return
		}
	}
	c.runs = append(c.runs, rows.Run{Pos: a.Pos, Last: a.Pos, Height: a.height})
}

// setMark makes an advertisement the checkpoint without a walk. The ledger rows of older pending ones do not change.
func (c *chain) setMark(a *ad) {
	c.above = slices.DeleteFunc(c.above, func(other *ad) bool { return other.Pos <= a.Pos })
	c.w.change(func(t oldTx) {
		p := t.ChangeProgress(c.publisher)
		p.Mark, p.MarkTime, p.Height = a.AdRef, time.Now(), a.height
		t.setVerdict(a, rows.MarkedDone, "")
		c.moveMark(t)
	})
}

// queue lists advertisements for reprocessing.
func (c *chain) queue(ads ...*ad) {
	c.w.change(func(t oldTx) {
		for _, a := range ads {
			if verdict := a.verdict; verdict == rows.Applied {
				t.setVerdict(a, rows.Pending, "")
				a.verdict = verdict
			}
			if !slices.Contains(c.queued, a) {
				c.queued = append(c.queued, a)
			}
		}
		c.moveMark(t)
	})
}

func (c *chain) request(r rows.Requests) { c.w.change(func(t oldTx) { check(t.Put(c.publisher, &r)) }) }

func (c *chain) assign(role rows.Role) {
	c.w.change(func(t oldTx) {
		a := rows.Assignment{Publisher: c.publisher, Role: role, Time: storetest.Time}
		if role == rows.RoleHolder {
			a.Stop = t.Progress(c.publisher).Stand()
		}
		check(t.Assign(a))
	})
}

// setFrozen freezes or thaws the old store. A thaw requests the content that has been skipped.
func (w *world) setFrozen(frozen bool) {
	if w.s.Frozen.Swap(frozen) == frozen {
		return
	}
	w.change(func(t oldTx) {
		for id, p := range t.Committed().Publishers() {
			info := p.Info
			info.Frozen = rows.Stand{}
			if frozen {
				info.Frozen = p.Progress.Stand()
			} else if !must(t.Has(rows.PeerKey(rows.PrefixRequests, id))) {
				check(t.Put(id, &rows.Requests{Skipped: true, Floor: p.Info.Frozen}))
			}
			check(t.SetInfo(id, info))
		}
		if frozen {
			check(t.Freeze(time.Now(), ""))
		} else {
			check(t.Unfreeze())
		}
	})
}

// apply applies pending or queued advertisements.
func (c *chain) apply(ads ...*ad) {
	for _, a := range ads {
		var isStored bool
		c.w.change(func(t oldTx) {
			isStored = a.kind == facts.Addition && t.Takes(a.Publisher) && !t.record(a).supersedes(a) && t.appliedByOther(a) == ""
		})
		if isStored {
			c.put(a, a.mhs)
		}
		c.finish(a, func(t oldTx) rows.Verdict { return t.apply(a, isStored) }, "")
	}
}

func (c *chain) reject(a *ad) {
	c.finish(a, func(oldTx) rows.Verdict { return rows.Rejected }, "no entries")
}

func (c *chain) finish(a *ad, effect func(oldTx) rows.Verdict, reason string) {
	c.queued, a.isPartial = slices.DeleteFunc(c.queued, func(other *ad) bool { return other == a }), false
	c.w.change(func(t oldTx) {
		t.setVerdict(a, effect(t), reason)
		check(t.Delete(rows.PeerPosKey(rows.PrefixCursor, a.Publisher, a.Pos)))
		c.moveMark(t)
	})
}

// interrupt stores the first multihash of a pending addition, and a cursor.
func (c *chain) interrupt(a *ad) {
	var isSuperseded bool
	c.w.change(func(t oldTx) { isSuperseded = t.record(a).supersedes(a) })
	if isSuperseded {
		return
	}
	gen := c.put(a, a.mhs[:1])
	c.w.change(func(t oldTx) {
		t.set(rows.PeerPosKey(rows.PrefixCursor, a.Publisher, a.Pos), &rows.Cursor{Ad: a.Ad, ID: gen.ID, First: gen.First, Puts: 1})
	})
	a.isPartial = true
}

// interruptCopy starts to copy the chain up to its head, and loads only the lowest hash of an addition.
func (c *chain) interruptCopy(a *ad) {
	top := c.head().AdRef
	c.request(rows.Requests{Fill: true, Top: top})
	loaded := *a
	loaded.Pos, loaded.Prev = top.Pos, cid.Undef
	lowest := slices.MinFunc(a.mhs, func(x, y multihash.Multihash) int {
		hx, hy := c.w.s.Index.HashOf(x), c.w.s.Index.HashOf(y)
		return cmp.Compare(hx.Prefix(), hy.Prefix())
	})
	c.put(&loaded, []multihash.Multihash{lowest})
	c.w.change(func(t oldTx) {
		rec := t.record(&loaded)
		t.joinGeneration(rec, &loaded).Postings = uint64(len(a.mhs))
		t.Totals.Postings += uint64(len(a.mhs))
		t.setMetadata(rec, &loaded)
		t.saveRecord(rec, &loaded)
	})
}

// put adds postings to an addition's generation, and returns that.
func (c *chain) put(a *ad, mhs []multihash.Multihash) (gen rows.Generation) {
	c.w.change(func(t oldTx) {
		rec := t.record(a)
		gen = *t.joinGeneration(rec, a)
		t.saveRecord(rec, a)
	})
	must(records.PutPostings(c.w.s, a.Publisher, gen.ID, mhs, func([]postings.Hash) {}))
	return gen
}

// oldRecord is a record with all of its generations.
type oldRecord struct {
	rows.Record
	id          uint64
	generations []rows.Generation
}

func (t oldTx) record(a *ad) *oldRecord {
	id, row, err := records.Record(t.Tx, a.Provider, a.ContextID)
	rec := &oldRecord{Record: row, id: id}
	check(err, records.Generations(t.Batch, id, row, func(gen rows.Generation) error {
		rec.generations = append(rec.generations, gen)
		return nil
	}))
	return rec
}

// seen returns the record's history of a publisher.
func (rec *oldRecord) seen(publisher peer.ID) *rows.Seen {
	i := slices.IndexFunc(rec.SeenList, func(s rows.Seen) bool { return s.Publisher == publisher })
	if i < 0 {
		i, rec.SeenList = len(rec.SeenList), append(rec.SeenList, rows.Seen{Publisher: publisher})
	}
	return &rec.SeenList[i]
}

func (rec *oldRecord) supersedes(a *ad) bool { return a.Pos <= rec.seen(a.Publisher).Removed }

// joinGeneration returns the generation of an addition. One that follows the checkpoint extends its predecessor's.
func (t oldTx) joinGeneration(rec *oldRecord, a *ad) *rows.Generation {
	var newest *rows.Generation
	publisher, mark := must(t.MakeNumber(a.Publisher)), t.Progress(a.Publisher).Mark
	for i, gen := range rec.generations {
		if gen.Publisher == publisher && gen.First <= a.Pos && (newest == nil || gen.First > newest.First) {
			newest = &rec.generations[i]
		}
	}
	if newest != nil && (a.Pos <= newest.Last || a.Prev == mark.Ad && a.Pos > mark.Pos) {
		newest.Last = max(newest.Last, a.Pos)
		return newest
	}
	gen := rows.Generation{ID: must(t.NewID()), Publisher: publisher, First: a.Pos, Last: a.Pos}
	rec.id, rec.generations = cmp.Or(rec.id, gen.ID), append(rec.generations, gen)
	return &rec.generations[len(rec.generations)-1]
}

func (t oldTx) endGenerations(rec *oldRecord, ends func(rows.Generation) bool) {
	rec.generations = slices.DeleteFunc(rec.generations, func(gen rows.Generation) bool {
		if !ends(gen) {
			return false
		}
		t.Totals.Postings -= gen.Postings
		check(records.DiscardPostings(t.Tx, gen.ID, gen.Postings))
		if gen.ID != rec.id {
			check(t.Delete(rows.IDKey(rows.PrefixRecord, gen.ID)), t.Delete(rows.GenerationKey(rec.id, gen.Publisher, gen.First)))
		}
		return true
	})
}

// setMetadata clears the metadata if a is nil.
func (t oldTx) setMetadata(rec *oldRecord, a *ad) {
	if rec.Held() {
		t.Totals.Records--
	}
	rec.Publisher, rec.Pos, rec.Metadata, rec.Writer = "", 0, nil, 0
	if a != nil {
		rec.Publisher, rec.Pos, rec.Metadata, rec.Writer = a.Publisher, a.Pos, a.Metadata, must(t.MakeNumber(a.Publisher))
		t.Totals.Records++
	}
}

// saveRecord writes a record. One that only remembers a removal stays, as if no reclaim pass had run.
func (t oldTx) saveRecord(rec *oldRecord, a *ad) {
	if rec.id == 0 {
		rec.id = must(t.NewID())
	}
	if rec.Provider = must(t.ProviderNumber(a.Provider)); rec.Provider == 0 {
		rec.Provider = must(t.MakeNumber(a.Provider))
	}
	rec.ContextID, rec.Own, rec.Others = a.ContextID, rows.Generation{}, 0
	rec.SeenList = slices.DeleteFunc(rec.SeenList, func(s rows.Seen) bool { return s.Last == 0 })
	for _, gen := range rec.generations {
		if gen.ID == rec.id {
			rec.Own = gen
			continue
		}
		rec.Others++
		check(t.Set(rows.IDKey(rows.PrefixRecord, gen.ID), rows.EncodeForward(rec.id)))
		t.set(rows.GenerationKey(rec.id, gen.Publisher, gen.First), &gen)
	}
	check(t.Set(t.State.KeySecret.RecordIDKey(rec.Provider, rec.ContextID), binary.AppendUvarint(nil, rec.id)))
	t.set(rows.IDKey(rows.PrefixRecord, rec.id), &rec.Record)
}

// apply writes the effect of an advertisement, and returns its verdict. isStored is true if its multihashes have been put.
func (t oldTx) apply(a *ad, isStored bool) rows.Verdict {
	rec, takes := t.record(a), t.Takes(a.Publisher)
	isListed := takes || must(t.Has(rows.PeerKey(rows.PrefixProvider, a.Provider)))
	if isListed {
		t.register(a, !rec.supersedes(a) && (takes || rec.Held()))
	}
	verdict := rows.Applied
	switch other := t.appliedByOther(a); {
	case other != "":
		check(t.Set(rows.AppendPart(rows.PeerKey(rows.PrefixLeans, other), a.Publisher), nil))
		return verdict
	case rec.supersedes(a) && a.kind == facts.Addition:
		return rows.Superseded
	case a.kind == facts.Neutral && !isListed, a.kind == facts.Update && !takes && !rec.Held():
		return rows.SkippedFrozen
	case a.kind == facts.Neutral, rec.supersedes(a):
		return verdict
	case a.kind == facts.Removal:
		t.remove(rec, a)
		return verdict
	case isStored:
		t.joinGeneration(rec, a).Postings += uint64(len(a.mhs))
		t.Totals.Postings += uint64(len(a.mhs))
		t.ChangeProgress(a.Publisher).Multihashes += uint64(len(a.mhs))
	case a.kind == facts.Addition:
		if verdict = rows.SkippedFrozen; rec.id == 0 {
			return verdict
		}
		t.endGenerations(rec, func(gen rows.Generation) bool { return gen.First == a.Pos && gen.Postings == 0 })
	}
	if seen := rec.seen(a.Publisher); a.Pos >= seen.Last && (verdict == rows.Applied || rec.Held()) {
		seen.Last = a.Pos
		t.setMetadata(rec, a)
	}
	t.saveRecord(rec, a)
	return verdict
}

// remove applies a removal. Unless a newer advertisement of its chain has been applied, it also removes what other publishers have added.
func (t oldTx) remove(rec *oldRecord, a *ad) {
	publisher, isNewest := must(t.MakeNumber(a.Publisher)), a.Pos >= rec.seen(a.Publisher).Last
	t.endGenerations(rec, func(gen rows.Generation) bool {
		return gen.Publisher == publisher && gen.Last < a.Pos || gen.Publisher != publisher && isNewest
	})
	if rec.Publisher == a.Publisher && rec.Pos <= a.Pos || rec.Publisher != a.Publisher && isNewest {
		t.setMetadata(rec, nil)
	}
	for i, seen := range rec.SeenList {
		if isNewest {
			rec.SeenList[i].Removed = seen.Last
		}
	}
	seen := rec.seen(a.Publisher)
	seen.Last, seen.Removed = max(seen.Last, a.Pos), a.Pos
	t.saveRecord(rec, a)
}

// register updates a provider's registry entry, and optionally the extended providers of the advertisement's context.
func (t oldTx) register(a *ad, extends bool) {
	isNewer := func(than rows.Register) bool { return than.Publisher != a.Publisher || than.Pos < a.Pos }
	from := rows.Register{Publisher: a.Publisher, Pos: a.Pos}
	if p, _, err := engine.Get[rows.Provider](t.Batch, a.Provider); isNewer(must(p, err).Last) {
		check(t.Put(a.Provider, &rows.Provider{Last: from, LastAd: a.Ad, LastAdTime: storetest.Time, AddrsFrom: from, Addrs: a.addrs}))
	}
	key := rows.ContextKey(rows.PrefixExtended, a.Provider, a.ContextID)
	current, exists, err := engine.GetRow(t.Batch, key, rows.Decode[rows.Extended])
	switch {
	case !extends || !isNewer(must(current, err).Register):
	case a.extended:
		t.set(key, &rows.Extended{Register: from, Set: *storetest.Extended("helper")})
	case a.kind == facts.Removal && exists:
		t.set(key, &rows.Extended{Register: from})
	}
}

// release resets a publisher's progress, and leaves its content to a later sweep.
func (c *chain) release() {
	c.w.change(func(t oldTx) {
		p := t.ChangeProgress(c.publisher)
		*p = rows.Progress{Epoch: p.Mark.Pos + 1, Multihashes: p.Multihashes, LastPeerAtRelease: uint64(t.Totals.LastPeer)}
		check(t.Unassign(c.publisher))
	})
}
