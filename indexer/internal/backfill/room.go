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
	"github.com/signpost-index/signpost/store"
)

// This file keeps copies within the indexer's free space. A copy arrives in the order of its hashes, not of its advertisements, so an
// unfinished copy completes no range. The indexer therefore starts only a copy that fits. The assigner chooses another indexer for the
// rest of the range.
//
// "Room" is the number of bytes that the store can add before the indexer freezes. "Capacity" is the room that an empty store would have.

const (
	// A copy leaves 1/marginDivisor of the room unused, because its size is an estimate and ingest continues during the copy.
	marginDivisor = 8
	// A copy also leaves 1/slackDivisor of the capacity unused, because the copied content needs extra space until the store has compacted
	// it.
	slackDivisor = 32
	// If the request has KeepsRoom, a copy also leaves 1/ingestDivisor of the capacity for new advertisements.
	//
	// 1/ingestDivisor + 1/slackDivisor must be less than 1/10. Health asks for more machines only when less than a tenth of the space is
	// left, so an indexer of a healthy pool can be nine tenths full. An empty indexer of the same size must be able to copy that much, or
	// it could not replace the full one.
	ingestDivisor = 16
	// A merge may always use 1/smallMergeDivisor of the room, even if the reserves above would leave it less. Otherwise, a nearly full
	// owner that has missed a few ads could not merge them. It would have to skip ahead to another owner's checkpoint instead, which would
	// divide its replica among several indexers.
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
	bytes int64 // the estimated size of the range
	room  int64 // the indexer's room when it declined the range
	since time.Time
	// awaitsReprocessing is true if the indexer declined the range because it was stuck reprocessing the chain, not for lack of room.
	awaitsReprocessing bool
}

// Unfilled returns the newest ad and the estimated size of the publisher's range that the indexer has recently declined. top is undefined
// if there is none. The indexer reports the results as admin.PublisherRole.UnfilledTo and UnfilledBytes.
func (c *Copier) Unfilled(publisher peer.ID) (top cid.Cid, bytes int64) {
	c.unfilled.mu.Lock()
	defer c.unfilled.mu.Unlock()
	u := c.unfilled.byPublisher[publisher]
	return u.top, u.bytes
}

// decline ends the transfer of the range p, and reports to the assigner that the indexer cannot store it. The assigner then chooses other
// indexers for the range. The report expires once this indexer has more free space than the argument room; see expireUnfilled. The
// argument bytes is the size of the range, or 0 if the size is unknown.
func (c *Copier) decline(p copies.Part, bytes, room int64) error {
	c.noteUnfilled(p.Publisher, unfilledRange{top: p.Top, bytes: bytes, room: room})
	return c.bulk().CancelFill(p.Publisher, p.Top)
}

// declineWhileReprocessing is like decline for a range that the indexer cannot store because it is stuck reprocessing the chain. The
// report also expires once that reprocessing has ended.
func (c *Copier) declineWhileReprocessing(p copies.Part) error {
	c.noteUnfilled(p.Publisher, unfilledRange{top: p.Top, room: c.cfg.Space().Room, awaitsReprocessing: true})
	return c.bulk().CancelFill(p.Publisher, p.Top)
}

// noteUnfilled records a declined range without ending a transfer. Callers use it instead of decline if the store has refused the request,
// because there is then no transfer to end. It sets u.since.
func (c *Copier) noteUnfilled(publisher peer.ID, u unfilledRange) {
	u.bytes, u.since = max(u.bytes, 1), time.Now()
	c.unfilled.mu.Lock()
	if c.unfilled.byPublisher == nil {
		c.unfilled.byPublisher = make(map[peer.ID]unfilledRange)
	}
	c.unfilled.byPublisher[publisher] = u
	c.unfilled.mu.Unlock()
	c.cfg.Store.ChangeLog.Note(publisher)
}

// expireUnfilled forgets the declined ranges that the indexer may be able to store now, so that the assigner can request them again.
func (c *Copier) expireUnfilled() {
	space := c.cfg.Space()
	var expired []peer.ID
	c.unfilled.mu.Lock()
	for publisher, u := range c.unfilled.byPublisher {
		hasGrown := space.Room < 0 || space.Room > u.room+space.Capacity()/minRoomDivisor
		isUnblocked := u.awaitsReprocessing && !c.mayReprocessingBlock(publisher)
		if hasGrown || isUnblocked || time.Since(u.since) >= retryUnfilledAfter {
			delete(c.unfilled.byPublisher, publisher)
			expired = append(expired, publisher)
		}
	}
	c.unfilled.mu.Unlock()
	if len(expired) > 0 {
		c.cfg.Store.ChangeLog.Note(expired...)
	}
}

// usableRoom returns the number of bytes that all copies together may use. The result can be negative. space.Room must be known (not -1).
func usableRoom(space diskwatch.Space, keepsRoom bool) int64 {
	room := space.Room - space.Capacity()/slackDivisor
	if keepsRoom {
		room -= space.Capacity() / ingestDivisor
	}
	return room
}

// copyBudget returns the number of bytes that one copy may load, which is usableRoom minus a safety margin.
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

// limitToRoom reduces a planned copy to what fits. If nothing fits, it chooses one of three actions for each entry of cp.Parts that is too
// large: fetch it from the publisher, copy it without the safety margin, or decline it.
//
// sourceBytes is the size of the source's whole store. mayFetch reports whether the publisher can supply the same content as a copy.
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
			// The range fits only if the copy also uses the safety margin (marginDivisor). Copy it anyway: the range cannot be divided, so
			// with the margin it would not fit on any indexer of this size.
			cp.Parts = []copies.Part{p}
		default:
			c.cfg.Log.Info("older content does not fit; leaving it to another indexer", "publisher", p.Publisher, "bytes", bytes)
			err = errors.Join(err, c.decline(p, bytes, space.Room))
		}
	}
	return err
}

// isWorthFetching reports whether a range that is too large to copy should be fetched from its publisher. That is the case if this indexer
// is mostly empty, because no other indexer would have much more room. A fetch is useful even if the range does not fit: when the indexer
// freezes, the fetched ads stay stored, whereas an unfinished copy is deleted.
func isWorthFetching(p copies.Part, space diskwatch.Space) bool {
	return p.OneRange && !p.KeepsRoom && isMostlyEmpty(space)
}

func isMostlyEmpty(space diskwatch.Space) bool { return space.Room >= space.Capacity()/2 }

// abandonForRoom declines the parts of a copy that has filled the indexer, and deletes what the copy has loaded. The argument parts must
// be the original value of cp.Parts, including the entries whose transfers have ended since the copy was planned.
func (c *Copier) abandonForRoom(ctx context.Context, cp *copies.Copy, parts []copies.Part) error {
	var loaded []store.UnfinishedCopy
	for _, p := range parts {
		// Decline the part with the room that the indexer had before the copy (cp.Room). A declined range is tried again once the room has
		// grown beyond the recorded value. With the current room, the deletion below would trigger that, and the same copy would start
		// again.
		if err := c.decline(p, cp.Room/int64(len(parts)), cp.Room); err != nil {
			return err
		}
		// DropUnfinished finds the loaded content by its position, so the part must have a position of its own. Off-chain content
		// (p.OnlyLeft) has none: it shares its position with the content of earlier copies, which would be deleted too.
		hasOwnPosition := !p.OnlyLeft && p.Pos != 0
		// Delete the content only if the copy has stored no ledger entries yet. Otherwise, the ledger would list ads whose content is
		// gone.
		if hasOwnPosition && !cp.HasLedger {
			loaded = append(loaded, store.UnfinishedCopy{Publisher: p.Publisher, Top: p.Top, Pos: p.Pos})
		}
	}
	return c.bulk().DropUnfinished(ctx, loaded)
}
