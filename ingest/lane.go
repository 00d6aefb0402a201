package ingest

import (
	"context"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

// lane applies ads of a session, one after the other. If the entries of an ad are here, it has
// one turn of the processor from the signature to the commit.
type lane struct {
	*session
	file    *mirrored  // of the ad in work; nil if it has none
	entries []byte     // the first block of entries of the ad in work; nil if it is to be fetched
	turn    *slot      // of the processor; nil if the lane has none
	paced   store.Turn // is taken with turn, and makes the lane give way to lookups
}

const (
	// turnLasts is how long a lane keeps the processor over small ads while others wait: to pass it
	// on takes longer than one of them.
	turnLasts = time.Millisecond
	// spareTurns are lanes more than processors, as lanes wait for the store, too.
	spareTurns = 2
	// smallEntries is the average size of a block of entries up to which a lane takes many ads
	// at once, and fetches what they need with few requests.
	smallEntries = 4 << 10
)

// run applies ads until none are left, or there are too many lanes.
func (l *lane) run(ctx context.Context) {
	defer l.endTurn()
	left := true
	for n := l.goesOn(left); n > 0; n = l.goesOn(left && ctx.Err() == nil) {
		jobs, wait := l.feed.next(n)
		switch {
		case len(jobs) > 0:
			l.load(ctx, jobs)
			for _, j := range jobs {
				l.feed.done(j, l.do(ctx, j))
			}
			l.i.flush()
			l.grow(ctx)
		case wait == nil:
			left = false
		default:
			l.endTurn()
			select {
			case <-wait:
			case <-ctx.Done():
			}
		}
	}
}

// load fetches small ads of the backlog with one request, and the entries of all with another one.
// What does not come is fetched when it is needed.
func (l *lane) load(ctx context.Context, jobs []job) {
	if len(jobs) == 1 {
		return
	}
	l.endTurn()
	var cids []cid.Cid
	for _, j := range jobs {
		if j.ad == nil {
			cids = append(cids, j.Ad)
		}
	}
	blocks := l.fetchMany(ctx, cids, ipnihttp.HintAdvertisement)
	cids = nil
	takes := l.i.cfg.Store.Takes(l.publisher)
	for n := range jobs {
		j := &jobs[n]
		if block := blocks[j.Ad]; block != nil {
			if ad, err := schema.DecodeAdvertisement(j.Ad, block); err == nil {
				j.ad, j.raw = ad, l.i.toMirror(block)
			}
		}
		if takes && j.ad != nil && effectOf(j.ad) == store.EffectContent {
			cids = append(cids, j.ad.Entries)
		}
	}
	blocks = l.fetchMany(ctx, cids, ipnihttp.HintEntryChunk)
	for n := range jobs {
		if j := &jobs[n]; j.ad != nil {
			j.entries = blocks[j.ad.Entries]
		}
	}
}

// takeTurn waits for the processor if the lane does not have it.
func (l *lane) takeTurn(ctx context.Context) (err error) {
	if l.turn == nil {
		if l.turn, err = l.i.turns.take(ctx, &l.used); err != nil {
			return err
		}
		l.paced = l.i.cfg.Store.Turn()
	}
	l.paced.Take()
	return nil
}

// endTurn is called before each wait.
func (l *lane) endTurn() {
	if l.turn != nil {
		l.paced.End()
		l.turn.leave()
		l.turn = nil
	}
}

// passTurn is endTurn after a step of an ad, unless the turn can go on.
func (l *lane) passTurn() {
	if l.turn != nil && (l.entries == nil || l.turn.over()) {
		l.endTurn()
	}
}
