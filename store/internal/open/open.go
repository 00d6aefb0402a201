// Package open assembles the layers of the store.
package open

import (
	"context"
	"errors"
	"time"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store opens a data directory, loads the in-memory state and starts the background tasks.
func Store(cfg engine.Config) (*state.State, error) {
	if cfg.Segments {
		s, _, err := Segments(cfg)
		return s, err
	}
	start := time.Now()
	s := state.New(engine.New(cfg))
	s.Reclaims = engine.NewTask("cannot reclaim the space of removed records; will retry",
		func(ctx context.Context) error { return records.ReclaimRemoved(ctx, s) })
	s.Moves = engine.NewTask("cannot advance the progress mark; will retry",
		func(ctx context.Context) error { return chains.MoveMarks(ctx, s) })
	count := engine.NewTask("cannot count the rejected advertisements; will retry",
		func(ctx context.Context) error { return chains.CountRejections(ctx, s) })
	load := func() error {
		if err := errors.Join(s.Load(), chains.ResumeMoves(s)); err != nil {
			return err
		}
		chains.LoadRejections(s)
		count.Soon()
		return nil
	}
	s.AfterClose = func() { chains.SaveRejections(s) }
	if err := s.Open(load, s.Reclaims, s.Moves, count); err != nil {
		return nil, err
	}
	t := s.CurrentCounts()
	s.Config.Logger.Info("opened store", "dir", s.Config.Dir, "publishers", len(chains.On(s).Publishers()),
		"records", t.Records, "mhs", t.Postings, "bytes", s.Bytes(),
		"frozen", s.Frozen.Load(), "elapsed", time.Since(start))
	return s, nil
}
