package node

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/network/mount"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/store"
)

// The bounds of the delay before an indexer is opened again.
const (
	minReopenDelay = time.Second
	maxReopenDelay = 30 * time.Second
)

// indexerRole runs a machine's indexer. In a pool with other indexers, the machine's frontend and assigner are useful without it. So
// an indexer that fails, or must replace its store, is opened again while they keep running.
type indexerRole struct {
	member  *membership.Member
	cfg     indexer.Config
	storeFS vfs.FS
	hooks   hooks.Indexer
	shared  bool // the process runs other daemons

	current       atomic.Pointer[indexer.Indexer] // nil while the indexer is not open
	failure       atomic.Pointer[error]           // why it is not
	freezePercent atomic.Pointer[float64]         // replaces the value in cfg, unless it is nil
}

// start opens the indexer for the first time. It returns nil if run can try again. A wrong setting is always an error.
func (r *indexerRole) start() error {
	if r.cfg.Left != nil {
		r.cfg.Left = sync.OnceFunc(r.cfg.Left)
	}
	err := r.open()
	var file *fs.PathError
	inStore := errors.As(err, &file) && strings.HasPrefix(file.Path, filepath.Join(r.cfg.DataDir, "store"))
	if r.isDispensable() && (inStore || errors.Is(err, store.ErrCorrupt)) {
		r.noteFailure(err)
		return nil
	}
	return err
}

// isDispensable reports whether the machine should keep running without its indexer.
func (r *indexerRole) isDispensable() bool {
	d := r.member.Directory()
	_, listed := d.Machine(r.member.Self().ID)
	return r.shared && listed && len(d.Indexers()) > 1
}

func (r *indexerRole) open() error {
	ix, err := indexer.OpenOn(r.member.Host(), r.storeFS, r.hooks, r.cfg)
	if err != nil {
		return err
	}
	r.current.Store(ix)
	r.failure.Store(nil)
	if percent := r.freezePercent.Load(); percent != nil {
		ix.SetFreezePercent(*percent)
	}
	return nil
}

func (r *indexerRole) noteFailure(err error) {
	if before := r.failure.Swap(&err); before == nil || (*before).Error() != err.Error() {
		r.cfg.Logger.Error("this machine's indexer is not running, so lookups use the other machines; will retry", "err", err)
	}
}

// run runs the indexer until ctx ends. It returns an error if the process must exit or restart.
func (r *indexerRole) run(ctx context.Context) error {
	for ctx.Err() == nil {
		ix := r.current.Load()
		if ix == nil {
			r.reopen(ctx)
			continue
		}
		err := ix.Run(ctx)
		closedOwnPorts := r.cfg.Relay != nil || r.cfg.Mirror != nil // only a new process opens them again
		if err == nil || ctx.Err() != nil || closedOwnPorts || !r.isDispensable() {
			return err
		}
		r.current.Store(nil)
		r.noteFailure(errors.Join(err, ix.Close()))
	}
	return nil
}

// reopen tries to open the indexer until that succeeds or ctx ends. In the meantime, the indexer's admin API responds with the
// cause, which the assigners include in the pool's health.
func (r *indexerRole) reopen(ctx context.Context) {
	var standIns sync.WaitGroup
	defer standIns.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	// The member registers only once the APIs are mounted. Clients can see the errors of Find and Ingest, so those omit the cause.
	vacant := mount.NewPoint(nil, "no indexer is running on this machine")
	for ln, h := range map[net.Listener]http.Handler{r.cfg.Admin: http.HandlerFunc(r.explain), r.cfg.Find: vacant, r.cfg.Ingest: vacant} {
		standIns.Go(func() {
			_ = api.Serve(ctx, ln, h, r.cfg.Logger) // a mount point does not fail
		})
	}
	standIns.Go(func() {
		select {
		case <-ctx.Done():
		case <-r.cfg.Draining:
			if r.cfg.Left != nil {
				r.cfg.Left() // there is no indexer for the shutdown to wait for
			}
		}
	})
	for attempt := 1; wait.For(ctx, wait.Backoff(attempt, minReopenDelay, maxReopenDelay)); attempt++ {
		err := r.open()
		if err == nil {
			return
		}
		r.noteFailure(err)
	}
}

func (r *indexerRole) explain(w http.ResponseWriter, _ *http.Request) {
	text := "the machine keeps trying to start its indexer"
	if err := r.failure.Load(); err != nil {
		text += ": " + (*err).Error()
	}
	w.Header().Set(mount.VacantHeader, "true")
	http.Error(w, text, http.StatusServiceUnavailable)
}

// Indexer returns the machine's indexer. It returns nil if the machine has none, and while that of signpost serve has failed.
func (n *Node) Indexer() *indexer.Indexer { return n.indexer.current.Load() }

// SetFreezePercent calls the indexer's method of that name, now and whenever the indexer is opened again.
func (n *Node) SetFreezePercent(percent float64) {
	n.indexer.freezePercent.Store(&percent)
	if ix := n.Indexer(); ix != nil {
		ix.SetFreezePercent(percent)
	}
}
