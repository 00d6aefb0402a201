package frontend

import (
	"context"
	"log/slog"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/features/fallback"
)

func (f *Frontend) openFallback() error {
	f.fallback = fallback.New(fallback.Config{
		Rate: f.cfg.FallbackRate, Allows: f.allows, Lacks: f.lacksFollowed, AllowPrivate: f.cfg.AllowPrivate, Denylist: f.cfg.Denylist,
		Logger: f.log, Registerer: f.registry,
	})
	return f.fallback.SetTarget(f.fallbackTarget())
}

// allows reports whether neither the pool nor the indexer on this machine blocks a provider.
func (f *Frontend) allows(provider peer.ID) bool {
	if allows := f.cfg.hooks.Allows; allows != nil && !allows(provider) {
		return false
	}
	return !f.policy.Current().Bans(provider)
}

// lacksFollowed reports whether the pool is known to lack content of an index that it follows. An assigner knows that first, but the
// pool's policy still says so if no assigner responds.
func (f *Frontend) lacksFollowed() bool {
	return f.assignerLacks.Load() || f.policy.Current().LacksFollowed()
}

// fallbackTarget returns the frontend's own fallback, or else that of the pool.
func (f *Frontend) fallbackTarget() fallback.Target {
	target := fallback.Target{URL: f.cfg.Fallback}
	if target.URL == "" && f.cfg.hooks.Fallback != nil {
		target.URL, target.Merge = f.cfg.hooks.Fallback()
	}
	target.Merge = target.Merge || f.cfg.FallbackMerge
	return target
}

// followFallback applies changes of the pool's fallback until ctx ends.
func (f *Frontend) followFallback(ctx context.Context) error {
	var failures wait.Streak
	for range wait.Ticks(ctx, time.Second) {
		err := f.fallback.SetTarget(f.fallbackTarget())
		if level := failures.Level(err, slog.LevelError); err != nil {
			f.log.Log(ctx, level, "cannot use the pool's --fallback", "err", err)
		}
	}
	return nil
}
