package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/serve/membership"
	"github.com/signpost-index/signpost/internal/serve/node"
)

// This file runs signpost serve on a machine. Its public port is findPort, and its pool port is adminPort.

const (
	// leaveTimeout is the same as in the command.
	leaveTimeout = 30 * time.Second
	// serveGrace is the value of --grace. It is shorter than the default, because virtual time costs CPU.
	serveGrace = time.Minute
	// readyWithin is how long a machine may take to pass /health.
	readyWithin = time.Minute
)

// serveFlags are the flags that differ between the machines of a pool.
type serveFlags struct {
	join      []string
	tokenFile string
	settings  node.Settings // zero if the machine gives none to the pool
	busyPort  bool          // --metrics names a port that is in use
}

// poolSettings returns the settings with which the pool is created.
func (w *world) poolSettings() node.Settings {
	return node.Settings{Replication: w.shape.replicas, Grace: serveGrace, AllowPrivate: true, AnyPublisher: w.shape.anyPublisher}
}

// sharedTokenFile returns the path of the token that all machines use if they have the same settings.
func (w *world) sharedTokenFile() string { return filepath.Join(w.dir, "token") }

// currentFlags returns the flags for the machine's next start.
func (m *machine) currentFlags() serveFlags {
	if !m.w.shape.sameSettings || !m.member {
		return m.flags
	}
	flags := serveFlags{tokenFile: m.w.sharedTokenFile(), settings: m.w.poolSettings()}
	for _, member := range m.w.members() {
		flags.join = append(flags.join, member.poolAddress())
	}
	return flags
}

// startServePool installs the machines of w.shape as the manual says.
func (w *world) startServePool() {
	w.observeBalancer()
	for n := range w.shape.serve {
		w.machine(fmt.Sprint("s", n+1)).install()
	}
	w.machine("s1").flags.settings = w.poolSettings()
	w.startNewPool(0)
	w.settle()
}

// startNewPool starts all members, at roughly the given interval. None of them belongs to a pool yet.
func (w *world) startNewPool(interval time.Duration) {
	_ = os.Remove(w.sharedTokenFile()) // it may not exist
	w.must(membership.CreateToken(w.sharedTokenFile()))
	first := w.members()[0]
	for _, m := range w.members() {
		if m != first && !w.shape.sameSettings {
			w.within(readyWithin, "the first machine creates a pool", func() error {
				return expect(first.commandClient() != nil, "it has no token")
			})
			m.joinThrough(first)
		}
		m.start()
		time.Sleep(interval + time.Duration(w.rng.Int64N(int64(time.Second))))
	}
}

// install makes a machine a new member. Its disk has only an identity key, so that the seed determines the identity.
func (m *machine) install() {
	key, _ := m.w.identity(fmt.Sprint(m.name, ".", m.w.steps))
	encoded, err := crypto.MarshalPrivateKey(key)
	m.w.must(err)
	m.image = simdisk.Image{"identity.key": encoded}
	m.w.locked(func() {
		m.member = true
		m.draining, m.damaged, m.emptied = false, false, false
	})
}

func (m *machine) poolAddress() string { return netip.AddrPortFrom(m.addr, adminPort).String() }

// serve runs signpost serve until ctx ends. Like the command, it starts again when the indexer asks for that.
func (m *machine) serve(ctx context.Context, p *process, flags serveFlags, log *slog.Logger) error {
	defer p.host.Kill()
	signaled, signal := context.WithCancel(ctx)
	defer signal()
	m.w.tasks.Go(func() {
		select {
		case <-signaled.Done():
		case <-p.draining:
			signal()
			wait.For(ctx, leaveTimeout)
			p.cancel()
		}
	})
	for {
		err := m.serveOnce(ctx, signaled, p, flags, log)
		if signaled.Err() != nil {
			p.cancel() // the exit was requested
		}
		if !errors.Is(err, indexer.ErrReopen) || ctx.Err() != nil {
			return err
		}
		m.w.locked(m.w.forgetVolatile)
	}
}

// serveOnce corresponds to runServe in the command. SIGTERM ends signaled, and ctx ends after the drain.
func (m *machine) serveOnce(ctx, signaled context.Context, p *process, flags serveFlags, log *slog.Logger) error {
	public, poolPort := p.host.Listen(findPort), p.host.ListenOnAll(adminPort)
	defer public.Close()
	defer poolPort.Close()
	isSet := func(flag string) bool {
		if flag == "any-publisher" && flags.settings.AnyPublisher { // most machines have only this flag
			return true
		}
		return flags.settings.Replication > 0 && slices.Contains([]string{"replication", "grace", "allow-private", "any-publisher"}, flag)
	}
	member, err := membership.Open(signaled, membership.Config{
		Host:       host.Host{Simulated: p.host},
		Dir:        p.disk.Dir,
		SecretFile: filepath.Join(p.disk.Dir, secretfile.IndexSecretName),
		Listener:   poolPort,
		PublicURL:  m.url(findPort),
		Join:       flags.join,
		TokenFile:  flags.tokenFile,
		Indexer:    true,
		Assigner:   true,
		Settings:   flags.settings.Given(isSet),
		LostAfter:  membership.DefaultLostAfter,
		Log:        log,
	})
	if err != nil {
		return err
	}
	defer member.Close()
	if flags.busyPort {
		return errors.New("--metrics: address already in use")
	}
	m.w.log.name(member.Self().ID, m.name)

	ix := m.indexerConfig(p, log)
	front := frontend.Config{Listener: public, Draining: p.draining}
	if m.name == "s3" { // on all machines, caches would hide most failures
		front.CacheFor = frontend.MaxCacheFor
	}
	cfg := node.ServeConfig(member, ix, front)
	cfg.StoreFS = p.disk
	if cfg.Audit, err = admin.OpenAudit("", log); err != nil {
		return err
	}
	if err := p.disk.CreateStoreDir(); err != nil {
		return err
	}
	n, err := node.Open(cfg)
	if err != nil {
		return err
	}
	m.w.locked(func() { p.indexer, p.member = n.Indexer(), member })
	stopFollowing := m.followIndexer(p, n)
	err = n.Run(signaled, func(front node.Task) error { return front(ctx) })
	stopFollowing()
	m.w.locked(func() {
		if m.proc == p {
			m.noteContent()
		}
		p.indexer, p.member = nil, nil
	})
	return errors.Join(err, n.Close())
}

// commandClient returns the client of a command that runs on the machine with --data. It returns nil if the machine is down, or has
// not joined a pool.
func (m *machine) commandClient() *membership.Client {
	if m.proc == nil {
		return nil
	}
	if m.proc.commands == nil {
		m.proc.commands, _ = membership.NewClientOn(host.Host{Simulated: m.proc.host}, m.proc.disk.Dir)
	}
	return m.proc.commands
}

// adminEndpoint returns the URL of a machine's admin API, and a client for it. The service matters only with signpost serve.
func (m *machine) adminEndpoint(service membership.Service) (string, *http.Client) {
	if m.kind() == serveKind {
		if c := m.commandClient(); c != nil {
			return c.Local.URL(service), c.HTTP
		}
	}
	return m.url(adminPort), m.w.client
}

// joinThrough sets the flags with which the machine joins the pool of another, and copies that one's token.
func (m *machine) joinThrough(other *machine) {
	m.flags.join = []string{other.poolAddress()}
	m.flags.settings.AnyPublisher = m.w.shape.anyPublisher // the setting ends when the last member that has it is removed
	m.flags.tokenFile = filepath.Join(m.w.dir, m.name+"-token")
	m.w.must(os.WriteFile(m.flags.tokenFile, other.currentImage()[membership.TokenFile], 0o600))
}

// awaitReady waits until a running machine passes /health, and reports a violation if that takes too long.
func (m *machine) awaitReady() {
	for start := time.Now(); m.proc != nil && !m.passesHealthCheck(); time.Sleep(100 * time.Millisecond) {
		if time.Since(start) > readyWithin {
			m.w.locked(func() { m.w.report(violation{property: recovers, machine: m, text: "it does not become ready"}) })
			return
		}
	}
}

// members returns the machines that belong to the pool.
func (w *world) members() []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return !m.member })
}

// workingMember returns a member on which an operator can run commands, other than the given one. It returns nil if there is none.
func (w *world) workingMember(except *machine) *machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.members() {
		if m != except && m.proc != nil && m.proc.member != nil && !m.hung {
			return m
		}
	}
	return nil
}

// followIndexer keeps p.indexer up to date while a node closes its indexer and opens it again, which takes at least a second.
func (m *machine) followIndexer(p *process, n *node.Node) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		for range wait.Ticks(ctx, 500*time.Millisecond) {
			m.w.locked(func() {
				if ix := n.Indexer(); ix != p.indexer && ctx.Err() == nil {
					p.indexer = ix
					m.w.forgetVolatile()
				}
			})
		}
	}()
	return cancel
}
