package backfill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/indexer/internal/handover"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// This file accepts the assigner's requests for single ranges.

// RequestFills stores the assigner's requests for ranges, and returns an error or nil for each publisher. If the indexer has no role for a
// publisher, it becomes a holder of that publisher.
func (c *Copier) RequestFills(ctx context.Context, requests []roleops.Fill) map[peer.ID]error {
	defer wait.Wake(c.wake)
	var unknown []copies.Part
	var stranded []peer.ID
	for _, r := range requests {
		if r.SkipsAhead {
			stranded = append(stranded, r.Publisher)
		} else if _, keeps := c.cfg.Store.Assignment(r.Publisher); !keeps {
			unknown = append(unknown, copies.Part{Publisher: r.Publisher, WantsReadPoint: true})
		} else if question, ok := c.orderQuestion(r); ok {
			unknown = append(unknown, question)
		}
	}
	offers := c.bestOffers(ctx, OpenTimeout, stranded)
	for publisher, o := range offers {
		if question, ok := c.orderQuestion(roleops.Fill{Publisher: publisher, Top: o.Mark}); ok {
			unknown = append(unknown, question)
		}
	}
	points := c.furthestReadPoints(ctx, unknown)
	mayMerge := c.mayMergeNow(ctx, offers)
	errs := make(map[peer.ID]error, len(requests))
	for _, r := range requests {
		switch {
		case r.SkipsAhead && mayMerge[r.Publisher]:
			errs[r.Publisher] = store.ErrChainBusy
		case r.SkipsAhead:
			errs[r.Publisher] = c.skipAhead(r.Publisher, offers[r.Publisher], points[r.Publisher].Order)
		default:
			errs[r.Publisher] = c.requestFill(r, points[r.Publisher])
		}
	}
	return errs
}

// orderQuestion returns a query that asks other members where a requested range lies among the ads that this indexer knows. ok is false if
// the publisher is available, because the indexer can then learn the order by reading the chain. ok is also false if the query cannot be
// built.
func (c *Copier) orderQuestion(r roleops.Fill) (question copies.Part, ok bool) {
	request, err := parseFill(r)
	// The parse error is dropped here, because requestFill parses the request again and reports the error.
	if err != nil || !c.PublisherUnavailable(r.Publisher) {
		return question, false
	}
	landmarks, err := c.bulk().Landmarks(r.Publisher)
	if err != nil {
		return question, false
	}
	question = copies.Part{Publisher: r.Publisher, WantsReadPoint: true, Top: request.Top}
	question.Since.Ad = landmarks[0]
	question.Landmarks = slices.DeleteFunc(landmarks[1:], func(ad cid.Cid) bool { return !ad.Defined() })
	return question, true
}

// furthestReadPoints returns, for each publisher, the answer of the member that has read the most of the publisher's chain. The field
// Order of each result combines the answers of all members.
func (c *Copier) furthestReadPoints(ctx context.Context, wanted []copies.Part) map[peer.ID]copies.ReadPoint {
	if len(wanted) == 0 {
		return nil
	}
	furthest := make(map[peer.ID]copies.ReadPoint, len(wanted))
	all, _ := c.AskMembers(ctx, OpenTimeout, wanted)
	for _, source := range all {
		for _, p := range source.ReadPoints {
			best := furthest[p.Publisher]
			if cmp.Or(cmp.Compare(p.Height, best.Height), cmp.Compare(p.ChainHeight, best.ChainHeight)) > 0 {
				best.ReadPoint, best.Addrs, best.Silent = p.ReadPoint, p.Addrs, p.Silent
			}
			best.Order.Older = append(best.Order.Older, p.Order.Older...)
			best.Order.Newer = append(best.Order.Newer, p.Order.Newer...)
			furthest[p.Publisher] = best
		}
	}
	return furthest
}

// requestFill stores one request for a range. The argument from is the other members' answer about the chain. It gives the ad from which a
// new holder starts to read, and the order of the range among the ads that this indexer knows.
func (c *Copier) requestFill(r roleops.Fill, from copies.ReadPoint) error {
	request, err := parseFill(r)
	if err != nil {
		return err
	}
	if !c.cfg.Policy.Replicates(r.Publisher) {
		return admin.ErrNotAllowed
	}
	bulk := c.bulk()
	if _, keeps := c.cfg.Store.Assignment(r.Publisher); !keeps {
		if !from.Ad.Defined() || from.Height < r.Height {
			return store.ErrUnplaced
		}
		addrs := httpath.Parse(from.Addrs)
		addrs = addrs[:min(len(addrs), handover.MaxImportedAddrs)]
		if err := bulk.Hold(r.Publisher, from.ReadPoint, text.All(addrs), time.Now()); err != nil {
			return err
		}
		c.cfg.Liveness.Assigned(r.Publisher, from.Silent)
		c.cfg.Handover.Follow(peer.AddrInfo{ID: r.Publisher, Addrs: addrs})
	}
	request.FollowsCheckpoint = slices.Contains(from.Order.Older, c.cfg.Store.ProgressSummary(r.Publisher).Mark.Ad)
	err = bulk.RequestFill(r.Publisher, request)
	isStuck := errors.Is(err, store.ErrChainBusy) && c.isReprocessingStuck(r.Publisher)
	if isStuck || errors.Is(err, store.ErrNoSlot) {
		// Stuck reprocessing and a lack of slots can both last for hours. Report the range as declined, as if it did not fit, so that the
		// assigner chooses another indexer instead of waiting for this one.
		c.noteUnfilled(r.Publisher, unfilledRange{top: request.Top, room: c.cfg.Space().Room, awaitsReprocessing: isStuck})
	}
	if !errors.Is(err, store.ErrUnplaced) || !from.Ad.Defined() {
		return err
	}
	// The store cannot tell where the range belongs in the chain, so repeat the request with the order that other members have reported.
	// Stop the publisher's sync first. A running walk has chosen positions that the store does not know yet, and the position that the
	// store gives to the range could conflict with them.
	c.cfg.Liveness.Forget(r.Publisher)
	defer c.cfg.Liveness.Sync(peer.AddrInfo{ID: r.Publisher})
	request.Order = &from.Order
	return bulk.RequestFill(r.Publisher, request)
}

// isReprocessingStuck reports whether the indexer cannot complete the reprocessing of a chain, for example after an unfreeze, because the
// publisher is unavailable or has lost a block.
func (c *Copier) isReprocessingStuck(publisher peer.ID) bool {
	request, _, _ := c.cfg.Store.Revisit(publisher) // the error is ignored, because health reports an unreadable store
	cannotFetchSkipped := request.Skipped && c.PublisherUnavailable(publisher)
	return cannotFetchSkipped || c.walkGap(publisher).Ad.Defined()
}

// mayReprocessingBlock reports whether the reprocessing of a chain is stuck, or may get stuck because it has yet to fetch skipped ads.
// expireUnfilled uses it to decide whether a declined range must stay declined. isReprocessingStuck is not suitable for that, because it
// is temporarily false whenever an unreliable publisher responds, and while a restarted walk for skipped ads has not reached its gap
// again.
func (c *Copier) mayReprocessingBlock(publisher peer.ID) bool {
	request, _, err := c.cfg.Store.Revisit(publisher)
	return err != nil || request.Skipped || c.walkGap(publisher).Ad.Defined()
}

func parseFill(r roleops.Fill) (store.FillRequest, error) {
	var ads []cid.Cid
	for _, name := range append(slices.Clip(r.Stops), r.Top) {
		ad, err := adstatus.ParseAd(name)
		if err != nil {
			return store.FillRequest{}, fmt.Errorf("%w: advertisement %.100q: %w", admin.ErrBadRequest, name, err)
		}
		ads = append(ads, ad)
	}
	last := len(ads) - 1
	return store.FillRequest{Top: ads[last], Stops: ads[:last], Height: r.Height, KeepsRoom: r.KeepsRoom, OffChain: r.OffChain}, nil
}

// errNotBehind rejects a request to skip ahead.
var errNotBehind = fmt.Errorf("%w: no responding member has a higher checkpoint", admin.ErrBadRequest)

// skipAhead continues a chain from another member's checkpoint; see roleops.Fill.SkipsAhead. o.Offer is nil if no member has offered a
// checkpoint.
func (c *Copier) skipAhead(publisher peer.ID, o memberOffer, order store.Order) error {
	own, _, err := c.cfg.Store.RoleState(publisher)
	if err != nil {
		return err
	}
	if o.Offer == nil || o.Height <= own.Height {
		return errNotBehind
	}
	takeover, info, err := c.cfg.Handover.ParseOffer(own.Continued, *o.Offer)
	if err != nil {
		return err
	}
	return c.cfg.Handover.SkipAhead(takeover, order, info)
}

// mayMergeNow returns the publishers for which an earlier merge has failed, but might succeed now because its source has changed. A source
// has changed if its ranges, or other state that a merge depends on (ChainSummary.Other), differ from those at the time of the failure.
// Only the members that have made one of the offers are checked.
//
// The caller refuses to skip ahead for these publishers. A merge is better, because it also applies the removals that this indexer has
// missed.
func (c *Copier) mayMergeNow(ctx context.Context, offers map[peer.ID]memberOffer) map[peer.ID]bool {
	find, sources := c.cfg.PoolMap.Members(), make(map[peer.ID]string)
	for _, o := range offers {
		sources[o.from] = find[o.from]
	}
	changed := make(map[peer.ID]bool)
	// Errors are ignored, because this indexer could not merge from a member that does not respond.
	members, answers, _ := c.askSummaries(ctx, sources, slices.Collect(maps.Keys(offers)))
	for i, member := range members {
		for _, now := range answers[i] {
			before, tried := c.MergeStatus(now.Publisher).tried[member]
			if tried && before.Other != now.Other {
				changed[now.Publisher] = true
			}
		}
	}
	return changed
}
