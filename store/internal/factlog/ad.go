package factlog

import (
	"cmp"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Ad is what a log knows about one advertisement. It is valid only during its transaction, which keeps it up to date.
type Ad struct {
	ID facts.AdID
	adState

	row     rows.AdIndex
	stored  []byte // the row's value on disk, or nil
	entries []*entry
	places  []place    // where its context lists it and its items
	queued  queuePlace // its row in a queue on disk
	counted bool       // rows.LogHead.Ads includes it
	// hadUpload is true if the advertisement has a row under rows.PrefixUpload on disk.
	hadUpload bool
	// hadDuplicates is true if it has one under rows.PrefixDuplicated.
	hadDuplicates bool
}

// adState is the fold of an advertisement's entries.
type adState struct {
	// Read is true if a walk has read the advertisement since the last Reset. Kind, Context, Previous and Position are set only then.
	Read     bool
	Kind     facts.Kind
	Context  facts.ContextKey
	Previous facts.AdID
	Position facts.Position
	// WasVerified is true if a walk before the last Reset has verified the advertisement.
	WasVerified bool

	Items     []Item       // oldest first
	Waiver    *facts.Entry // nil unless the advertisement is waived
	Inherited *facts.Entry // nil unless a store of an older format knew the advertisement; see foldInherited
	Time      segment.Time // that of the newest entry about the advertisement

	Body        *facts.Body // nil if it has been dropped
	PreviousCID cid.Cid     // undefined if it has been dropped
	cid         cid.Cid

	placedBy  *entry // the Read entry that has the lowest position
	decidedBy *entry // the newest waiver or Requeued entry that no Reset has cancelled
	isFloor   bool   // the Inherited entries end walks here
}

// Item is a live item.
type Item struct {
	Name     segment.Name
	Time     segment.Time
	Record   uint64 // the record ID in its postings, or 0 if this store does not have them
	Migrated bool
}

// foldAd derives the state of an advertisement from its entries. The other arguments are those of rows.LogHead.
func foldAd(entries []*entry, reset, cancelled segment.Time, ledgers rows.Ledgers) (a adState) {
	a.Inherited, a.isFloor = foldInherited(entries, reset, ledgers)
	for _, e := range entries {
		a.cid = cmp.Or(a.cid, e.CID)
		if e.Op == facts.Inherited {
			a.Time = max(a.Time, e.StoredAt)
		} else {
			a.Time = max(a.Time, e.Time)
		}
		switch {
		case e.Op == facts.Stored:
			a.Items = append(a.Items, Item{Name: e.Name, Time: e.Time, Record: e.Record, Migrated: e.Migrated})
		case e.Op == facts.Read && e.Position.Seen <= reset:
			a.WasVerified = a.WasVerified || e.Kind != facts.Unverified
		case e.Op == facts.Read:
			a.addRead(e)
		case !e.IsWaiver() && e.Op != facts.Requeued:
		case e.Op == facts.Inherited && &e.Entry != a.Inherited:
		case e.Time > cancelled && (a.decidedBy == nil || e.Compare(&a.decidedBy.Entry) > 0):
			a.decidedBy = e
		}
	}
	if a.decidedBy != nil && a.decidedBy.IsWaiver() {
		a.Waiver = &a.decidedBy.Entry
	}
	slices.SortFunc(a.Items, func(x, y Item) int { return cmp.Or(cmp.Compare(x.Time, y.Time), x.Name.Compare(y.Name)) })
	return a
}

func (a *adState) addRead(e *entry) {
	if !a.Read || e.Position.Before(a.Position) {
		a.Position, a.placedBy = e.Position, e
	}
	if e.Kind > a.Kind {
		a.Kind, a.Context = e.Kind, e.Context
	}
	a.Read = true
	a.Previous = cmp.Or(a.Previous, e.Previous)
	a.Body = cmp.Or(a.Body, e.Body)
	a.PreviousCID = cmp.Or(a.PreviousCID, e.PreviousCID)
}

// EndsWalk reports whether a walk that arrives at the advertisement has no need to read it.
func (a *adState) EndsWalk() bool {
	return a.Read || a.isFloor || a.Waiver != nil && a.Waiver.Op == facts.Waived && a.Waiver.EndsWalk
}

// isCounted reports whether rows.LogHead.Ads includes the advertisement. The reader also writes Read entries that only place an item or
// repeat an effect, and marks them by their IDs.
func (a *Ad) isCounted() bool { return a.Read && !a.ID.IsSynthetic() }

// Ad returns the state of an advertisement, which is empty if the log knows nothing about it.
func (t *Tx) Ad(id facts.AdID) *Ad {
	a := t.ads.byKey[id]
	if a == nil {
		a = t.loadAd(id)
		t.ads.add(id, a)
		t.refresh(a)
	}
	return a
}

// Peek is like Ad, but cheaper, because it neither loads the advertisement's context nor makes it a part of the transaction. The result
// is not kept up to date, and must not be changed or passed to other methods of t.
func (t *Tx) Peek(id facts.AdID) *Ad {
	if a := t.ads.byKey[id]; a != nil {
		return a
	}
	if a := t.loadAd(id); a.row.Reset == t.Head.Reset {
		return a
	}
	return t.Ad(id)
}

// loadAd returns the state that an advertisement had when its row was written.
func (t *Tx) loadAd(id facts.AdID) *Ad {
	a := &Ad{ID: id}
	a.stored = readInto(t, rows.AdKey(t.log.number, id), &a.row)
	a.entries = make([]*entry, 0, len(a.row.Entries)+1)
	for _, name := range a.row.Entries {
		a.entries = append(a.entries, t.indexedEntry(name))
	}
	a.adState = foldAd(a.entries, a.row.Reset, t.Head.Cancelled, t.Head.Ledgers)
	a.counted, a.hadUpload, a.hadDuplicates = a.isCounted(), a.row.Upload.Record != 0, len(a.Items) > 1
	a.places = a.wantedPlaces()
	a.queued = a.queuePlace(a.row.Queue)
	return a
}

// refresh derives an advertisement's state again, after its entries, its link or its context have changed. It moves the advertisement
// and its items to their new places in the context.
func (t *Tx) refresh(a *Ad) {
	if a.row.Reset != t.Head.Reset {
		t.discardUpload(&a.row) // an upload starts over, because the chain may be read again to repair lost postings
		a.row = rows.AdIndex{Reset: t.Head.Reset, Replace: a.IsLost()}
		a.queued, a.counted = queuePlace{}, false
	}
	a.adState = foldAd(a.entries, t.Head.Reset, t.Head.Cancelled, t.Head.Ledgers)
	if a.counted != a.isCounted() {
		a.counted = !a.counted
		adjust(&t.Head.Ads, a.counted)
	}
	if a.Read && !a.row.Link.Before(a.Position) {
		a.row.Link = facts.Position{}
	}
	a.row.Superseded = t.IsSuperseded(a)

	if t.readOnly {
		return
	}
	wanted := a.wantedPlaces()
	for _, p := range a.places {
		if !slices.Contains(wanted, p) {
			t.Context(p.context).remove(p.class, p.member)
		}
	}
	for _, p := range wanted {
		if !slices.Contains(a.places, p) {
			t.Context(p.context).insert(p.class, p.member)
		}
	}
	a.places = wanted
}

// place is the membership of an advertisement or an item in a context.
type place struct {
	context facts.ContextKey
	class   rows.Class
	member  rows.Member
}

func (a *Ad) wantedPlaces() (places []place) {
	if a.Kind.HasContext() {
		class := rows.Current
		if a.Kind == facts.Removal {
			class = rows.Removals
		} else if a.row.Superseded {
			class = rows.Removed
		}
		places = append(places, place{a.Context, class, rows.Member{Position: a.Position, Name: a.placedBy.local}})
	}
	for _, e := range a.entries {
		if e.Op == facts.Stored {
			places = append(places, place{e.Context, rows.Items, rows.Member{Position: a.positionOfItem(e), Name: e.local}})
		}
	}
	return places
}

// positionOfItem returns the position of one of the advertisement's items. The advertisement can be unread, after an adoption or a Reset.
// A removal then follows the item only if its walk started after the item's own, because it would otherwise have passed the item first.
func (a *Ad) positionOfItem(item *entry) facts.Position {
	if a.Read {
		return a.Position
	}
	if item.Migrated {
		return item.Position
	}
	return facts.Position{Seen: item.Position.Seen}
}

// CID returns the advertisement's CID, or cid.Undef if the log has dropped it or never had it.
func (a *Ad) CID() cid.Cid { return cmp.Or(a.cid, a.row.LinkCID) }

// Link returns the position that a successor gives an advertisement that is unread or misplaced. Otherwise it returns the zero value.
func (a *Ad) Link() facts.Position { return a.row.Link }

// IsSuperseded reports whether an advertisement is an addition or an update that a removal follows.
func (t *Tx) IsSuperseded(a *Ad) bool {
	return (a.Kind == facts.Addition || a.Kind == facts.Update) && t.Context(a.Context).IsRemoved(a.Position)
}

// Refilling reports whether the advertisement's multihashes are to be fetched again, into an item that exists.
func (a *Ad) Refilling() bool { return a.row.Refill }

// SetRefilling sets the result of Refilling. It concerns only this store, and a Reset clears it.
func (a *Ad) SetRefilling(refill bool) { a.row.Refill, a.row.Replace = refill, false }

// Replacing reports whether a refill is to store a new item, because no member has the newest one.
func (a *Ad) Replacing() bool { return a.row.Replace }

// Replace makes Refilling and Replacing true.
func (a *Ad) Replace() { a.row.Refill, a.row.Replace = true, true }

// Trouble returns the state of the retries of the work for which the advertisement is queued.
func (a *Ad) Trouble() rows.Trouble { return a.row.Trouble }

// SetTrouble sets the result of Trouble. It is cleared when the advertisement leaves its queue.
func (a *Ad) SetTrouble(trouble rows.Trouble) { a.row.Trouble = trouble }

// Upload returns the unfinished attempt to store the advertisement's multihashes.
func (a *Ad) Upload() rows.Upload { return a.row.Upload }

// SetUpload sets the result of Upload. The postings of an upload are discarded when the advertisement leaves the queue rows.Unstored.
func (a *Ad) SetUpload(upload rows.Upload) { a.row.Upload = upload }

// Restore gives an advertisement that has been read its payload back. That changes no fact, so it needs no entry.
func (t *Tx) Restore(a *Ad, ad, previous cid.Cid, body *facts.Body) {
	if a.Read {
		a.placedBy.CID, a.placedBy.PreviousCID, a.placedBy.Body = ad, previous, body
		t.refresh(a)
	}
}

// PositionOf returns the current position of the advertisement that a value was taken from. It is the zero value if a Reset has voided it.
func (t *Tx) PositionOf(origin facts.Origin) facts.Position {
	if !origin.Ad.IsZero() {
		if a := t.Peek(origin.Ad); a.Read {
			return a.Position
		}
	}
	if origin.Position.Seen <= t.Head.Reset {
		return facts.Position{}
	}
	return origin.Position
}

// adjust increments a counter if up is true, and otherwise decrements it.
func adjust(counter *uint64, up bool) {
	if up {
		*counter++
	} else {
		*counter--
	}
}

// NewestEntry returns the name of the newest entry about the advertisement, or the zero value if there is none.
func (a *Ad) NewestEntry() segment.Name {
	var newest facts.Version
	for _, e := range a.entries {
		if !e.StandIn && e.Version().Compare(newest) > 0 {
			newest = e.Version()
		}
	}
	return newest.Name
}
