package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/base/metrics"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

const (
	// After a failure, a machine declines the role for a time between these bounds, which lets another machine claim it.
	minDecline = 15 * time.Second
	maxDecline = time.Minute
	// gossipRetry is the interval between attempts to open the gossip port.
	gossipRetry = 10 * time.Second
	// failureWindow is how long a failure is reported if there is no further attempt, because other machines have the roles.
	failureWindow = 5 * time.Minute
)

// assignerRole runs an assigner while the directory gives this machine that role.
type assignerRole struct {
	member   *membership.Member
	template assigner.Config
	hooks    hooks.Assigner
	gossip   *gossip.Config // may be nil
	log      *slog.Logger
	// metrics and shareMetrics are nil if the machine serves no metrics.
	metrics      net.Listener
	shareMetrics hooks.ShareMetrics
	// shared is true if the process runs other daemons, which a failure of the assigner must not stop.
	shared bool

	lastFailure atomic.Pointer[failure]
}

type failure struct {
	detail string
	at     time.Time
}

// noteFailure records a problem for recentFailure, and logs it if it is new.
func (r *assignerRole) noteFailure(consequence string, err error) {
	detail := consequence + ": " + err.Error()
	if detail != r.recentFailure() {
		r.log.Error(consequence+"; will retry", "err", err)
	}
	r.lastFailure.Store(&failure{detail, time.Now()})
}

// recentFailure returns the detail of the health condition, or "".
func (r *assignerRole) recentFailure() string {
	if last := r.lastFailure.Load(); last != nil && time.Since(last.at) < failureWindow {
		return last.detail
	}
	return ""
}

// duty is the part of an assigner's configuration that cannot change while it runs. It is zero for a machine without the role.
type duty struct {
	url        string
	standbyFor string
	settings   Settings
}

func (r *assignerRole) dutyIn(d *membership.Directory) (duty, error) {
	self, _ := d.Machine(r.member.Self().ID)
	primary, hasPrimary := d.Machine(d.Assigners.Primary)
	if self.ID == "" || self.ID != d.Assigners.Primary && self.ID != d.Assigners.Standby {
		return duty{}, nil
	}
	settings, err := settingsOf(d)
	result := duty{url: self.URL(membership.Assigner), settings: settings}
	if hasPrimary && primary.ID != self.ID { // the standby of a removed primary is about to succeed it
		result.standbyFor = primary.URL(membership.Assigner)
	}
	return result, err
}

// run performs the machine's duties until ctx ends. After a failure, it leaves them to other machines for a while.
func (r *assignerRole) run(ctx context.Context) error {
	for failures := 1; ; failures++ {
		err := r.performAll(ctx)
		if !r.shared || ctx.Err() != nil {
			return err
		}
		r.noteFailure("this machine cannot run an assigner", err)
		r.member.DeclineAssigner(true)
		wait.For(ctx, wait.Backoff(failures, minDecline, maxDecline))
		r.member.DeclineAssigner(false)
	}
}

// performAll performs one duty after another, until ctx ends or the assigner fails.
func (r *assignerRole) performAll(ctx context.Context) error {
	for ctx.Err() == nil {
		d := r.member.Directory()
		current, err := r.dutyIn(d)
		switch {
		case err != nil:
			return err
		case current.url != "":
			err = r.perform(ctx, current)
		default:
			r.idle(ctx, d)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// idle waits until ctx ends or the directory changes. In the meantime, it passes on the announces that this machine acknowledged before
// it lost the role.
func (r *assignerRole) idle(ctx context.Context, d *membership.Directory) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if primary, ok := d.Machine(d.Assigners.Primary); ok {
		wg.Go(func() {
			if err := assigner.ForwardJournalOn(ctx, r.member.Host(), r.template, primary.URL(membership.Assigner)); err != nil {
				r.log.Warn("cannot forward the announces in the journal of this machine's former assigner", "err", err)
			}
		})
	}
	select {
	case <-ctx.Done():
	case <-d.Replaced():
	}
}

// perform runs an assigner until ctx ends or the duty changes.
func (r *assignerRole) perform(ctx context.Context, current duty) (err error) {
	if err := os.MkdirAll(filepath.Dir(r.template.Operating.IntentsFile), 0o700); err != nil && !r.shared {
		return err
	}
	registry := prometheus.NewRegistry()
	cfg := r.config(current)
	cfg.Registerer = registry
	var gossipErr error
	if r.gossip != nil {
		gossipConfig := *r.gossip
		gossipConfig.Registerer = registry
		cfg.Gossip, gossipErr = openGossip(gossipConfig)
	}
	if gossipErr != nil && !r.shared {
		return gossipErr
	}
	if cfg.Gossip != nil {
		defer func() { err = errors.Join(err, cfg.Gossip.Close()) }()
	}
	list := &memberList{member: r.member, applied: cfg.Members}
	cfg.Operating.Directory = list
	machine := r.member.Host()
	machine.WantedReplicas = current.settings.wantedReplicas
	machine.PoolSettings = func() map[string]host.PoolSetting { return describeSettings(r.member.Directory()) }
	if list.assigner, err = assigner.OpenOn(machine, r.hooks, cfg); err != nil {
		return err
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return list.assigner.Run(ctx) })
	if gossipErr == nil {
		r.lastFailure.Store(nil)
	} else {
		g.Go(func() error {
			defer stop() // the next assigner starts with gossip
			return r.awaitGossip(ctx, gossipErr)
		})
	}
	g.Go(func() error { return r.transferIntents(ctx, list.assigner) })
	if r.metrics != nil {
		withdraw := r.shareMetrics(registry)
		defer withdraw()
		handler := list.assigner.Health().Beside(promhttp.HandlerFor(metrics.WithRuntime(registry), promhttp.HandlerOpts{}))
		g.Go(func() error { return api.Serve(ctx, r.metrics, handler, r.log) })
	}
	g.Go(func() error {
		defer stop()
		for ctx.Err() == nil {
			d := r.member.Directory()
			if next, err := r.dutyIn(d); err != nil || !reflect.DeepEqual(next, current) {
				r.log.Info("stopping this machine's assigner, because its role or the pool's settings have changed")
				return err
			}
			if err := list.update(); err != nil {
				return err
			}
			select {
			case <-ctx.Done():
			case <-d.Replaced():
			}
		}
		return nil
	})
	return g.Wait()
}

// openGossip is like gossip.Open, but fails if another libp2p program has the port. The two would otherwise share its connections.
func openGossip(cfg gossip.Config) (*gossip.Node, error) {
	for _, text := range cfg.Listen {
		addr, err := userinput.Multiaddr(text)
		if err != nil {
			return nil, err
		}
		if ln, err := manet.Listen(addr); err == nil {
			_ = ln.Close()
		} else if errors.Is(err, syscall.EADDRINUSE) {
			return nil, err
		}
	}
	return gossip.Open(cfg)
}

// awaitGossip waits until the gossip port can be opened, or until ctx ends. err is the result of the first attempt.
func (r *assignerRole) awaitGossip(ctx context.Context, err error) error {
	for {
		r.noteFailure("this machine's assigner receives announces only over HTTP, because it cannot use --listen-p2p", err)
		if !wait.For(ctx, gossipRetry) {
			return nil
		}
		var probe *gossip.Node
		if probe, err = openGossip(*r.gossip); err == nil {
			return probe.Close()
		}
	}
}

func (r *assignerRole) config(d duty) assigner.Config {
	cfg, s := r.template, d.settings
	cfg.Key, cfg.Members, cfg.AdvertiseURL = r.member.Key(), r.member.Directory().Indexers(), d.url
	cfg.Listener, cfg.Operating.Admin = r.member.Listener(membership.Assigner), r.member.Listener(membership.Operator)
	cfg.Announces.StandbyFor = d.standbyFor
	cfg.Replication, cfg.Grace, cfg.Moves = s.Replication, s.Grace, s.Moves
	cfg.Follow, cfg.FollowOnly, cfg.FollowInterval, cfg.AllowPrivate = s.Follow, s.FollowOnly, s.FollowInterval, s.AllowPrivate
	return cfg
}

// memberList gives an assigner the indexers of the directory. It implements assigner.Directory, and is safe for concurrent use.
type memberList struct {
	member   *membership.Member
	assigner *assigner.Assigner

	mu      sync.Mutex
	applied []admin.PoolMember
}

func (l *memberList) Remove(adminURL string) error {
	// The other machines must learn of the removal even if it stops this one.
	if err := l.member.Remove(context.Background(), adminURL); err != nil {
		return err
	}
	return l.update()
}

func (l *memberList) RunsAssigner(id peer.ID) bool {
	assigners := l.member.Directory().Assigners
	return id == assigners.Primary || id == assigners.Standby
}

func (l *memberList) update() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	members := l.member.Directory().Indexers()
	if reflect.DeepEqual(members, l.applied) {
		return nil
	}
	l.applied = members
	return l.assigner.SetPool(members)
}
