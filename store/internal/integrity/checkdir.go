package integrity

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

const (
	// scratchDir is the subdirectory of the store in which CheckDir makes its temporary copy.
	scratchDir = "check.tmp"
	partLost   = "lost"
)

// CheckDir implements store.CheckDir.
func CheckDir(ctx context.Context, cfg engine.Config, fn func(Damage) error) error {
	if err := checkScratch(ctx, cfg.WithDefaults(), fn); err != nil {
		return fmt.Errorf("check store %s: %w", cfg.Dir, err)
	}
	return nil
}

func checkScratch(ctx context.Context, cfg engine.Config, fn func(Damage) error) (err error) {
	exists, err := isStore(cfg)
	if errors.Is(err, rows.ErrCorrupt) {
		return fn(Damage{Part: "format", What: engine.FormatFile, Err: err, fatal: true})
	}
	if err != nil {
		return err
	}
	if !exists {
		return fmt.Errorf("%w: no store", fs.ErrNotExist)
	}
	lock, err := engine.LockDir(cfg.FS, cfg.Dir, cfg.LockPatience)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	scratch := cfg.FS.PathJoin(cfg.Dir, scratchDir)
	if err := cfg.FS.RemoveAll(scratch); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cfg.FS.RemoveAll(scratch)) }()
	if err := cfg.FS.MkdirAll(scratch, 0o755); err != nil {
		return err
	}
	for _, part := range []string{engine.FormatFile, "rows", "postings", "log"} {
		err := linkTree(cfg, cfg.FS.PathJoin(cfg.Dir, part), cfg.FS.PathJoin(scratch, part))
		if errors.Is(err, errUnlistable) {
			return fn(Damage{Part: part, What: "cannot be opened", Err: err, fatal: true})
		}
		if err != nil {
			return err
		}
	}
	cfg.Dir, cfg.LeaveDamage, cfg.ReserveBytes, cfg.Registerer = scratch, true, -1, nil
	opened, err := open.Store(cfg)
	if d, ok := openDamage(err); ok {
		return fn(d)
	}
	if err != nil {
		return err
	}
	s := opened.State
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := Check(ctx, s, fn); err != nil {
		return err
	}
	return reportLost(s, fn)
}

// isStore reports whether a directory contains a store. It returns an error if the format file is missing from
// a store, is corrupt, or specifies an unsupported format.
func isStore(cfg engine.Config) (exists bool, err error) {
	if exists, err = engine.FindFormat(cfg); exists || err != nil {
		return exists, err
	}
	if _, err = cfg.FS.Stat(cfg.FS.PathJoin(cfg.Dir, "rows")); err == nil {
		return false, fmt.Errorf("%w: %s is missing", rows.ErrCorrupt, engine.FormatFile)
	} else if isMissing(err) {
		return false, nil
	}
	return false, err
}

// openDamage converts an error from opening the store to a Damage. It returns false if the error does not
// indicate corruption.
func openDamage(err error) (Damage, bool) {
	var part *engine.PartError
	if !errors.As(err, &part) || !part.Damaged {
		return Damage{}, false
	}
	return Damage{Part: part.Part, What: "cannot be opened", Err: part.Err, fatal: true}, true
}

func reportLost(s *state.State, fn func(Damage) error) error {
	lost := s.Index.LostShare()
	if lost == 0 {
		return nil
	}
	return fn(Damage{Part: partLost, What: fmt.Sprintf("postings of %.4f %% of all multihashes, lost to earlier damage", 100*lost),
		Err: errors.New("lookups of the affected multihashes fail if they find nothing, " +
			"until you re-index and run " + advice.StoreMarkWhole.With().String())})
}

func isMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) }
