package maintenance

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/store"
)

const (
	// CheckpointDir is the directory for checkpoints of the store.
	CheckpointDir = backupfile.Checkpoints
	// checkpointLease is how long a checkpoint survives without renewal. It is short because a checkpoint keeps
	// obsolete tables on disk.
	checkpointLease = 5 * time.Minute
	// exclusiveDivisor determines the part of the lease during which no other client can have a checkpoint. Clients are told to renew
	// within that part. A killed client thus delays the next one only briefly, while one that is merely cut off keeps its checkpoint.
	exclusiveDivisor = 10
)

// CheckpointConfig holds the settings and components that a CheckpointManager uses.
type CheckpointConfig struct {
	Self        peer.ID
	DataDir     string
	StoreSecret []byte // the store's hash key
	Store       *store.Store
	Log         *slog.Logger
}

// CheckpointManager creates on-disk checkpoints of the store for snapshots, and leases them to clients, one at a time.
type CheckpointManager struct {
	cfg   CheckpointConfig
	dir   string
	Lease time.Duration // must not be changed after the first call of a method

	mu      sync.Mutex  // held while a checkpoint is made or removed
	lent    string      // ID of the current checkpoint, or ""
	timer   *time.Timer // fires when the lease expires
	renewed time.Time   // when the lease was last granted or renewed
}

// OpenCheckpoints returns the checkpoint manager, after trying to remove any checkpoint left by an earlier process.
func OpenCheckpoints(cfg CheckpointConfig) *CheckpointManager {
	c := &CheckpointManager{cfg: cfg, dir: filepath.Join(cfg.DataDir, CheckpointDir), Lease: checkpointLease}
	if err := c.removeAll(); err != nil {
		c.cfg.Log.Warn("an old checkpoint could not be removed", "dir", c.dir, "err", err)
	}
	return c
}

// BeginSnapshot implements admin.Snapshotter.
func (c *CheckpointManager) BeginSnapshot(ctx context.Context) (admin.Checkpoint, error) {
	free := c.mu.TryLock()
	if free {
		defer c.mu.Unlock()
	}
	exclusive := c.Lease / exclusiveDivisor
	if !free || c.lent != "" && time.Since(c.renewed) < exclusive {
		return admin.Checkpoint{}, fmt.Errorf(
			"%w: another snapshot is in progress; an abandoned one expires after %s", admin.ErrBusy, exclusive)
	}
	if c.lent != "" {
		c.cfg.Log.Warn("snapshot checkpoint replaced, because its lease was not renewed", "checkpoint", c.lent)
		if err := c.end(); err != nil {
			return admin.Checkpoint{}, err
		}
	}
	start, id := time.Now(), rand.Text()
	point, err := c.make(id)
	if err = cmp.Or(err, ctx.Err()); err != nil { // a client that has left cannot release the checkpoint
		return point, errors.Join(err, c.removeAll())
	}
	c.lent, c.renewed, point.LeaseSeconds = id, time.Now(), exclusive.Seconds()
	c.timer = time.AfterFunc(c.Lease, func() {
		if err := c.EndSnapshot(context.Background(), id); !errors.Is(err, admin.ErrNotFound) {
			c.cfg.Log.Warn("snapshot checkpoint removed, "+
				"because its lease was not renewed", "checkpoint", id, "lease", c.Lease, "err", err)
		}
	})
	c.cfg.Log.Info(
		"checkpoint created for a snapshot",
		"checkpoint", id, "records", point.Records, "mhs", point.Postings, "elapsed", time.Since(start))
	return point, nil
}

func (c *CheckpointManager) make(id string) (admin.Checkpoint, error) {
	st := c.cfg.Store
	stats, err := st.Stats()
	if err != nil {
		return admin.Checkpoint{}, err
	}
	point := admin.Checkpoint{
		ID: id, Dir: filepath.Join(c.dir, id), DataDir: c.cfg.DataDir, Time: time.Now().UTC(),
		Node: c.cfg.Self, Format: store.FormatNumber, Secret: store.SecretID(c.cfg.StoreSecret),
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
	if err := c.makeDir(); err != nil {
		return point, err
	}
	return point, st.Checkpoint(filepath.Join(c.dir, id))
}

// dirInStore takes the place of CheckpointDir, which is then a link to it, if the store is on another file system than the data directory.
const dirInStore = "store/" + CheckpointDir

// makeDir creates the directory for checkpoints where it can have hard links to the store's files. Copies could fill the disk.
func (c *CheckpointManager) makeDir() error {
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return err
	}
	err := c.tryLink()
	if errors.Is(err, syscall.EXDEV) && syscall.Rmdir(c.dir) == nil {
		if err := errors.Join(os.MkdirAll(filepath.Join(c.cfg.DataDir, dirInStore), 0o700), os.Symlink(dirInStore, c.dir)); err != nil {
			return err
		}
		err = c.tryLink()
	}
	if durable.IsUnsupported(err) {
		return fmt.Errorf("%w: a snapshot needs hard links from the store to %s, but the file system refuses them: %w",
			admin.ErrRefused, c.dir, err)
	}
	return nil
}

func (c *CheckpointManager) tryLink() error {
	link := filepath.Join(c.dir, rand.Text())
	if err := os.Link(filepath.Join(c.cfg.DataDir, "store", "FORMAT"), link); err != nil {
		return err
	}
	return os.Remove(link)
}

var errNoCheckpoint = fmt.Errorf("checkpoint %w", admin.ErrNotFound)

// RenewSnapshot implements admin.Snapshotter.
func (c *CheckpointManager) RenewSnapshot(_ context.Context, id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lent != id || id == "" || !c.timer.Stop() {
		return errNoCheckpoint
	}
	c.timer.Reset(c.Lease)
	c.renewed = time.Now()
	return nil
}

// EndSnapshot implements admin.Snapshotter.
func (c *CheckpointManager) EndSnapshot(_ context.Context, id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lent != id || id == "" {
		return errNoCheckpoint
	}
	return c.end()
}

// Dir implements diskwatch.Checkpoints.
func (c *CheckpointManager) Dir() string { return c.dir }

// RevokeForSpace implements diskwatch.Checkpoints. It does not wait for a checkpoint that is being made or removed.
func (c *CheckpointManager) RevokeForSpace() {
	if !c.mu.TryLock() {
		return
	}
	defer c.mu.Unlock()
	if id := c.lent; id != "" {
		err := c.end()
		c.cfg.Log.Warn("snapshot canceled, because the store needs its space: repeat it with a higher --rate, or add space",
			"checkpoint", id, "err", err)
	}
}

// end deletes the current checkpoint, if any. The caller holds mu.
func (c *CheckpointManager) end() error {
	if c.timer != nil {
		c.timer.Stop()
	}
	c.lent = ""
	return c.removeAll()
}

// Close deletes the current checkpoint, if any.
func (c *CheckpointManager) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.end()
}

// isID matches the results of rand.Text.
var isID = regexp.MustCompile(`^[A-Z2-7]{26,}$`).MatchString

// removeAll deletes all checkpoints, and their directory unless it has other files or is an operator's link.
func (c *CheckpointManager) removeAll() error {
	if target, _ := os.Readlink(c.dir); target != dirInStore {
		return removeCheckpoints(c.dir)
	}
	if err := removeCheckpoints(filepath.Join(c.cfg.DataDir, dirInStore)); err != nil {
		return err
	}
	return os.Remove(c.dir)
}

func removeCheckpoints(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	for _, e := range entries {
		if e.IsDir() && isID(e.Name()) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	_ = syscall.Rmdir(dir)
	return err
}
