package backfill

import (
	"context"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/store"
)

// skipSilentFor is how long FindFork skips a member that has failed to respond. Each request to such a member would delay a walk until the
// request times out.
const skipSilentFor = 30 * time.Second

// FindFork implements store.ForkFinder. It asks the other members whether one of the ads that a walk has read is older than this
// indexer's checkpoint, which means that the chain has forked at that ad.
func (c *Copier) FindFork(ctx context.Context, publisher peer.ID, ads []cid.Cid) cid.Cid {
	a, keeps := c.cfg.Store.Assignment(publisher)
	mark := c.cfg.Store.ProgressSummary(publisher).Mark.Ad
	if !keeps || !mark.Defined() || IsCompleteChain(a.Ranges) {
		return cid.Undef
	}
	// Nearly all walks read a backlog, not a fork, so first ask about only the oldest ad of the walk. If that ad is not older than the
	// checkpoint, none of the newer ads is either, and there is no fork.
	point := c.askForForkPoint(ctx, publisher, mark, ads[len(ads)-1:])
	if !point.Ad.Defined() {
		return cid.Undef
	}
	if newest := c.askForForkPoint(ctx, publisher, mark, ads[:min(len(ads), roleops.MaxStops)]); newest.Ad.Defined() {
		point = newest
	}
	if err := c.cfg.Store.Bulk.AddForkPoint(publisher, point); err != nil {
		c.cfg.Log.Warn("cannot record where a chain has forked; reading its older ads again", "publisher", publisher, "err", err)
		return cid.Undef
	}
	return point.Ad
}

// askForForkPoint returns the first of the ads that another member knows to be older than this indexer's checkpoint, which is the argument
// mark. It returns the zero ReadPoint if there is no such ad.
func (c *Copier) askForForkPoint(ctx context.Context, publisher peer.ID, mark cid.Cid, ads []cid.Cid) (point store.ReadPoint) {
	question := copies.Part{Publisher: publisher, WantsReadPoint: true, Walked: ads}
	question.Since.Ad = mark
	var urls []string
	for _, url := range c.cfg.PoolMap.Members() {
		failed, ok := c.forkFailures.Load(url)
		if !lost.IsURL(url) && (!ok || time.Since(failed.(time.Time)) >= skipSilentFor) {
			c.forkFailures.Delete(url)
			urls = append(urls, url)
		}
	}
	answers, errs := fetch.All(urls, len(urls), func(url string) (copies.Answer, error) {
		return c.client.Ask(ctx, url, []copies.Part{question}, OpenTimeout)
	})
	first := len(ads)
	for n, answer := range answers {
		if errs[n] != nil && ctx.Err() == nil {
			c.forkFailures.Store(urls[n], time.Now())
		}
		for _, p := range answer.ReadPoints {
			i := slices.Index(ads, p.Fork.Ad)
			if i >= 0 && (i < first || i == first && p.Fork.ChainHeight > point.ChainHeight) {
				first, point = i, p.Fork
			}
		}
	}
	return point
}
