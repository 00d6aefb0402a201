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

// This file keeps copies within the indexer's space. A copy arrives in the order of its hashes, not of its advertisements, so an
// unfinished copy completes no range. The indexer therefore starts only a copy that fits, and leaves the rest of the range to the
// assigner, which chooses another indexer for it.

const (
	// A copy leaves 1/marginDivisor of the room unused, because its size is an estimate and ingest continues during the copy.
	marginDivisor = 8
	// A copy also leaves 1/slackDivisor of the capacity, because the copied content needs extra space until the store has compacted it.
	slackDivisor = 32
	// If the request has KeepsRoom, a copy also leaves 1/ingestDivisor of the capacity for new advertisements.
	ingestDivisor = 8
	// A merge may always use 1/smallMergeDivisor of the room. Otherwise, a nearly full owner that has missed a few ads would have to skip
	// ahead, which would divide its replica among several indexers.
	smallMergeDivisor = 4
	// The room must grow by 1/minRoomDivisor of the capacity before a declined range is tried again.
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

// decline ends the transfer of a part, and reports that the indexer cannot store it. The assigner then chooses other indexers for the
// part, until this indexer's room has grown beyond the argument room. bytes is the size of the part, or 0 if that is unknown.
func (c *Copier) decline(p copies.Part, bytes, room int64) error {
	c.noteUnfilled(p, bytes, room)
	return c.bulk().CancelFill(p.Publisher, p.Top)
}

// noteUnfilled records a declined part without ending a transfer. It is called directly if the store has not accepted the request.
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
			// The part fits only without the margin. It cannot be divided, so insisting on the margin would keep it from fitting on any
			// indexer of this size.
			cp.Parts = []copies.Part{p}
		default:
			c.cfg.Log.Info("older content does not fit; leaving it to another indexer", "publisher", p.Publisher, "bytes", bytes)
			err = errors.Join(err, c.decline(p, bytes, space.Room))
		}
	}
	return err
}

// isWorthFetching reports whether a range that is too large to copy should be fetched from its publisher. That is the case if this indexer
// is mostly empty, because no other indexer would have much more room. A fetch is useful even if the range does not fit: unlike a copy, it
// keeps what it has stored when the indexer freezes.
func isWorthFetching(p copies.Part, space diskwatch.Space) bool {
	return p.OneRange && !p.KeepsRoom && isMostlyEmpty(space)
}

func isMostlyEmpty(space diskwatch.Space) bool { return space.Room >= space.Capacity()/2 }

// abandonForRoom declines the parts of a copy that has filled the indexer, and deletes what the copy has loaded. parts must be those that
// were planned, including any whose transfers have ended since.
func (c *Copier) abandonForRoom(ctx context.Context, cp *copies.Copy, parts []copies.Part) error {
	var loaded []storeapi.UnfinishedCopy
	for _, p := range parts {
		// Record the room from the start of the copy. If the current room were recorded, the deletion below would make the room grow, and
		// the indexer would try the same copy again.
		if err := c.decline(p, cp.Room/int64(len(parts)), cp.Room); err != nil {
			return err
		}
		// Off-chain content shares its position with earlier copies, so it cannot be deleted separately.
		hasOwnPosition := !p.OnlyLeft && p.Pos != 0
		// If the copy has stored ledger entries, keep its content, because the ledger would otherwise list ads whose content is gone.
		if hasOwnPosition && !cp.HasLedger {
			loaded = append(loaded, storeapi.UnfinishedCopy{Publisher: p.Publisher, Top: p.Top, Pos: p.Pos})
		}
	}
	return c.bulk().DropUnfinished(ctx, loaded)
}
