// Package open assembles the layers of the store.
package open

import (
	"context"
	"errors"
	"time"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Layers is an open store.
type Layers struct {
	*state.State
	Reader *reconcile.Reader
	Chains *chains.Store
	Roles  *roles.Store
}

// Store opens a data directory, loads the in-memory state and starts the background tasks. It converts a store of an older format before
// it returns.
func Store(cfg engine.Config) (*Layers, error) {
	start := time.Now()
	s := state.New(engine.New(cfg))
	s.Reclaims = engine.NewTask("cannot reclaim the space of removed records; will retry",
		func(ctx context.Context) error { return records.ReclaimRemoved(ctx, s) })
	logs := factlog.New(s)
	reader := reconcile.New(logs)
	reports, reportsTask := chains.New(reader)
	load := func() error {
		if err := s.Load(); err != nil {
			return err
		}
		if err := logs.Load(); err != nil {
			return err
		}
		reader.Load()
		chains.Load(reports)
		return nil
	}
	s.AfterClose = func() { chains.SaveSkims(s) }
	if err := s.Open(load, s.Reclaims, logs.Upkeep, reader.Task, reportsTask); err != nil {
		return nil, err
	}
	if err := convert.Run(reader); err != nil {
		if errors.Is(err, rows.ErrCorrupt) {
			err = &engine.PartError{Part: "rows", Err: err, Damaged: true}
		}
		return nil, errors.Join(err, s.Close())
	}
	t := s.CurrentCounts()
	s.Config.Logger.Info("opened store", "dir", s.Config.Dir, "publishers", len(logs.Publishers()),
		"records", t.Records, "mhs", t.Postings, "bytes", s.Bytes(),
		"frozen", s.Frozen.Load(), "elapsed", time.Since(start))
	return &Layers{State: s, Reader: reader, Chains: reports, Roles: roles.New(reader, reports)}, nil
}
