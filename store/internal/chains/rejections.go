package chains

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// maxCounted limits the rejections of one publisher whose reasons are read. The others count with the reason of the last of these.
const maxCounted = 4096

// countPause is the ratio of the pause after a count to its duration. Counting blocks all writes, and each batch of a rejected backlog
// requests it.
const countPause = 9

func (c *Store) countRejections(ctx context.Context) error {
	start := time.Now()
	var publishers []peer.ID
	c.s.BetweenTransactions(func() { publishers = slices.Collect(maps.Keys(c.recount)) })
	for _, publisher := range publishers {
		err := c.s.Read(func(t *state.Tx) error {
			delete(c.recount, publisher)
			return c.reader.Logs.ViewIn(t, publisher, func(logTx *factlog.Tx) {
				c.s.Rejections.Replace(publisher, reasonsOf(logTx))
			})
		})
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		c.s.ChangeLog.Note(publisher)
	}
	if !c.s.Rejections.Complete() {
		c.s.Rejections.SetComplete()
		c.s.ChangeLog.NoteAll()
	}
	if len(publishers) > 0 {
		wait.For(ctx, min(countPause*time.Since(start), time.Second))
	}
	return nil
}

// reasonsOf counts a log's rejected advertisements by their reasons.
func reasonsOf(t *factlog.Tx) map[string]int {
	reasons, last := make(map[string]int), ""
	ads := t.Queue(rows.Refused, factlog.Page{NewestFirst: true, Limit: maxCounted})
	for _, a := range ads {
		if a.Waiver != nil && a.Waiver.Outcome == facts.Rejected {
			last = a.Waiver.Reason
			reasons[last]++
		}
	}
	if rest := int(t.Head.Queued[rows.Refused]) - len(ads); rest > 0 {
		reasons[last] += rest
	}
	return reasons
}
