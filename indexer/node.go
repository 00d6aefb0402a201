package indexer

import (
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

func (n local) Node(ctx context.Context) (admin.NodeStatus, error) {
	st := n.ix.store
	s := admin.NodeStatus{
		ID:                   n.ix.id,
		Version:              n.ix.cfg.Version,
		Started:              n.ix.since,
		StoredBytes:          st.DiskUsage(),
		QuotaBytes:           n.ix.cfg.DiskQuotaBytes,
		MultihashesPerSecond: math.Float64frombits(n.ix.taken.Load()),
	}
	n.ix.disk.Describe(&s)
	s.Lookups = (*admin.Lookups)(n.ix.lookups.Look(time.Now()))
	s.PoolMapVersion = n.ix.copier.MapVersion()
	s.Replicas = n.ix.replica.ReliableReplicas()
	s.Copies = n.ix.copier.Progress()
	s.Following = n.ix.follower.Status()
	publishers := st.Publishers()
	s.Publishers = len(publishers)
	for _, id := range publishers {
		s.PendingAds += st.ProgressSummary(id).Pending
	}
	s.LostShare = st.Condition().LostShare
	s.Conditions = n.ix.board.Report().Conditions
	left, passedOver, err := n.ix.reindexing()
	level := n.ix.reindexingFailures.Level(err, slog.LevelError)
	if err == nil {
		s.Reindexing, s.ReindexPassedOver = &left, passedOver
	} else {
		n.ix.log.Log(ctx, level, "cannot read the progress of the re-index", "err", err)
	}
	return s, nil
}

// Hold implements admin.Node. The maintenance hold is durable when Hold returns nil.
func (n local) Hold(_ context.Context, d time.Duration, reason string) error {
	return n.ix.disk.HoldFor(d, reason)
}

// Unfreeze unfreezes the indexer, and starts fetching the content that it skipped while frozen.
func (n local) Unfreeze(context.Context) error {
	if err := n.ix.disk.Unfreeze(); err != nil {
		return err
	}
	return n.ix.liveness.SyncRevisits()
}
