package mirrorprune

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// maxRounds is the number of chains that are walked concurrently.
	maxRounds = 4
	// maxRemovals limits the removals that one walk keeps in memory, at up to 40 bytes each.
	maxRemovals = 1 << 19
	// adsPerSecond limits the requests and the CPU time of all walks. It allows 600 million ads per week.
	adsPerSecond = 1000
	// checkEvery is the longest pause between two searches for rounds that are due.
	checkEvery = time.Hour
)

// Config configures a [Pruner].
type Config struct {
	Files Files
	// Dir has one file with the progress of each publisher. If a file is lost, that publisher's next round only starts later.
	Dir string
	// Interval is the time between two rounds for a publisher. It must be positive.
	Interval time.Duration
	// Chains returns the newest known ad of each publisher.
	Chains func() (map[peer.ID]cid.Cid, error)
	// Fetch fetches an ad's block from its publisher.
	Fetch func(ctx context.Context, publisher peer.ID, ad cid.Cid) ([]byte, error)
	Log   *slog.Logger
}

// A Pruner prunes one mirror in the background.
type Pruner struct {
	cfg         Config
	pace        *rate.Limiter
	maxRemovals int
}

// progress is the stored result of a publisher's last round. The package documentation shows its ads.
type progress struct {
	Time   time.Time
	Seen   cid.Cid // the newest ad at that time
	Pruned cid.Cid // all removals up to this ad are handled; undefined if none are
}

// New returns a Pruner, which does nothing until Run is called.
func New(cfg Config) *Pruner {
	cfg.Files = patientFiles{cfg.Files, min(cfg.Interval, maxOutage)}
	return &Pruner{cfg: cfg, pace: rate.NewLimiter(adsPerSecond, adsPerSecond), maxRemovals: maxRemovals}
}

// Run prunes the mirror until ctx is done. A round that fails stays due, so the next check repeats it.
func (p *Pruner) Run(ctx context.Context) error {
	for {
		done := make(chan struct{})
		go func() {
			defer close(done)
			p.runDueRounds(ctx)
		}()
		select {
		case <-done:
		case <-ctx.Done(): // a call to a network file system cannot be canceled, and must not delay a shutdown
		}
		if !wait.For(ctx, p.checkInterval()) {
			return nil
		}
	}
}

func (p *Pruner) checkInterval() time.Duration { return min(p.cfg.Interval/4, checkEvery) }

func (p *Pruner) runDueRounds(ctx context.Context) {
	chains, err := p.cfg.Chains()
	if err != nil {
		return // the store reports its failures, and the next call tries again
	}
	p.forgetOthers(chains)
	var rounds errgroup.Group
	rounds.SetLimit(maxRounds)
	for publisher, newest := range chains {
		rounds.Go(func() error {
			p.runIfDue(ctx, &round{p: p, publisher: publisher, newest: newest})
			return nil
		})
	}
	_ = rounds.Wait() // runIfDue logs its errors
}

// forgetOthers deletes the progress of the publishers that the indexer no longer has.
func (p *Pruner) forgetOthers(chains map[peer.ID]cid.Cid) {
	files, _ := os.ReadDir(p.cfg.Dir) // it does not exist before the first round
	for _, file := range files {
		if publisher, err := userinput.PeerID(file.Name()); err == nil && !chains[publisher].Defined() {
			_ = os.Remove(filepath.Join(p.cfg.Dir, file.Name())) // the next call tries again
		}
	}
}

func (p *Pruner) runIfDue(ctx context.Context, r *round) {
	path := filepath.Join(p.cfg.Dir, r.publisher.String())
	var last progress
	if err := durable.ReadJSON(path, &last); err != nil {
		last = progress{} // the round replaces a damaged file
	}
	start := time.Now()
	if ctx.Err() != nil || last.Pruned == r.newest || start.Sub(last.Time).Abs() < p.cfg.Interval {
		return
	}
	next, err := r.run(ctx, last)
	if ctx.Err() != nil {
		return
	}
	log := p.cfg.Log.With("publisher", r.publisher, "ads", r.dropped, "elapsed", time.Since(start))
	if err != nil && !errors.Is(err, errUnavailable) {
		log.Warn("cannot prune the mirror; will retry", "in", p.checkInterval(), "err", err)
		return
	}
	next.Time = start
	if saveErr := errors.Join(os.MkdirAll(p.cfg.Dir, 0o755), durable.ReplaceJSON(path, next)); saveErr != nil {
		log.Warn("cannot save the progress of pruning the mirror", "err", saveErr)
	}
	switch {
	case err != nil:
		log.Info("pruned only the newer part of a chain in the mirror", "err", err)
	case r.dropped > 0:
		log.Info("dropped the entries of removed contexts from the mirror")
	}
}
