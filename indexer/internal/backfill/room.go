package backfill

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/indexer/internal/diskwatch"
	"github.com/signpost-index/signpost/internal/storeapi"
)

// This file keeps copies within the indexer's space. A copy arrives in the order of its hashes, so an unfinished one is useless. The
// indexer therefore starts only what fits, and leaves the rest of a range to the assigner, which chooses another indexer for it.

const (
	// A copy may use all but 1/marginDivisor of the room, because its size is an estimate and ingest continues. A further copy can use
	// the rest.
	marginDivisor = 8
	// It also leaves 1/slackDivisor of the capacity, because a store needs more space until it has compacted a copy.
	slackDivisor = 32
	// ingestDivisor gives the share of the capacity that a copy leaves for new advertisements, if the request says so.
	ingestDivisor = 8
	// A merge may always use 1/smallMergeDivisor of the room, so that a few missed advertisements do not divide a replica.
	smallMergeDivisor = 4
	// minRoomDivisor gives the smallest share of the capacity that is worth another attempt.
	minRoomDivisor = 64
	// retryUnfilledAfter is how long the indexer reports that a range does not fit, unless it gains room. The range may have shrunk since.
	retryUnfilledAfter = time.Hour
)

// unfilledRanges remembers the ranges for which the indexer has had no room. It is safe for concurrent use.
type unfilledRanges struct {
	mu          sync.Mutex
	byPublisher map[peer.ID]unfilledRange
	fetched     map[peer.ID]cid.Cid // the tops of the ranges that it fetches instead; see fetchInstead
}

type unfilledRange struct {
	top   cid.Cid
	bytes int64 // its estimated size
	room  int64 // the indexer's room at the time
	since time.Time
}

// Unfilled returns the values of admin.PublisherRole.UnfilledTo and UnfilledBytes.
func (c *Copier) Unfilled(publisher peer.ID) (top cid.Cid, bytes int64) {
	c.unfilled.mu.Lock()
	defer c.unfilled.mu.Unlock()
	u := c.unfilled.byPublisher[publisher]
	return u.top, u.bytes
}

// noteUnfilled records that a range of the given size does not fit into the given room.
func (c *Copier) noteUnfilled(p copies.Part, bytes, room int64) {
	c.unfilled.mu.Lock()
	if c.unfilled.byPublisher == nil {
		c.unfilled.byPublisher = make(map[peer.ID]unfilledRange)
	}
	c.unfilled.byPublisher[p.Publisher] = unfilledRange{top: p.Top, bytes: max(bytes, 1), room: room, since: time.Now()}
	c.unfilled.mu.Unlock()
	storeapi.Of(c.cfg.Store).Changes.Note(p.Publisher)
}

// expireUnfilled forgets the ranges that may fit now.
func (c *Copier) expireUnfilled() {
	space := c.cfg.Space()
	var expired []peer.ID
	c.unfilled.mu.Lock()
	for publisher, u := range c.unfilled.byPublisher {
		hasGrown := space.Room < 0 || space.Room > u.room+space.Capacity()/minRoomDivisor
		if hasGrown || time.Since(u.since) >= retryUnfilledAfter {
			delete(c.unfilled.byPublisher, publisher)
			expired = append(expired, publisher)
		}
	}
	c.unfilled.mu.Unlock()
	if len(expired) > 0 {
		storeapi.Of(c.cfg.Store).Changes.Note(expired...)
	}
}

// copyBudget returns the number of bytes that a copy may load, which can be negative. The room must be known.
func copyBudget(space diskwatch.Space, keepsRoom bool) int64 {
	budget := space.Room - space.Capacity()/slackDivisor
	if keepsRoom {
		budget -= space.Capacity() / ingestDivisor
	}
	return budget - budget/marginDivisor
}

// mergeBudget returns the number of bytes that a merge may load, or -1 if the room is unknown.
func mergeBudget(space diskwatch.Space) int64 {
	if space.Room < 0 {
		return -1
	}
	return max(copyBudget(space, false), space.Room/smallMergeDivisor)
}

// limitToRoom reduces a planned copy to what fits. sourceBytes is the size of the source's whole store. If nothing fits, it ends the
// requests.
func (c *Copier) limitToRoom(ctx context.Context, cp *copies.Copy, sourceBytes int64) error {
	space := c.cfg.Space()
	cp.Room = space.Room
	budget := copyBudget(space, slices.ContainsFunc(cp.Parts, func(p copies.Part) bool { return p.KeepsRoom }))
	if space.Room < 0 || len(cp.Parts) == 0 || sourceBytes <= max(budget, 0) {
		return nil
	}
	wanted := cp.Parts
	fitting, err := c.client.Fit(ctx, cp.Find, wanted, budget)
	cp.Parts = fitting.Parts
	if err != nil || len(cp.Parts) > 0 {
		return err
	}
	for _, p := range wanted {
		bytes, tooLarge := fitting.TooLarge[p.Publisher]
		if !tooLarge || c.fetchInstead(p, space) {
			continue
		}
		c.cfg.Log.Info("older content does not fit; leaving it to another indexer", "publisher", p.Publisher, "bytes", bytes)
		c.noteUnfilled(p, bytes, space.Room)
		err = errors.Join(err, storeapi.Of(c.cfg.Store).Bulk.CancelFill(p.Publisher, p.Top))
	}
	return err
}

// fetchInstead decides whether a range of which no part can be copied is fetched from its publisher. That is the case if this indexer is
// mostly empty, so that another one would fare no better. A source cannot divide what it has copied itself, whereas a fetch keeps the
// advertisements that it has stored when the indexer freezes.
func (c *Copier) fetchInstead(p copies.Part, space diskwatch.Space) bool {
	if !p.OneRange || p.KeepsRoom || space.Room < space.Capacity()/2 || c.PublisherUnavailable(p.Publisher) || c.isFetched(p) {
		return false
	}
	c.cfg.Log.Info("a range is too large to copy, and cannot be divided; fetching it from the publisher", "publisher", p.Publisher)
	c.unfilled.mu.Lock()
	defer c.unfilled.mu.Unlock()
	if c.unfilled.fetched == nil {
		c.unfilled.fetched = make(map[peer.ID]cid.Cid)
	}
	c.unfilled.fetched[p.Publisher] = p.Top
	return true
}

// isFetched reports whether fetchInstead has chosen the publisher as the source of a part.
func (c *Copier) isFetched(p copies.Part) bool {
	c.unfilled.mu.Lock()
	defer c.unfilled.mu.Unlock()
	top, ok := c.unfilled.fetched[p.Publisher]
	return ok && top == p.Top
}

// abandonForRoom ends the requests of a copy that has filled the indexer, and deletes what the copy has loaded. parts must also have the
// parts whose requests have ended during the copy.
func (c *Copier) abandonForRoom(ctx context.Context, cp *copies.Copy, parts []copies.Part) error {
	bulk := storeapi.Of(c.cfg.Store).Bulk
	var loaded []storeapi.UnfinishedCopy
	for _, p := range parts {
		if err := bulk.CancelFill(p.Publisher, p.Top); err != nil {
			return err
		}
		c.noteUnfilled(p, cp.Room/int64(len(parts)), cp.Room) // otherwise it would try again as soon as it has room
		// All copies of off-chain content share one position, and a ledger entry must not outlast its content.
		if !p.OnlyLeft && !cp.HasLedger && p.Pos != 0 {
			loaded = append(loaded, storeapi.UnfinishedCopy{Publisher: p.Publisher, Top: p.Top, Pos: p.Pos})
		}
	}
	return bulk.DropUnfinished(ctx, loaded)
}
