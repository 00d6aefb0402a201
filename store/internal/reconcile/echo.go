package reconcile

import (
	"cmp"
	"math"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
)

// An echo repeats the effect of a removal or an update in a log in which no walk has read it. It is a Read entry with a synthetic ID and
// no link. It therefore ends no walk, while the ordinary rules kill the items below it, correct the metadata, and keep older additions
// from being stored again. A Reset voids it like any other Read entry.

// findEchoes notes the other publishers that have content in the context of an advertisement, if that is its context's newest one.
func (t *tx) findEchoes(a *factlog.Ad, ad *Advertisement) {
	if ad.Kind != facts.Removal && ad.Kind != facts.Update {
		return
	}
	c := t.Context(a.Context)
	if newest := c.Newest(); newest != a.ID && (!newest.IsZero() || c.Removal() != a.Position) {
		return
	}
	id, rec, err := records.Record(t.Rows, ad.Provider, ad.ContextID)
	t.Fail(err)
	publishers, err := records.PublishersOf(t.Rows, id, rec)
	t.Fail(err)
	for _, publisher := range publishers {
		if publisher == t.Publisher() {
			continue
		}
		if t.echoes == nil {
			t.echoes = make(map[peer.ID][]*Advertisement)
		}
		t.echoes[publisher] = append(t.echoes[publisher], ad)
	}
}

// sendEchoes writes the echoes that findEchoes has noted. They are newer than everything in the other logs.
func (t *tx) sendEchoes() error {
	for publisher, ads := range t.echoes {
		err := t.r.updateIn(t.Rows, publisher, func(other *tx) error {
			at := other.NewPosition()
			for _, ad := range ads {
				if !other.Ad(other.id(ad.CID)).EndsWalk() { // otherwise both publishers serve it, and that chain says what follows it
					other.echo(ad, at)
				}
				at = at.Previous()
			}
			return nil
		})
		if err != nil && !isUnwritable(err) { // a busy log is being deleted, and another member writes the others
			return err
		}
	}
	return nil
}

// echo writes the echo of a removal, an update or the metadata of an addition, if that would change any item.
func (t *tx) echo(ad *Advertisement, at facts.Position) {
	c := t.Context(t.contextKey(&ad.Body))
	if c.Items() == 0 && c.Newest().IsZero() || c.IsRemoved(at) {
		return
	}
	e := facts.Entry{Op: facts.Read, Ad: t.id(ad.CID).Synthetic(), Kind: facts.Removal, Context: c.Key, Position: at}
	if ad.Kind != facts.Removal {
		if newest := c.Newest(); !newest.IsZero() && at.Before(t.Ad(newest).Position) {
			return
		}
		e.Kind, e.Body = facts.Update, metadataOf(&ad.Body)
	}
	if !t.Ad(e.Ad).Read {
		t.Write(e)
	}
}

// retractEcho moves the echo of an advertisement that has just been read below all walks. The advertisement itself now has the effect, and
// unlike its echo, it gets another position if its walk turns out to have started at a stale head.
func (t *tx) retractEcho(a *factlog.Ad) {
	if !t.Head.HasSynthetic {
		return
	}
	bottom := facts.Position{Seen: t.Head.Reset + 1, Below: math.MaxInt64} // without a Reset, that is below all migrated items too
	if echo := t.Ad(a.ID.Synthetic()); echo.Read && bottom.Before(echo.Position) {
		t.Write(facts.Entry{Op: facts.Read, Ad: echo.ID, Kind: echo.Kind, Context: echo.Context, Position: bottom})
	}
}

// mayPrecedeItems reports whether a removal that is being skimmed may be older than an item of its context. After a Reset, the items are
// below all walks until their advertisements are read again, which a skim does not do. Such a removal has to wait for an ordinary walk.
func (t *tx) mayPrecedeItems(ad *Advertisement, at facts.Position) bool {
	if ad.Kind != facts.Removal || t.Head.Reset == 0 {
		return false
	}
	c := t.Context(t.contextKey(&ad.Body))
	newest := c.Newest()
	if c.Items() == 0 || newest.IsZero() || t.Ad(newest).Position.Before(at) {
		return false
	}
	_, oldest := c.OldestItem()
	return !t.Ad(oldest).Read
}

// Skim applies consecutive advertisements to the existing content and providers, without recording them. It is for a store that has no
// room for its log to grow. Ordinary walks read the same advertisements when there is room again.
//
// from is the position of the first advertisement: the result of the preceding call, that of a stopped walk, or zero for a new head. Skim
// is idempotent, so the caller can start over if it loses its place.
func (r *Reader) Skim(publisher peer.ID, from facts.Position, ads []Advertisement) (next facts.Position, err error) {
	err = r.update("skim advertisements of", publisher, func(t *tx) error {
		next = cmp.Or(from, t.NewPosition())
		if next.Seen <= t.Head.Reset {
			return engine.ErrConflict
		}
		registry := newRegistry(t)
		for i := range ads {
			ad := &ads[i]
			id := t.id(ad.CID).Synthetic()
			if echo := t.Ad(id); echo.Read && echo.Position.Before(next) {
				next = echo.Position // what an earlier skim has found older than this echo must not overtake it
			}
			if ad.Kind != facts.Unverified && ad.check() == nil && t.Registration(ad.Provider) != nil {
				if ad.Kind.HasContext() && !t.Ad(t.id(ad.CID)).Read && !t.mayPrecedeItems(ad, next) {
					t.echo(ad, next)
				}
				if ad.Kind == facts.Removal {
					t.offerExtension(ad, facts.Origin{Ad: id, Position: next})
				}
				registry.offerAddrs(ad, facts.Origin{Ad: id, Position: next})
			}
			next = next.Previous()
		}
		registry.write()
		return nil
	})
	return next, err
}
