package indexer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

const (
	// checkpointDir is the directory for checkpoints of the store. It is inside the data directory, so that a
	// checkpoint can use hard links to the store's files.
	checkpointDir = "checkpoint"
	// checkpointLease is how long a checkpoint survives without renewal. It is short because a checkpoint keeps
	// obsolete tables on disk.
	checkpointLease = 5 * time.Minute
)

// checkpoints creates on-disk checkpoints of the store for snapshots, and leases them to clients, one at a time.
type checkpoints struct {
	ix    *Indexer
	dir   string
	lease time.Duration

	mu    sync.Mutex  // held while a checkpoint is made or removed
	lent  string      // ID of the current checkpoint, or ""
	timer *time.Timer // fires when the lease expires
}

// openCheckpoints returns the checkpoint manager, after trying to remove any checkpoint left by an earlier process.
func openCheckpoints(ix *Indexer) *checkpoints {
	c := &checkpoints{ix: ix, dir: filepath.Join(ix.cfg.DataDir, checkpointDir), lease: checkpointLease}
	if err := os.RemoveAll(c.dir); err != nil {
		c.ix.log.Warn("an old checkpoint could not be removed", "dir", c.dir, "err", err)
	}
	return c
}

// Snapshots returns the API that leases checkpoints of the store.
func (ix *Indexer) Snapshots() admin.Snapshotter { return ix.checkpoints }

func (c *checkpoints) BeginSnapshot(context.Context) (admin.Checkpoint, error) {
	free := c.mu.TryLock()
	if free {
		defer c.mu.Unlock()
	}
	if !free || c.lent != "" {
		return admin.Checkpoint{}, fmt.Errorf(
			"%w: another snapshot is in progress; an abandoned one expires after %s", admin.ErrBusy, c.lease)
	}
	start, id := time.Now(), rand.Text()
	point, err := c.make(id)
	if err != nil {
		return point, errors.Join(err, os.RemoveAll(c.dir))
	}
	c.lent = id
	c.timer = time.AfterFunc(c.lease, func() {
		if err := c.EndSnapshot(context.Background(), id); !errors.Is(err, admin.ErrNotFound) {
			c.ix.log.Warn("snapshot checkpoint removed, "+
				"because its lease was not renewed", "checkpoint", id, "lease", c.lease, "err", err)
		}
	})
	c.ix.log.Info(
		"checkpoint created for a snapshot",
		"checkpoint", id, "records", point.Records, "mhs", point.Postings, "elapsed", time.Since(start))
	return point, nil
}

func (c *checkpoints) make(id string) (admin.Checkpoint, error) {
	st := c.ix.store
	stats, err := st.Stats()
	if err != nil {
		return admin.Checkpoint{}, err
	}
	point := admin.Checkpoint{
		ID: id, Dir: filepath.Join(c.dir, id), DataDir: c.ix.cfg.DataDir, LeaseSeconds: c.lease.Seconds(), Time: time.Now().UTC(),
		Node: c.ix.id, Format: store.FormatNumber, Secret: store.SecretID(c.ix.storeSecret),
		Postings: stats.Postings, Records: stats.Records,
	}
	for _, dir := range []*string{&point.Dir, &point.DataDir} {
		if *dir, err = filepath.Abs(*dir); err != nil {
			return point, err
		}
	}
	for _, p := range st.Publishers() {
		if mark := st.ProgressSummary(p).Mark; mark.Ad.Defined() {
			point.Marks = append(point.Marks, admin.CheckpointMark{Publisher: p, Ad: mark.Ad.String()})
		}
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return point, err
	}
	return point, st.Checkpoint(filepath.Join(c.dir, id))
}

var errNoCheckpoint = fmt.Errorf("checkpoint %w", admin.ErrNotFound)

func (c *checkpoints) RenewSnapshot(_ context.Context, id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lent != id || id == "" || !c.timer.Stop() {
		return errNoCheckpoint
	}
	c.timer.Reset(c.lease)
	return nil
}

func (c *checkpoints) EndSnapshot(_ context.Context, id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lent != id || id == "" {
		return errNoCheckpoint
	}
	return c.end()
}

// end deletes the current checkpoint, if any. The caller holds mu.
func (c *checkpoints) end() error {
	if c.timer != nil {
		c.timer.Stop()
	}
	c.lent = ""
	return os.RemoveAll(c.dir)
}

func (c *checkpoints) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.end()
}
