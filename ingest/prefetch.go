package ingest

import (
	"context"
	"sort"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

const (
	// A walk along a chain first loads listAfter ads one by one, and then requests a list of the chain's CIDs. If it
	// gets no usable list, it asks again every listEvery ads, because the server's list may not have included the
	// newest ads yet.
	listAfter, listEvery = 2, 64
	// maxAhead is the maximum number of prefetched ads. It is enough to sustain 4,000 ads per second if a round trip
	// takes 128 ms.
	maxAhead = 512
	// maxAheadAd is the size limit for keeping a prefetched ad until the walk reaches it. A larger ad is fetched
	// again. Typical ads are smaller than 1 KiB.
	maxAheadAd = 8 << 10
)

// prefetcher fetches ads in advance for walks along a chain. Without prefetching, a walk needs one round trip per ad,
// because it learns each CID only from the ad that it loaded last. Given a list of the chain's CIDs, the prefetcher
// fetches many ads concurrently before the walk reaches them.
//
// The list is only a hint. The walk still follows the links in the ads, so a wrong list costs only time. Only the
// session's scanner goroutine uses the prefetcher.
type prefetcher struct {
	s      *session
	ctx    context.Context // context of all prefetches
	cancel context.CancelFunc

	unlistedAds int                     // consecutive ads loaded without prefetching
	noLists     bool                    // do not ask the publisher for lists
	list        []cid.Cid               // ads still to be prefetched, in walk order
	last        cid.Cid                 // the next list request continues from this ad; undefined if none is needed
	started     map[cid.Cid]chan []byte // prefetches by ad; a channel yields nil if its prefetch failed
}

func newPrefetcher(ctx context.Context, s *session) *prefetcher {
	ctx, cancel := context.WithCancel(ctx)
	return &prefetcher{s: s, ctx: ctx, cancel: cancel, started: make(map[cid.Cid]chan []byte)}
}

// loadAd returns an ad and its block like session.loadAd, but uses prefetched blocks and starts further prefetches. The
// function stopsAt reports whether the walk will stop at a given ad.
func (a *prefetcher) loadAd(ctx context.Context, c cid.Cid, stopsAt func(cid.Cid) (bool, error)) (*schema.Advertisement, []byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	came, listed := a.started[c]
	delete(a.started, c)
	if listed {
		a.unlistedAds = 0
	} else {
		a.list, a.last = nil, cid.Undef
		clear(a.started)
		a.unlistedAds++
		if a.unlistedAds == listAfter || a.unlistedAds%listEvery == 0 {
			a.last = c
		}
	}
	a.fetch(ctx, stopsAt)
	if listed {
		select {
		case block := <-came:
			if ad, err := a.s.decodeAd(ctx, c, block); err == nil { // on error, fall back to loadAd
				return ad, block, nil
			}
		case <-ctx.Done():
		}
	}
	return a.s.loadAd(ctx, c)
}

// fetch starts prefetching the next ads of the list, in batches.
func (a *prefetcher) fetch(ctx context.Context, stopsAt func(cid.Cid) (bool, error)) {
	// Request at most one list per step of the walk, because a malicious list could be endless.
	if len(a.list) < ipnihttp.MaxBlocks && a.last.Defined() {
		a.extendList(ctx, stopsAt)
	}
	for len(a.list) > 0 && len(a.started) <= maxAhead-ipnihttp.MaxBlocks {
		next := a.list[:min(len(a.list), ipnihttp.MaxBlocks)]
		a.list = a.list[len(next):]
		a.startBatch(next)
	}
}

// startBatch starts fetching ads, in one batch request if the publisher supports that, and otherwise in one request
// each.
func (a *prefetcher) startBatch(ads []cid.Cid) {
	came := make([]chan []byte, len(ads))
	for n, ad := range ads {
		came[n] = make(chan []byte, 1)
		a.started[ad] = came[n]
	}
	a.s.fetches.Go(func() {
		blocks := a.s.fetchMany(a.ctx, ads, ipnihttp.HintAdvertisement)
		for n, ad := range ads {
			if block := blocks[ad]; block != nil {
				came[n] <- block
				continue
			}
			a.s.fetches.Go(func() {
				_, block, _ := a.s.loadAd(a.ctx, ad) // on error, the walk fetches the ad again and reports the error
				if len(block) > maxAheadAd {
					block = nil
				}
				came[n] <- block
			})
		}
	})
}

// extendList requests the next part of the chain's CID list from the publisher. Without a list, the walk loads ads one by one.
func (a *prefetcher) extendList(ctx context.Context, stopsAt func(cid.Cid) (bool, error)) {
	source, before := a.s.pub.Load(), a.last
	a.last = cid.Undef
	if source == nil {
		return
	}
	l, ok := source.Publisher.(batchPublisher)
	a.noLists = a.noLists || !ok
	if a.noLists || a.s.prefersMirror() {
		return
	}
	ads, err := l.List(ctx, before)
	a.noLists = err != nil
	// Find the first known ad by binary search, because the ads after it are usually known too.
	end := sort.Search(len(ads), func(n int) bool { is, err := stopsAt(ads[n]); return is || err != nil })
	if end > 0 && end == len(ads) {
		a.last = ads[end-1]
	}
	a.list = append(a.list, ads[:end]...)
}
