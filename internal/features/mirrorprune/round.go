package mirrorprune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
)

// errUnavailable means that an ad is neither in the mirror nor at the publisher. That is normal for dead publishers.
var errUnavailable = errors.New("the chain continues with an ad that is not in the mirror, and cannot be fetched")

// round is the work on one chain in one interval.
type round struct {
	p         *Pruner
	publisher peer.ID
	newest    cid.Cid

	reachedFrom  bool // a walk has found the ad window.from
	reachedUntil bool // a walk has found the ad window.until after that
	dropped      int  // files whose entries were dropped
}

// window is the part of a chain whose removals count: from one ad back to, but not including, an older one. If until is undefined, the
// window reaches the first ad.
type window struct{ from, until cid.Cid }

// visitedAd is an ad that a walk has loaded.
type visitedAd struct {
	*schema.Advertisement
	cid   cid.Cid
	key   contextKey
	block []byte
	file  File // zero if the ad came from the publisher
}

func (a visitedAd) addsContent() bool { return !a.IsRm && a.Entries != schema.NoEntries }

// action is called for each ad of a walk from window.from on, with the removals among the newer ads of the window.
type action func(ctx context.Context, ad visitedAd, removed *removals) error

// run runs the round, and returns the progress to store. That is valid even after an error.
func (r *round) run(ctx context.Context, last progress) (progress, error) {
	if !last.Seen.Defined() {
		return progress{Seen: r.newest}, nil
	}
	err := r.walkAll(ctx, window{from: last.Seen, until: last.Pruned}, r.dropEntries)
	switch {
	case errors.Is(err, errUnavailable):
		// The ad may never return, so the next round must be able to start above it.
		return progress{Seen: r.newest, Pruned: last.Pruned}, err
	case err != nil:
		return last, err
	case r.reachedFrom && (r.reachedUntil || !last.Pruned.Defined()):
		return progress{Seen: r.newest, Pruned: last.Seen}, nil
	}
	// The chain has forked, so it may have lost removals that earlier rounds relied on.
	if err := r.walkAll(ctx, window{from: r.newest}, r.deleteIfLive); err != nil {
		return last, err
	}
	return progress{Seen: r.newest}, nil
}

// walkAll walks the chain as often as is necessary to cover all removals in a window. If an ad is unavailable, it still handles all newer
// ones.
func (r *round) walkAll(ctx context.Context, w window, act action) error {
	var unavailable error
	for low := uint64(0); ; {
		removed := &removals{low: low, high: math.MaxUint64, limit: r.p.maxRemovals, keys: make(map[contextKey]struct{})}
		err := r.walk(ctx, w, removed, act)
		if errors.Is(err, errUnavailable) {
			unavailable = err
		} else if err != nil {
			return err
		}
		if removed.high == math.MaxUint64 {
			return unavailable
		}
		low = removed.high + 1
	}
}

// walk walks the chain backward once.
func (r *round) walk(ctx context.Context, w window, removed *removals, act action) error {
	started, ended := false, false
	for next := r.newest; next.Defined(); {
		started = started || next == w.from
		ended = ended || started && next == w.until
		r.reachedFrom = r.reachedFrom || started
		r.reachedUntil = r.reachedUntil || ended
		if ended && len(removed.keys) == 0 {
			return nil
		}
		ad, err := r.load(ctx, next)
		if err != nil {
			return err
		}
		next = ad.PreviousID
		if !started {
			continue
		}
		if err := act(ctx, ad, removed); err != nil {
			return err
		}
		if !ended && ad.IsRm && removed.covers(ad.key) && r.isOwn(ad) {
			removed.add(ad.key)
		}
	}
	return nil
}

// isOwn reports whether an ad is valid, and signed by the publisher of the chain. The round ignores other ads, because a signature does
// not cover the context ID. Any publisher could continue another's chain with a copy of a removal that names a live context.
func (r *round) isOwn(ad visitedAd) bool {
	signer, err := ad.Verify()
	return err == nil && signer == r.publisher
}

// load loads an ad from the mirror or, if that lacks it, from the publisher. Decoding verifies the block against its CID.
func (r *round) load(ctx context.Context, c cid.Cid) (ad visitedAd, err error) {
	if err := r.p.pace.Wait(ctx); err != nil {
		return ad, err
	}
	ad.cid = c
	if ad.file, err = r.p.cfg.Files.Read(ctx, c); err != nil {
		return ad, err
	}
	ad.block = ad.file.Ad
	if ad.block == nil {
		ad.block, err = r.p.cfg.Fetch(ctx, r.publisher, c)
	}
	if err == nil {
		ad.Advertisement, err = schema.DecodeAdvertisement(c, ad.block)
	}
	if err != nil {
		return ad, cmp.Or(ctx.Err(), fmt.Errorf("%w: %s: %w", errUnavailable, c, err))
	}
	ad.key = keyOf(ad.Advertisement)
	return ad, nil
}

// dropEntries drops the entries of an ad that is removed. If the mirror lacks an ad that needs no entries, it adds the ad, so that later
// walks do not have to ask the publisher again.
func (r *round) dropEntries(ctx context.Context, ad visitedAd, removed *removals) error {
	mayBeLive := ad.addsContent() && !removed.has(ad.key)
	if ad.file.isBare() || mayBeLive || !r.isOwn(ad) {
		return nil
	}
	err := r.p.cfg.Files.WriteBare(ctx, ad.file.Name, ad.cid, ad.block)
	if err == nil && ad.file.HasEntries {
		r.dropped++
	}
	return err
}

// deleteIfLive deletes the file of an ad that is not removed, if that file has no entries. storetheindex would skip the ad otherwise.
func (r *round) deleteIfLive(ctx context.Context, ad visitedAd, removed *removals) error {
	isLive := ad.addsContent() && removed.covers(ad.key) && !removed.has(ad.key)
	if !ad.file.isBare() || !isLive || !r.isOwn(ad) {
		return nil
	}
	return r.p.cfg.Files.Remove(ctx, ad.file.Name)
}
