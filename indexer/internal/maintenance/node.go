package maintenance

import (
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// Node implements admin.Node.
func (o *Operator) Node(ctx context.Context) (admin.NodeStatus, error) {
	st := o.cfg.Store
	s := admin.NodeStatus{
		ID:                   o.cfg.Self,
		Zone:                 o.cfg.Zone,
		Version:              o.cfg.Version,
		Started:              o.cfg.Started,
		StoredBytes:          st.DiskUsage(),
		QuotaBytes:           o.cfg.DiskQuotaBytes,
		MultihashesPerSecond: math.Float64frombits(o.cfg.IngestRate.Load()),
	}
	o.cfg.Disk.Describe(&s)
	s.LargestProviders = o.cfg.Largest()
	s.Lookups = (*admin.Lookups)(o.cfg.Lookups.Look(time.Now()))
	s.PoolMapVersion = o.cfg.PoolMap.Version()
	s.Replicas = o.cfg.Replica.ReliableReplicas()
	s.AwaySeconds = o.cfg.AwayFor().Seconds()
	if o.cfg.Member != nil {
		s.Copies, s.Finished, s.SegmentRoom = o.cfg.Member.Copies(), o.cfg.Member.Finished(), o.cfg.Member.Room()
		s.SegmentBytes = o.cfg.Member.Bytes()
	}
	s.SecretID = o.cfg.SecretID
	s.Following = o.cfg.Follower.Status()
	s.Publishers, s.PendingAds = st.Inventory.Counts()
	s.LostShare, s.Unwritable = st.Condition().LostShare, o.cfg.Replica.Unwritable()
	s.Damaged = o.cfg.Damage.Detail() != ""
	s.Rules = o.cfg.Rules()
	s.Conditions = o.cfg.Board.Report().Conditions
	left, passedOver, err := o.reindexing()
	level := o.reindexingFailures.Level(err, slog.LevelError)
	if err == nil {
		s.Reindexing, s.ReindexPassedOver = &left, passedOver
	} else {
		o.cfg.Log.Log(ctx, level, "cannot read the progress of the re-index", "err", err)
	}
	return s, nil
}

// Hold implements admin.Node. The maintenance hold is durable when Hold returns nil.
func (o *Operator) Hold(_ context.Context, d time.Duration, reason string) error {
	return o.cfg.Disk.HoldFor(d, reason)
}

// Unfreeze unfreezes the indexer, and starts fetching the content that it skipped while frozen.
func (o *Operator) Unfreeze(context.Context) error {
	if err := o.cfg.Disk.Unfreeze(); err != nil {
		return err
	}
	return o.cfg.Liveness.SyncRevisits()
}
