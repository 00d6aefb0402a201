package backfill

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/store"
)

// A range is unobtainable if no member has it, and its publisher responds but has lost an advertisement that a fetch needs. The transfer
// of that range would never finish. It would also block all other transfers of the chain, because a store has only one at a time for each
// publisher. The indexer therefore ends the transfer, and treats the range like any other gap in a chain: health shows the gap, and the
// indexer retries the range with a backoff. The assigner does not wait for such a range, because no indexer could get it
// (admin.Layout.Unobtainable). The store never reports the range as stored.

const (
	// unobtainableFile, in the data directory, lists the unobtainable ranges.
	unobtainableFile = "unobtainable.json"
	// minUnobtainableBackoff and maxUnobtainableBackoff bound the interval between two attempts to obtain a range.
	minUnobtainableBackoff = 5 * time.Minute
	maxUnobtainableBackoff = 6 * time.Hour
	// maxUnobtainable limits the number of listed ranges of one publisher. Beyond that number, the oldest entry is forgotten.
	maxUnobtainable = 64
	// maxUnobtainableBytes limits the size of the file, which is rewritten for each change. A file of this size holds about 2,000 typical
	// entries.
	maxUnobtainableBytes = 1 << 20
)

// unobtainableRange is an entry of unobtainableFile.
type unobtainableRange struct {
	Request  roleops.Fill // the request with which the transfer is retried
	Lost     cid.Cid      // the advertisement that the publisher does not serve
	Reason   string
	Attempts int
	Retry    time.Time // when the next attempt is due; zero while an attempt is running
	Skipped  bool      // an operator has acknowledged the loss, so health omits this gap
}

// unobtainableRanges is safe for concurrent use.
type unobtainableRanges struct {
	path string

	changing sync.Mutex // serializes changes, and is held while the file is written
	mu       sync.Mutex
	// byPublisher is never modified in place. Each change replaces the whole map, so readers can use it after releasing mu.
	byPublisher map[peer.ID][]unobtainableRange
}

func (u *unobtainableRanges) load(path string) error {
	u.path = path
	var stored []unobtainableRange
	if err := durable.ReadJSON(path, &stored); err != nil {
		return err
	}
	u.byPublisher = make(map[peer.ID][]unobtainableRange)
	for _, r := range stored {
		u.byPublisher[r.Request.Publisher] = append(u.byPublisher[r.Request.Publisher], r)
	}
	return nil
}

// saveUnobtainable writes as many of the ranges as fit in the file. A range that is omitted is merely tried again after a restart. The
// ranges whose gap an operator has skipped are written first, because the operator would have to skip the gap again if they were omitted.
func saveUnobtainable(path string, byPublisher map[peer.ID][]unobtainableRange) error {
	var skipped, others []unobtainableRange
	for _, ranges := range byPublisher {
		for _, r := range ranges {
			if r.Skipped {
				skipped = append(skipped, r)
			} else {
				others = append(others, r)
			}
		}
	}
	var entries []json.RawMessage
	size := len("[]\n")
	for _, r := range slices.Concat(skipped, others) {
		entry, err := json.Marshal(r)
		if err != nil {
			return err
		}
		size += len(entry) + len(",")
		if size > maxUnobtainableBytes {
			break
		}
		entries = append(entries, entry)
	}
	return durable.ReplaceJSON(path, entries)
}

// all returns the ranges of all publishers. The caller must not modify the result.
func (u *unobtainableRanges) all() map[peer.ID][]unobtainableRange {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.byPublisher
}

// changeUnobtainable replaces a publisher's ranges with the result of change, which may modify its argument.
func (c *Copier) changeUnobtainable(publisher peer.ID, change func([]unobtainableRange) []unobtainableRange) {
	u := &c.unobtainable
	u.changing.Lock()
	defer u.changing.Unlock()
	all := make(map[peer.ID][]unobtainableRange)
	maps.Copy(all, u.all())
	all[publisher] = change(slices.Clone(all[publisher]))
	if len(all[publisher]) == 0 {
		delete(all, publisher)
	}
	u.mu.Lock()
	u.byPublisher = all
	u.mu.Unlock()
	c.cfg.Store.ChangeLog.Note(publisher)
	if err := saveUnobtainable(u.path, all); err != nil {
		c.cfg.Log.Warn("cannot record which ranges are unobtainable; they will be tried again after a restart", "err", err)
	}
}

// Unobtainable returns the newest ad of each unobtainable range of a publisher. The indexer reports the result as
// admin.Layout.Unobtainable.
func (c *Copier) Unobtainable(publisher peer.ID) (tops []string) {
	for _, r := range c.unobtainable.all()[publisher] {
		tops = append(tops, r.Request.Top)
	}
	return tops
}

// Gap returns an advertisement that keeps the indexer from reprocessing or filling a chain. The field Ad of the result is undefined if
// there is no such advertisement.
func (c *Copier) Gap(publisher peer.ID) store.ReprocessingGap {
	if gap := c.walkGap(publisher); gap.Ad.Defined() {
		return gap
	}
	for _, r := range c.unobtainable.all()[publisher] {
		if !r.Skipped {
			return store.ReprocessingGap{Ad: r.Lost, Reason: r.Reason}
		}
	}
	return store.ReprocessingGap{}
}

// SkipUnobtainable stops reporting a lost advertisement as a gap, and reports whether any range is unobtainable because of that
// advertisement.
func (c *Copier) SkipUnobtainable(publisher peer.ID, ad cid.Cid) bool {
	if !slices.ContainsFunc(c.unobtainable.all()[publisher], func(r unobtainableRange) bool { return r.Lost == ad }) {
		return false
	}
	c.changeUnobtainable(publisher, func(ranges []unobtainableRange) []unobtainableRange {
		for i, r := range ranges {
			ranges[i].Skipped = r.Skipped || r.Lost == ad
		}
		return ranges
	})
	return true
}

// giveUp records that the range p is unobtainable, and ends its transfer.
func (c *Copier) giveUp(p copies.Part) error {
	gap := c.walkGap(p.Publisher)
	if !gap.Ad.Defined() {
		return nil // the publisher has served the advertisement since the plan was made
	}
	entry := unobtainableRange{Request: c.requestFor(p), Lost: gap.Ad, Reason: gap.Reason, Attempts: 1}
	c.changeUnobtainable(p.Publisher, func(ranges []unobtainableRange) []unobtainableRange {
		if i := indexOfTop(ranges, entry.Request.Top); i >= 0 {
			entry.Attempts += ranges[i].Attempts
			entry.Skipped = ranges[i].Skipped && ranges[i].Lost == entry.Lost
			ranges = slices.Delete(ranges, i, i+1)
		}
		entry.Retry = time.Now().Add(wait.Backoff(entry.Attempts, minUnobtainableBackoff, maxUnobtainableBackoff))
		ranges = append(ranges, entry)
		return ranges[max(len(ranges)-maxUnobtainable, 0):]
	})
	if entry.Attempts == 1 {
		c.cfg.Log.Warn("no indexer has a range, and its publisher has lost an advertisement; will retry",
			"publisher", p.Publisher, "to", p.Top, "ad", gap.Ad)
	}
	return c.bulk().CancelFill(p.Publisher, p.Top)
}

// requestFor returns the request with which the transfer of the range p can be retried later.
func (c *Copier) requestFor(p copies.Part) roleops.Fill {
	r := roleops.Fill{Publisher: p.Publisher, Top: p.Top.String(), Stops: text.All(p.Stops), KeepsRoom: p.KeepsRoom}
	r.Height = math.MaxUint64
	own, _, err := c.cfg.Store.RoleState(p.Publisher)
	if err == nil && p.Pos <= uint64(own.Pos) {
		r.Height = own.Height
	}
	return r
}

func indexOfTop(ranges []unobtainableRange, top string) int {
	return slices.IndexFunc(ranges, func(r unobtainableRange) bool { return r.Request.Top == top })
}

// retryUnobtainable requests the ranges whose next attempt is due, and forgets the ranges of publishers that this indexer no longer has. A
// range stays listed during an attempt, so that the pool's health does not change with each attempt.
func (c *Copier) retryUnobtainable(ctx context.Context) {
	for publisher, ranges := range c.unobtainable.all() {
		if _, isBusy := c.bulk().TransferOf(publisher); isBusy {
			continue
		}
		_, hasRole := c.cfg.Store.Assignment(publisher)
		i := slices.IndexFunc(ranges, func(r unobtainableRange) bool { return !hasRole || !r.Retry.After(time.Now()) })
		if i < 0 {
			continue
		}
		next, isListed := c.retry(ctx, ranges[i])
		c.changeUnobtainable(publisher, func(ranges []unobtainableRange) []unobtainableRange {
			if !isListed {
				return slices.Delete(ranges, i, i+1)
			}
			ranges[i].Retry = next
			return ranges
		})
	}
}

// retry starts another attempt at a range, and returns the new value of r.Retry. isListed is false if the range should be forgotten, so
// that the assigner plans it again.
func (c *Copier) retry(ctx context.Context, r unobtainableRange) (next time.Time, isListed bool) {
	_, hasRole := c.cfg.Store.Assignment(r.Request.Publisher)
	// r.Retry is set to zero when an attempt starts, and giveUp sets a new time if the attempt fails. The caller has checked that no
	// transfer is running, so the attempt has ended. If r.Retry is still zero, the attempt has therefore succeeded.
	hasSucceeded := r.Retry.IsZero()
	if !hasRole || hasSucceeded {
		return time.Time{}, false
	}
	err := c.RequestFills(ctx, []roleops.Fill{r.Request})[r.Request.Publisher]
	if errors.Is(err, store.ErrChainBusy) {
		return time.Now().Add(minUnobtainableBackoff), true
	}
	return time.Time{}, err == nil
}
