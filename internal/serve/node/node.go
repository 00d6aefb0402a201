// Package node runs the indexer, the frontend and the assigner of a machine that is a member of a pool. It only composes them: package
// membership connects them to the other machines, and says when this one must run an assigner.
package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/cluster/localannounce"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// A frontend waits for an assigner that lists the machine's indexer, but starts without one after assignerWait. A new machine waits for
// joinWait, because its arrival can restart the assigners, and its frontend knows no indexers yet.
const (
	assignerWait = 3 * time.Second
	joinWait     = 20 * time.Second
)

// Config has the configuration of each daemon that the machine runs; the others are nil. The node fills in what follows from the
// membership: the listeners on the pool port, the keys, the members and the Settings.
type Config struct {
	Member   *membership.Member
	Indexer  *indexer.Config
	Assigner *assigner.Config
	Frontend *frontend.Config

	StoreFS   vfs.FS         // for the indexer; nil means the real file system
	Gossip    *gossip.Config // for the assigner; may be nil
	Announces net.Listener   // the public port of a machine without a frontend; may be nil
	Metrics   net.Listener   // for all daemons; may be nil
	Audit     *admin.Audit
	Log       *slog.Logger
}

// Node is the daemons of one machine.
type Node struct {
	cfg   Config
	tasks []Task        // everything except the frontend
	wait  time.Duration // for an assigner

	shareFrontendMetrics hooks.ShareMetrics

	indexer     indexerRole
	caughtUp    chan struct{} // see CaughtUp
	mustRestart chan struct{} // see MustRestart
	// allows and finder belong to the indexer that was opened last. finder leaves the denylist to the frontend.
	allows atomic.Pointer[func(peer.ID) bool]
	finder atomic.Pointer[find.Finder]

	// Frontend is nil if the machine has none. It is set just before Run calls its argument.
	Frontend *frontend.Frontend
}

// Open opens the machine's indexer. The caller must close the Node.
func Open(cfg Config) (*Node, error) {
	n := &Node{cfg: cfg, tasks: []Task{cfg.Member.Run}, wait: assignerWait, caughtUp: make(chan struct{})}
	n.mustRestart = make(chan struct{})
	if cfg.Indexer == nil {
		close(n.caughtUp)
	}
	if _, listed := cfg.Member.Directory().Machine(cfg.Member.Self().ID); !listed {
		n.wait = joinWait
	}
	proposed, err := cfg.Member.Proposed()
	if err != nil {
		return nil, err
	}
	settings, err := settingsOf(proposed)
	if err != nil {
		return nil, err
	}
	metrics := &metricsPort{listener: cfg.Metrics}
	access := cfg.Member.AdminAccess(cfg.Audit)
	role := &assignerRole{member: cfg.Member, gossip: cfg.Gossip, log: cfg.Log, shared: cfg.Indexer != nil}
	if ix := cfg.Indexer; ix != nil {
		ix.Key, ix.IndexSecret = cfg.Member.Key(), cfg.Member.IndexSecret()
		ix.Find, ix.Ingest = cfg.Member.Listener(membership.Find), cfg.Member.Listener(membership.Ingest)
		ix.Admin, ix.Access = cfg.Member.Listener(membership.Admin), access
		ix.AssignedOnly, ix.AllowPrivate, ix.AnyPublisher = true, settings.AllowPrivate, settings.AnyPublisher
		ix.FollowOnly = settings.FollowOnly
		n.indexer = indexerRole{member: cfg.Member, cfg: *ix, storeFS: cfg.StoreFS, shared: cfg.Frontend != nil}
		role.hooks.Announces = localannounce.New(cfg.Member.AnnounceURL)
		n.indexer.hooks = hooks.Indexer{
			Announces:        role.hooks.Announces,
			CaughtUp:         sync.OnceFunc(func() { close(n.caughtUp) }),
			Members:          n.otherIndexers,
			AwaitsRestore:    func() bool { return cfg.Member.Directory().AwaitsRestore() },
			Opened:           n.indexerOpened,
			Follows:          func() bool { return len(n.Follows()) > 0 },
			ComponentFailure: role.recentFailure,
		}
		n.indexer.cfg.Metrics, n.indexer.hooks.ShareMetrics = metrics.add("indexer")
		if err := n.indexer.start(); err != nil {
			return nil, err
		}
		n.tasks = append(n.tasks, n.indexer.run, func(ctx context.Context) error { return cfg.Member.GuardNewPool(ctx, n.hasContent) })
		n.tasks = append(n.tasks, func(ctx context.Context) error { return n.watchProtections(ctx, settings) })
	}
	if f := cfg.Frontend; f != nil {
		n.configureFrontend(f)
		f.Metrics, n.shareFrontendMetrics = metrics.add("frontend")
		f.AllowPrivate = f.AllowPrivate || cfg.Indexer != nil && settings.AllowPrivate
	}
	if cfg.Assigner != nil {
		cfg.Assigner.Operating.Access = access
		role.template = *cfg.Assigner
		role.metrics, role.shareMetrics = metrics.add("assigner")
		n.tasks = append(n.tasks, func(ctx context.Context) error {
			n.awaitIndexer(ctx)
			return role.run(ctx)
		})
	}
	if cfg.Announces != nil {
		n.tasks = append(n.tasks, func(ctx context.Context) error {
			return api.ServeDraining(ctx, cfg.Assigner.Draining, cfg.Announces, cfg.Member.Announces(), cfg.Log)
		})
	}
	if cfg.Metrics != nil {
		n.tasks = append(n.tasks, func(ctx context.Context) error { return api.Serve(ctx, cfg.Metrics, metrics.handler(), cfg.Log) })
	}
	return n, nil
}

func (n *Node) indexerOpened(finder find.Finder, allows func(peer.ID) bool) {
	n.finder.Store(&finder)
	n.allows.Store(&allows)
}

// hasContent reports whether the machine's indexer has any publisher. In case of doubt, it reports true.
func (n *Node) hasContent(ctx context.Context) bool {
	ix := n.Indexer()
	if ix == nil {
		return true
	}
	assigned, assignedErr := ix.Admin().Assigned(ctx)
	unassigned, err := ix.Admin().Preferred(ctx)
	return len(assigned)+len(unassigned) > 0 || assignedErr != nil || err != nil
}

func (n *Node) configureFrontend(f *frontend.Config) {
	member := n.cfg.Member
	f.IndexSecret, f.Announces = member.IndexSecret(), member.Announces()
	f.CurrentAssigners = func() (urls []string) {
		for _, machine := range member.Directory().AssignerMachines() {
			urls = append(urls, machine.URL(membership.Assigner))
		}
		return urls
	}
	if first := n.Indexer(); first != nil {
		f.Local = &frontend.LocalIndexer{Finder: *n.finder.Load(), URL: func() string {
			if n.Indexer() != first {
				return "" // the frontend queries a reopened indexer like any other member
			}
			return member.FindURL()
		}}
	}
}

// Run starts the daemons, and then calls serve with a task that runs the frontend, or only waits if there is none. The other daemons
// stop when serve has returned. They ignore ctx, which only interrupts the start.
func (n *Node) Run(ctx context.Context, serve func(front Task) error) error {
	return RunBehind(context.WithoutCancel(ctx), func(running context.Context) error {
		front := func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		}
		if n.cfg.Frontend != nil {
			n.awaitIndexer(running)
			if err := n.openFrontend(ctx); err != nil {
				return err
			}
			front = n.Frontend.Run
		}
		err := serve(func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer context.AfterFunc(running, cancel)()
			if err := front(ctx); err != nil || running.Err() == nil {
				return err
			}
			return errStopped
		})
		if errors.Is(err, errStopped) {
			return nil // RunBehind returns the cause
		}
		return err
	}, n.tasks...)
}

// awaitIndexer waits until the machine's indexer answers requests, if there is one, or until ctx is done. A daemon that polled it earlier
// would treat it as down until the next poll. It also waits until the directory has the machine's address and settings.
func (n *Node) awaitIndexer(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-n.cfg.Member.Registered():
	}
	for n.Indexer() != nil && !n.cfg.Member.IndexerIsServing() && wait.For(ctx, time.Millisecond) {
	}
}

// errStopped ends the caller's other tasks after a daemon has failed.
var errStopped = errors.New("a daemon has stopped")

func (n *Node) openFrontend(ctx context.Context) (err error) {
	if n.cfg.Assigner != nil {
		hc := httpclients.Member(n.cfg.Member.Host())
		defer hc.CloseIdleConnections()
		client, err := assigner.NewClient(n.cfg.Member.Self().URL(membership.Pool), hc, "")
		if err != nil {
			return err
		}
		AwaitMembers(ctx, client, n.cfg.Member.FindURL(), n.wait)
	}
	callbacks := hooks.Frontend{Members: func() []admin.PoolMember { return n.cfg.Member.Directory().Indexers() }}
	callbacks.ShareMetrics = n.shareFrontendMetrics
	callbacks.Fallback = n.Fallback
	if n.cfg.Indexer != nil {
		callbacks.Ready = n.ready
		callbacks.Allows = func(provider peer.ID) bool { return (*n.allows.Load())(provider) }
	}
	n.Frontend, err = frontend.OpenOn(ctx, n.cfg.Member.Host(), callbacks, *n.cfg.Frontend)
	return err
}

// Close closes the indexer.
func (n *Node) Close() error {
	if ix := n.Indexer(); ix != nil {
		return ix.Close()
	}
	return nil
}
