package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/damage"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/store"
)

// JobRunner runs background jobs on the whole store, one at a time.
type JobRunner struct {
	store  *store.Store
	damage *damage.Record
	log    *slog.Logger
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu  sync.Mutex
	job *admin.StoreJob // the running or last job; replaced, never modified
}

// NewJobRunner returns a JobRunner for st. The caller must close it.
func NewJobRunner(st *store.Store, record *damage.Record, log *slog.Logger) *JobRunner {
	j := &JobRunner{store: st, damage: record, log: log}
	j.ctx, j.cancel = context.WithCancel(context.Background())
	return j
}

// Close cancels any running job and waits for it.
func (j *JobRunner) Close() error {
	j.cancel()
	j.wg.Wait()
	return nil
}

// Context returns a context that ends when the JobRunner is closed.
func (j *JobRunner) Context() context.Context { return j.ctx }

// Last returns the running job, or else the most recent one. It returns nil if no job was started.
func (j *JobRunner) Last() *admin.StoreJob {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.job
}

// Start starts a job of the given kind. It returns admin.ErrBusy if a job is already running.
func (j *JobRunner) Start(kind admin.JobKind) error {
	work := map[admin.JobKind]func(*admin.StoreJob) error{
		admin.JobCompact: func(*admin.StoreJob) error { return j.store.Compact(j.ctx) },
		admin.JobCheck:   j.check,
		admin.JobRepair:  j.repair,
	}[kind]
	if work == nil {
		return fmt.Errorf("%w: no job %q", admin.ErrBadRequest, kind)
	}
	return j.StartFunc(kind, work)
}

// StartFunc is like Start, but runs work as the job.
func (j *JobRunner) StartFunc(kind admin.JobKind, work func(*admin.StoreJob) error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.job.Running() {
		return fmt.Errorf("%w: %s has been running since %s", admin.ErrBusy, j.job.Kind, j.job.Started.UTC().Format(time.RFC3339))
	}
	if err := j.ctx.Err(); err != nil {
		return fmt.Errorf("%w: the indexer is stopping", admin.ErrUnavailable)
	}
	begun := admin.StoreJob{Kind: kind, Started: time.Now()}
	j.job = &begun
	j.wg.Go(func() { j.run(begun, work) })
	return nil
}

func (j *JobRunner) run(job admin.StoreJob, work func(*admin.StoreJob) error) {
	j.log.Info("store job started", "job", job.Kind)
	err := work(&job)
	job.Ended = time.Now()
	if err != nil {
		job.Error = err.Error()
		j.log.Warn("store job failed", "job", job.Kind, "elapsed", job.Ended.Sub(job.Started), "err", err)
	} else {
		j.log.Info("store job done", "job", job.Kind, "elapsed", job.Ended.Sub(job.Started))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.job = &job
}

func (j *JobRunner) check(job *admin.StoreJob) error {
	var rows, other string
	err := j.store.Check(j.ctx, func(d store.Damage) error {
		if d.Part == "rows" {
			rows = cmp.Or(rows, d.String())
		} else {
			other = cmp.Or(other, d.String())
		}
		if job.Damages++; job.Damages <= admin.MaxDamage {
			job.Damage = append(job.Damage, d.String())
			j.log.Error("store is damaged", "part", d.Part, "what", d.What, "err", d.Err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return j.damage.Checked(rows, other)
}

func (j *JobRunner) repair(job *admin.StoreJob) error {
	taken, err := j.store.Repair(j.ctx)
	if err == nil {
		j.damage.Dropped()
	}
	job.Damages = len(taken)
	job.Damage = append(job.Damage, text.All(taken[:min(len(taken), admin.MaxDamage)])...)
	return err
}
