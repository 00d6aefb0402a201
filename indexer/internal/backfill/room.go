package backfill

import (
	"context"
	"errors"
	"fmt"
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
	// marginDivisor gives the share of the room that a copy leaves unused, because its size is an estimate and ingest continues.
	marginDivisor = 8
	// slackDivisor gives the share of the capacity that a copy also leaves, because a store needs more space until it has compacted it.
	slackDivisor = 32
	// ingestDivisor gives the share of the capacity that a copy leaves for new advertisements, if the request says so.
	ingestDivisor = 8
	// smallMergeDivisor gives the share of the room that a merge may always use, so that a few missed ads do not divide a replica.
	smallMergeDivisor = 4
	// minRoomDivisor gives the share of the capacity by which the room must grow before a declined range is tried again.
	minRoomDivisor = 64
	// retryUnfilledAfter is the time after which a declined range is tried again anyway, because removals may have shrunk it.
	retryUnfilledAfter = time.Hour
)

// unfilledRanges remembers the last range of each publisher that the indexer has declined. It is safe for concurrent use.
type unfilledRanges struct {
	mu          sync.Mutex
	byPublisher map[peer.ID]unfilledRange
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

// decline ends the transfer of a part, and reports that the indexer cannot store it. The assigner then chooses another indexer, until this
// one has more than the given room. bytes is the size of the part, or 0 if that is unknown.
func (c *Copier) decline(p copies.Part, bytes, room int64) error {
	c.noteUnfilled(p, bytes, room)
	return c.bulk().CancelFill(p.Publisher, p.Top)
}

// noteUnfilled is like decline for a part that the store has not accepted.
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

// usableRoom returns the number of bytes that copies may use in all, which can be negative. The room must be known.
func usableRoom(space diskwatch.Space, keepsRoom bool) int64 {
	room := space.Room - space.Capacity()/slackDivisor
	if keepsRoom {
		room -= space.Capacity() / ingestDivisor
	}
	return room
}

// copyBudget returns the part of usableRoom that one copy may load.
func copyBudget(space diskwatch.Space, keepsRoom bool) int64 {
	room := usableRoom(space, keepsRoom)
	return room - room/marginDivisor
}

// mergeBudget returns the number of bytes that a merge may load, or -1 if the room is unknown.
func mergeBudget(space diskwatch.Space) int64 {
	if space.Room < 0 {
		return -1
	}
	return max(copyBudget(space, false), space.Room/smallMergeDivisor)
}

// limitToRoom reduces a planned copy to what fits. sourceBytes is the size of the source's whole store. If nothing fits, it declines the
// parts or fetches them instead. mayFetch reports whether the publisher can supply the same content as a copy.
func (c *Copier) limitToRoom(ctx context.Context, cp *copies.Copy, sourceBytes int64, mayFetch func(peer.ID) bool) error {
	space := c.cfg.Space()
	cp.Room = space.Room
	budget := copyBudget(space, slices.ContainsFunc(cp.Parts, func(p copies.Part) bool { return p.KeepsRoom }))
	if space.Room < 0 || sourceBytes <= max(budget, 0) {
		return nil
	}
	wanted := cp.Parts
	fitting, err := c.client.Fit(ctx, cp.Find, wanted, budget)
	cp.Parts = fitting.Parts
	if err != nil {
		return fmt.Errorf("measure the content at %s: %w", cp.From, err)
	}
	if len(cp.Parts) > 0 {
		return nil
	}
	for _, p := range wanted {
		bytes, tooLarge := fitting.TooLarge[p.Publisher]
		switch {
		case !tooLarge:
		case isWorthFetching(p, space) && mayFetch(p.Publisher) && !c.situationOf(p).walkBusy:
			c.cfg.Log.Info("a range is too large to copy, and cannot be divided; fetching it from the publisher", "publisher", p.Publisher)
			err = errors.Join(err, c.perform(fetchFromPublisher, p))
		case len(cp.Parts) == 0 && isMostlyEmpty(space) && bytes <= usableRoom(space, p.KeepsRoom):
			cp.Parts = []copies.Part{p} // it cannot be divided, so a margin would keep it from fitting on any indexer of this size
		default:
			c.cfg.Log.Info("older content does not fit; leaving it to another indexer", "publisher", p.Publisher, "bytes", bytes)
			err = errors.Join(err, c.decline(p, bytes, space.Room))
		}
	}
	return err
}

// isWorthFetching reports whether a range that is too large to copy should be fetched from its publisher. That is the case if this indexer
// is mostly empty, because no other would have more room. Unlike a copy, a fetch keeps what it has stored when the indexer freezes.
func isWorthFetching(p copies.Part, space diskwatch.Space) bool {
	return p.OneRange && !p.KeepsRoom && isMostlyEmpty(space)
}

func isMostlyEmpty(space diskwatch.Space) bool { return space.Room >= space.Capacity()/2 }

// abandonForRoom declines the parts of a copy that has filled the indexer, and deletes what the copy has loaded. parts must be those that
// were planned, including any whose transfers have ended since.
func (c *Copier) abandonForRoom(ctx context.Context, cp *copies.Copy, parts []copies.Part) error {
	var loaded []storeapi.UnfinishedCopy
	for _, p := range parts {
		// With its current room, the indexer would try again as soon as the deletion has freed some.
		if err := c.decline(p, cp.Room/int64(len(parts)), cp.Room); err != nil {
			return err
		}
		// Off-chain content shares its position with earlier copies, so it cannot be deleted separately.
		hasOwnPosition := !p.OnlyLeft && p.Pos != 0
		if hasOwnPosition && !cp.HasLedger { // a ledger entry must not outlast its content
			loaded = append(loaded, storeapi.UnfinishedCopy{Publisher: p.Publisher, Top: p.Top, Pos: p.Pos})
		}
	}
	return c.bulk().DropUnfinished(ctx, loaded)
}
