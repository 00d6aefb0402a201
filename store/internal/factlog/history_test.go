package factlog_test

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	model "github.com/signpost-index/signpost/internal/testutil/segmentmodel"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// history generates the entries that several readers write for one chain. The chain forks, the readers see stale heads, their clocks
// differ, and they learn of each other's entries late. Each writes what the model's rules allow, and sometimes what an operator asks for.
type history struct {
	rand     *rand.Rand
	now      model.Time
	contexts int
	ads      []model.Ad // by ID, from 1
	head     model.AdID
	writers  []*writer
	all      []model.Entry
}

type writer struct {
	id    int
	skew  model.Time
	clock model.Time
	open  model.Segment
	log   []model.Entry
}

func newHistory(rng *rand.Rand) *history {
	h := &history{rand: rng, now: 1 << 40, contexts: 1 + rng.IntN(4), ads: []model.Ad{{}}}
	for id := range 1 + rng.IntN(3) {
		h.writers = append(h.writers, &writer{id: id, skew: model.Time(rng.IntN(3000))})
	}
	for range 1 + rng.IntN(8) {
		h.publish()
	}
	return h
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func (h *history) publish() {
	kind := pick(h.rand, []model.Kind{model.Add, model.Add, model.Add, model.Update, model.Remove})
	ad := model.Ad{ID: model.AdID(len(h.ads)), Previous: h.head, Kind: kind, Context: h.rand.IntN(h.contexts)}
	h.ads, h.head = append(h.ads, ad), ad.ID
}

func (h *history) someAd() model.Ad { return pick(h.rand, h.ads[1:]) }

// tick returns a time that no other writer uses, so that no two advertisements have the same position.
func (h *history) tick(w *writer) model.Time {
	const maxWriters = 4
	w.clock = (max(w.clock, h.now+w.skew)/maxWriters+1)*maxWriters + model.Time(w.id)
	return w.clock
}

func (h *history) write(w *writer, e model.Entry) {
	if w.open == (model.Segment{}) || h.rand.IntN(12) == 0 {
		w.open = model.Segment{Born: h.tick(w), Nonce: h.rand.Int()}
	}
	e.Name, e.Time = model.Name{Segment: w.open, N: lengthsOf(w.log)[w.open] + 1}, h.tick(w)
	w.log, h.all = append(w.log, e), append(h.all, e)
}

func lengthsOf(entries []model.Entry) model.Lengths {
	lengths := model.Lengths{}
	for _, e := range entries {
		lengths[e.Name.Segment] = max(lengths[e.Name.Segment], e.Name.N)
	}
	return lengths
}

// beyond returns the entries of one log that another does not have, in the order in which they travel.
func beyond(from, have []model.Entry) (missing []model.Entry) {
	lengths := lengthsOf(have)
	for _, e := range from {
		if e.Name.N > lengths[e.Name.Segment] {
			missing = append(missing, e)
		}
	}
	slices.SortFunc(missing, func(a, b model.Entry) int { return cmp.Or(cmp.Compare(a.Time, b.Time), a.Name.Compare(b.Name)) })
	return missing
}

func (h *history) step() {
	h.now += 100
	w := pick(h.rand, h.writers)
	switch n := h.rand.IntN(100); {
	case n < 8:
		h.publish()
	case n < 9:
		h.head = h.someAd().ID
		h.publish()
	case n < 15:
		missing := beyond(pick(h.rand, h.writers).log, w.log)
		for _, e := range missing[:h.rand.IntN(len(missing)+1)] {
			w.log, w.clock = append(w.log, e), max(w.clock, e.Time)
		}
	case n < 16:
		h.write(w, model.Entry{Op: model.Reset})
	case n < 19:
		h.write(w, model.Entry{Op: pick(h.rand, []model.Op{model.Waived, model.Waived, model.Requeued}), Ad: model.Ad{ID: h.someAd().ID}})
	case n < 23:
		h.referToItem(w)
	default:
		h.read(w)
	}
}

// referToItem adopts or kills any writer's item, whose Stored entry may not have arrived.
func (h *history) referToItem(w *writer) {
	items := slices.DeleteFunc(slices.Clone(h.all), func(e model.Entry) bool { return e.Op != model.Stored })
	if len(items) == 0 {
		return
	}
	item := pick(h.rand, items)
	w.clock = max(w.clock, item.Time)
	if h.rand.IntN(2) == 0 {
		h.write(w, model.Entry{Op: model.Killed, Item: item.Name})
		return
	}
	h.write(w, model.Entry{Op: model.Adopted, Item: item.Name, Ad: item.Ad, Position: item.Position, StoredAt: item.Time})
}

func (h *history) read(w *writer) {
	c := model.Fold(w.log, 0)
	work := c.Misplaced()
	if len(work) == 0 {
		work = slices.Concat(c.Unstored(nil), c.Outdated(), c.Removed())
		for _, cursor := range c.Cursors() {
			work = append(work, model.Entry{Op: model.Read, Ad: h.ads[cursor.Ad], Position: cursor.Position})
		}
		head := h.ads[h.head]
		if h.rand.IntN(3) == 0 {
			head = h.someAd()
		}
		if !c.EndsWalk(head.ID) {
			work = append(work, model.Entry{Op: model.Read, Ad: head, Position: model.Position{Seen: h.tick(w)}})
		}
	}
	if len(work) > 0 {
		h.write(w, pick(h.rand, work))
	}
}

// The functions below translate from the model to the product.

func adID(id model.AdID) (out facts.AdID) {
	binary.BigEndian.PutUint32(out[:], uint32(id))
	return out
}

func contextKey(context int) facts.ContextKey { return facts.ContextKey{byte(context), 1} }

func position(p model.Position) facts.Position {
	return facts.Position{Seen: segment.Time(p.Seen), Below: uint64(p.Below)}
}

func name(n model.Name) segment.Name {
	return segment.Name{Segment: segment.ID{Born: segment.Time(n.Segment.Born), Nonce: uint64(n.Segment.Nonce)}, N: uint32(n.N)}
}

var (
	kinds = map[model.Kind]facts.Kind{model.Add: facts.Addition, model.Update: facts.Update, model.Remove: facts.Removal}
	ops   = map[model.Op]facts.Op{
		model.Read: facts.Read, model.Stored: facts.Stored, model.Described: facts.Described, model.Killed: facts.Killed,
		model.Adopted: facts.Adopted, model.Reset: facts.Reset, model.Waived: facts.Waived, model.Requeued: facts.Requeued,
	}
)

func translate(entries []model.Entry) (out []facts.Entry) {
	for _, e := range entries {
		f := facts.Entry{
			Name: name(e.Name), Time: segment.Time(e.Time), Op: ops[e.Op], Ad: adID(e.Ad.ID), Context: contextKey(e.Ad.Context),
			Position: position(e.Position), Source: adID(e.Metadata), StoredAt: segment.Time(e.StoredAt),
		}
		switch e.Op {
		case model.Read:
			f.Previous, f.Kind, f.CID = adID(e.Ad.Previous), kinds[e.Ad.Kind], storetest.CID(uint64(e.Ad.ID))
			if e.Ad.Kind != model.Remove {
				f.Body = &facts.Body{Provider: "provider", ContextID: []byte{byte(e.Ad.Context)}, Metadata: []byte{byte(e.Ad.ID)}}
			}
		case model.Killed, model.Adopted:
			f.Item = name(e.Item)
		case model.Waived:
			f.Outcome = facts.Rejected
		}
		out = append(out, f)
	}
	return out
}

func sortedNames(items map[model.Name]model.Entry) []model.Name {
	return slices.SortedFunc(maps.Keys(items), model.Name.Compare)
}
