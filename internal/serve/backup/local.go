package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/internal/features/snapshot"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// Config configures a backup.
type Config struct {
	// TakeConfig has the destination, the limits and the logger, which is required. This package sets the other fields.
	snapshot.TakeConfig
	// Keys returns the value of TakeConfig.Private for a checkpoint. It is nil if the backup must not contain secrets.
	Keys func(admin.Checkpoint) (map[string]string, error)
	// WithKeys means that the user has asked for all secrets. The backup then has the settings that may contain passwords, and the
	// destination need not keep files private.
	WithKeys bool
	// StartOver accepts a destination that has lost its snapshots.
	StartOver bool
}

// withKeys returns the configuration for the snapshot of one checkpoint.
func (cfg Config) withKeys(point admin.Checkpoint) (_ snapshot.TakeConfig, err error) {
	if cfg.Keys != nil {
		cfg.Private, err = cfg.Keys(point)
	}
	return cfg.TakeConfig, err
}

// Local takes a snapshot of an indexer that runs on this machine.
func Local(ctx context.Context, indexer admin.Snapshotter, cfg Config) (taken snapshot.Taken, err error) {
	l, err := acquire(ctx, indexer, cfg.Logger)
	if err != nil {
		return taken, err
	}
	defer l.release()
	if _, err := os.Stat(filepath.Join(l.Dir, "FORMAT")); err != nil {
		return taken, fmt.Errorf("read the indexer's checkpoint: %w; run this command on the indexer's machine, as its user", err)
	}
	take, err := cfg.withKeys(l.Checkpoint)
	if err != nil {
		return taken, err
	}
	if err := cfg.checkDestination(l.DataDir); err != nil {
		return taken, err
	}
	take.Checkpoint = l.Dir
	state, err := cfg.localState(l.Checkpoint)
	if err != nil {
		return taken, fmt.Errorf("read the state of the pool: %w", err)
	}
	taken, err = l.take(ctx, take, state)
	if taken.Manifest.ID != "" {
		cfg.rememberDestination(l.DataDir, taken.Manifest.ID)
	}
	return taken, err
}

// localState reads the state of the pool from the indexer's data directory.
func (cfg Config) localState(point admin.Checkpoint) (state []snapshot.StateFile, err error) {
	intents, err := os.ReadFile(filepath.Join(point.DataDir, backupfile.Intents))
	if err == nil {
		state = append(state, snapshot.StateFile{Path: backupfile.Intents, Content: intents})
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var roster membership.Roster // that of a standalone indexer is empty
	d, err := membership.ReadDirectory(point.DataDir)
	switch {
	case err == nil:
		roster = cfg.withoutSecrets(d.Roster(point.Node))
	case !errors.Is(err, membership.ErrNoMember):
		return nil, err
	case len(state) > 0:
		return state, nil // the other members are in a pool file
	}
	file, err := stateFile(backupfile.Roster, roster)
	return append(state, file), err
}
