package node

import (
	"context"
	"log/slog"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// transferIntents makes the intents that name a machine apply to the one that was restored from its snapshot, until ctx ends.
func (r *assignerRole) transferIntents(ctx context.Context, a *assigner.Assigner) error {
	var failures wait.Streak
	for range wait.Ticks(ctx, time.Second) {
		err := assigner.TransferIntents(a, r.member.Directory().Successors())
		if level := failures.Level(err, slog.LevelWarn); err != nil {
			r.log.Log(ctx, level, "cannot transfer intents to a restored machine; will retry", "err", err)
		}
	}
	return nil
}
