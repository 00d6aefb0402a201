package open

import (
	"context"
	"errors"
	"time"

	"github.com/signpost-index/signpost/store/internal/bridge"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Segments is like Store, for the format in which each publisher has a log of facts. It sets cfg.Segments, and converts a
// store of an older format before it returns.
func Segments(cfg engine.Config) (*state.State, *reconcile.Reader, error) {
	s, reader, _, err := Bridged(cfg)
	return s, reader, err
}

// Bridged is like Segments, and also returns the bridge to the indexer's reports.
func Bridged(cfg engine.Config) (*state.State, *reconcile.Reader, *bridge.Bridge, error) {
	start := time.Now()
	cfg.Segments = true
	s := state.New(engine.New(cfg))
	s.Reclaims = engine.NewTask("cannot reclaim the space of removed records; will retry",
		func(ctx context.Context) error { return records.ReclaimRemoved(ctx, s) })
	logs := factlog.New(s)
	reader := reconcile.New(logs)
	reports := bridge.New(s, reader)
	load := func() error {
		if err := s.Load(); err != nil {
			return err
		}
		if err := logs.Load(); err != nil {
			return err
		}
		reader.Load()
		chains.LoadRejections(s) // for the checkpoints of skims, which are in the same file
		reports.Load()
		return nil
	}
	s.AfterClose = func() { chains.SaveRejections(s) }
	if err := s.Open(load, s.Reclaims, logs.Upkeep, reader.Task, reports.Task); err != nil {
		return nil, nil, nil, err
	}
	if err := convert.Run(reader); err != nil {
		return nil, nil, nil, errors.Join(err, s.Close())
	}
	t := s.CurrentCounts()
	s.Config.Logger.Info("opened store", "dir", s.Config.Dir, "publishers", len(logs.Publishers()),
		"records", t.Records, "mhs", t.Postings, "bytes", s.Bytes(),
		"frozen", s.Frozen.Load(), "elapsed", time.Since(start))
	return s, reader, reports, nil
}
