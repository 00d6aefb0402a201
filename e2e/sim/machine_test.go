package sim

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/replicas/verdicts"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// A machine's kind is the first letter of its name.
const (
	indexerKind  = 'i'
	assignerKind = 'a'
	frontendKind = 'f'
	serveKind    = 's' // runs all three daemons
)

// All simulated addresses are in 127.0.0.0/8, with ports that no real server uses. If a new HTTP client in a daemon
// bypasses the simulated network, its connections are refused, and never leave the machine.
const (
	findPort      = 4
	ingestPort    = 6 // also an assigner's public port
	adminPort     = 8
	metricsPort   = 10 // only frontends listen on this port
	publisherPort = 12
)

var indexSecret = bytes.Repeat([]byte{7}, 32)

// machine runs one daemon with the default settings of the signpost command.
//
// The assigner a1 is the primary, and a2 its standby. The frontend f1 keeps filters in memory and caches answers, f2 has
// neither the index secret nor a cache, and f3 keeps its filters on disk.
type machine struct {
	w    *world
	name string
	addr netip.Addr
	key  crypto.PrivKey
	id   peer.ID

	sizeKiB    int    // its disk quota, or 0
	chosenZone string // overrides the zone that follows from its name

	// These hooks can change the configuration at each start.
	configureIndexer  func(*indexer.Config)
	configureAssigner func(*assigner.Config)
	configureFrontend func(*frontend.Config)

	proc     *process      // nil while the daemon is down
	image    simdisk.Image // the disk while the daemon is down
	snapshot simdisk.Image
	faults   faultHistory
	// cutOff is the last step before which world.isCutOff was true for a frontend.
	cutOff time.Time
	// blockedInSnapshot lists the publishers that were blocked when the snapshot was taken.
	blockedInSnapshot []*publisher
	restored          time.Time // when the disk was last restored

	member   bool // an indexer that belongs to the pool
	draining bool
	cloneOf  *machine
	hung     bool
	damaged  bool      // a bit of its disk was flipped
	exit     error     // the error with which the daemon has failed since its last start, or nil
	filled   bool      // another program has filled its disk, and no operator has frozen it since
	unlisted bool      // its line was deleted from the pool file
	impaired time.Time // when it was last seen unable to apply changes

	started      time.Time   // when its daemon last started
	addition     witness     // the assigner that added it to the pool, if a step did that
	disksLost    []time.Time // when its disk was replaced, oldest first
	damagedFiles []string    // the tables that the script has damaged
	content      []*record   // what its indexer had at the last call of noteContent

	// These fields apply only to signpost serve.
	flags     serveFlags
	balanced  bool          // the load balancer sends requests to it
	emptied   bool          // it has lost its disk, and may refuse to start until an operator makes it join
	unmounted simdisk.Image // its own disk, while it runs without it
}

// process is one run of a daemon.
type process struct {
	started  time.Time
	closed   bool // a separate indexer has closed its store; guarded by world.mu
	host     *simnet.Host
	disk     *simdisk.Disk
	indexer  *indexer.Indexer   // nil for other daemons, and while signpost serve starts; guarded by world.mu
	member   *membership.Member // set together with indexer by signpost serve
	itemsOf  verdicts.ItemsOf   // nil until an indexer runs; guarded by world.mu
	commands *membership.Client // see commandClient
	draining chan struct{}      // closed to simulate SIGTERM
	cancel   func()
	exited   chan struct{}
	crashed  atomic.Bool
}

// startPool starts the daemons of w.shape, and waits until the assigner is ready to use the indexers.
func (w *world) startPool() {
	if w.shape.serve > 0 {
		w.startServePool()
		return
	}
	for n := range w.shape.indexers {
		m := w.machine(fmt.Sprint("i", n+1))
		w.locked(func() { m.member = true })
	}
	for n := range w.shape.assigners {
		w.machine(fmt.Sprint("a", n+1))
	}
	for n := range w.shape.frontends {
		w.machine(fmt.Sprint("f", n+1))
	}
	w.updatePoolFile()
	if w.shape.stopped {
		return
	}
	for _, m := range w.machines {
		m.start()
		time.Sleep(time.Duration(w.rng.Int64N(int64(time.Second))))
	}
	time.Sleep(10 * time.Second)
}

// machine returns the machine of the given name. A new one has an empty disk, and is not running.
func (w *world) machine(name string) *machine {
	if m := w.existing(name); m != nil {
		return m
	}
	n, err := strconv.ParseUint(name[1:], 10, 8)
	w.must(err)
	subnet := map[byte]byte{indexerKind: 0, assignerKind: 1, frontendKind: 2, serveKind: 4}[name[0]]
	m := &machine{w: w, name: name, addr: netip.AddrFrom4([4]byte{127, 1, subnet, byte(n)})}
	m.key, m.id = w.identity(name)
	w.equip(m, int(n))
	w.locked(func() { w.machines = append(w.machines, m) })
	w.observe(m)
	return m
}

// existing returns the machine of the given name, or nil.
func (w *world) existing(name string) *machine {
	if i := slices.IndexFunc(w.machines, func(m *machine) bool { return m.name == name }); i >= 0 {
		return w.machines[i]
	}
	return nil
}

// running returns the running machines of a kind.
func (w *world) running(kind byte) []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return !m.runs(kind) || m.proc == nil })
}

// identity derives a key from a name and the seed.
func (w *world) identity(name string) (crypto.PrivKey, peer.ID) {
	seed := sha256.Sum256(fmt.Append(nil, w.shape.seed, name))
	key, _, err := crypto.GenerateEd25519Key(bytes.NewReader(seed[:]))
	w.must(err)
	id, err := peer.IDFromPrivateKey(key)
	w.must(err)
	w.log.name(id, name)
	return key, id
}

func (m *machine) kind() byte     { return m.name[0] }
func (m *machine) String() string { return m.name }

// runs reports whether the machine can run a kind of daemon.
func (m *machine) runs(kind byte) bool { return m.kind() == kind || m.kind() == serveKind }

func (m *machine) url(port int) string {
	if m.kind() == serveKind && port == adminPort {
		return "https://" + m.poolAddress()
	}
	return fmt.Sprintf("http://%s:%d", m.addr, port)
}

// primary returns the machine to which an operator sends commands about the pool.
func (w *world) primary() *machine {
	if w.shape.serve > 0 {
		return cmp.Or(w.workingMember(nil), w.machines[0])
	}
	return w.machine("a1")
}

// askHealth returns the health report of the machine's indexer (membership.Admin) or assigner (membership.Pool).
func (m *machine) askHealth(service membership.Service) (health.Report, error) {
	url, client := m.adminEndpoint(service)
	return health.Ask(m.w.ctx, client, url, "")
}

func (m *machine) poolMember() admin.PoolMember {
	return admin.PoolMember{Find: m.url(findPort), Ingest: m.url(ingestPort), Admin: m.url(adminPort)}
}

// admin returns a client for an indexer's admin API.
func (m *machine) admin() *admin.Client {
	url, client := m.adminEndpoint(membership.Admin)
	c, err := admin.NewClient(url, client, "")
	m.w.must(err)
	return c
}

// operator returns a client for an assigner's admin API.
func (m *machine) operator() *assigner.Client {
	url, client := m.adminEndpoint(membership.Pool)
	c, err := assigner.NewClient(url, client, "")
	m.w.must(err)
	return c
}

// start starts the daemon unless it is running. The disk is healthy afterwards, apart from flipped bits.
func (m *machine) start() {
	w := m.w
	failed := false
	w.locked(func() { failed = m.exit != nil })
	if failed {
		m.crash()
	}
	if m.proc != nil {
		return
	}
	dir, err := os.MkdirTemp(w.dir, m.name+"-")
	w.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	p := &process{host: w.net.NewHost(m.addr), draining: make(chan struct{}), cancel: cancel, exited: make(chan struct{})}
	ctx = verdicts.WithObserver(ctx, verdictObserver{m, p})
	p.started = time.Now()
	p.host.KeepAlive = 4 * time.Second // as set by package deadconn
	p.disk, err = simdisk.Mount(dir, m.image)
	w.must(err)
	if _, ok := m.image[restoredMarker]; ok {
		w.must(os.Chtimes(filepath.Join(dir, restoredMarker), m.restored, m.restored))
	}

	var run func(context.Context) error
	log := w.log.logger(m.name, &p.crashed)
	switch m.kind() {
	case indexerKind:
		run, err = m.openIndexer(p, log)
	case assignerKind:
		run, err = m.openAssigner(p, log)
	case frontendKind:
		run, err = m.openFrontend(ctx, p, log)
	case serveKind:
		flags := m.currentFlags()
		run = func(ctx context.Context) error { return m.serve(ctx, p, flags, log) }
	}
	if err != nil {
		p.host.Kill()
		m.image, _ = p.disk.Image() // the error is ignored, because the newly mounted disk is healthy
		w.locked(func() { m.noteExit(fmt.Errorf("it does not start: %w", err)) })
		return
	}
	w.locked(func() {
		m.proc = p
		m.exit = nil
		m.started, m.impaired = p.started, p.started
		w.noteContacts()
	})
	w.tasks.Go(func() {
		defer close(p.exited)
		if err := run(ctx); ctx.Err() == nil {
			w.locked(func() { m.noteExit(fmt.Errorf("it has exited: %w", err)) })
		}
	})
}

// noteExit records that the daemon has failed, and reports a violation unless its disk is damaged or empty, or it is no member.
// world.settle later checks that members recover. The caller must hold world.mu.
func (m *machine) noteExit(err error) {
	m.w.log.printf("", "%s: %v", m, err)
	m.exit = err
	m.w.noteContacts()
	isOutsider := m.kind() == serveKind && !m.member
	isCutFrom := func(other *machine) bool {
		return m.w.net.IsCut(simnet.Link{From: m.addr, To: other.addr}) || m.w.net.IsCut(simnet.Link{From: other.addr, To: m.addr})
	}
	// A machine joins only if its links to all running members work.
	mayRefuse := m.emptied && (!m.w.shape.sameSettings || slices.ContainsFunc(m.w.members(), isCutFrom))
	if !m.damaged && !mayRefuse && !isOutsider {
		m.w.report(violation{property: recovers, machine: m, text: err.Error()})
	}
}

// restoredMarker is the file that tells an indexer that its disk was restored.
const restoredMarker = "restored"

// indexerConfig returns the settings that a separate indexer and signpost serve have in common.
func (m *machine) indexerConfig(p *process, log *slog.Logger) indexer.Config {
	return indexer.Config{
		DataDir:        p.disk.Dir,
		Zone:           m.zone(),
		StoreMemory:    16 << 20,
		DiskQuotaBytes: int64(m.sizeKiB) << 10,
		Polling:        m.w.shape.timers,
		ScrubInterval:  m.w.shape.timers.DeactivateAfter, // both are a week by default
		// Allow enough CPUs that a flush never has to wait for one. If it waited while a writer holds a mutex, the virtual clock would
		// stop.
		Processors: 64,
		Draining:   p.draining,
		AwayFor:    awayFor,
		Left:       p.cancel,
		Logger:     log,
	}
}

func (m *machine) openIndexer(p *process, log *slog.Logger) (run func(context.Context) error, err error) {
	if err := p.disk.CreateStoreDir(); err != nil {
		return nil, err
	}
	cfg := m.indexerConfig(p, log)
	cfg.Key, cfg.IndexSecret = m.key, indexSecret
	cfg.Find, cfg.Ingest, cfg.Admin = p.host.Listen(findPort), p.host.Listen(ingestPort), p.host.Listen(adminPort)
	cfg.Access = admin.Access{Insecure: true}
	cfg.AssignedOnly, cfg.AllowPrivate = true, true
	cfg.AnyPublisher = m.w.shape.anyPublisher
	if m.configureIndexer != nil {
		m.configureIndexer(&cfg)
	}
	ix, err := indexer.OpenOn(host.Host{Simulated: p.host}, p.disk, hooks.Indexer{}, cfg)
	if err != nil {
		return nil, err
	}
	m.w.locked(func() { p.indexer, p.closed = ix, false })
	return func(ctx context.Context) error {
		err := ix.Run(ctx)
		m.w.locked(func() {
			if m.proc == p {
				m.noteContent()
			}
			p.closed = true
		})
		err = errors.Join(err, ix.Close())
		if !errors.Is(err, indexer.ErrReopen) || ctx.Err() != nil {
			return err
		}
		// On ErrReopen, the signpost command restarts itself. Simulate that by opening the indexer again.
		m.w.locked(func() { m.w.forgetVolatile() })
		run, err := m.openIndexer(p, log)
		if err != nil {
			return err
		}
		return run(ctx)
	}, nil
}

// assignerToken is the admin token of the separate assigners, which frontends need too.
const assignerToken = "the-token-of-the-assigners"

// awayFor is the default of --away-for.
const awayFor = 30 * time.Second

func (m *machine) openAssigner(p *process, log *slog.Logger) (run func(context.Context) error, err error) {
	cfg := assigner.Config{
		Key:         m.key,
		Listener:    p.host.Listen(ingestPort),
		Replication: m.w.shape.replicas,
		Announces:   assigner.AnnounceConfig{Journal: filepath.Join(p.disk.Dir, "journal")},
		Operating: assigner.Operating{
			Admin:       p.host.Listen(adminPort),
			Access:      admin.Access{Token: assignerToken},
			IntentsFile: filepath.Join(p.disk.Dir, "intents"),
		},
		Draining: p.draining,
		Logger:   log,
	}
	for _, ix := range m.w.machines[:m.w.shape.indexers] {
		cfg.Members = append(cfg.Members, ix.poolMember())
	}
	if m.w.shape.poolFile {
		cfg.Members = nil
		cfg.Operating.PoolFile = m.w.poolFile
	}
	if m.name != "a1" {
		cfg.Announces.StandbyFor = m.w.machine("a1").url(ingestPort)
	}
	if m.configureAssigner != nil {
		m.configureAssigner(&cfg)
	}
	a, err := assigner.OpenOn(host.Host{Simulated: p.host}, hooks.Assigner{}, cfg)
	return a.Run, err
}

func (m *machine) openFrontend(ctx context.Context, p *process, log *slog.Logger) (run func(context.Context) error, err error) {
	cfg := frontend.Config{
		Listener: p.host.Listen(findPort),
		Metrics:  p.host.Listen(metricsPort),
		Zone:     m.zone(),
		Token:    func() string { return assignerToken },
		Draining: p.draining,
		Logger:   log,
	}
	for _, a := range m.w.machines {
		if a.kind() == assignerKind {
			cfg.Assigners = append(cfg.Assigners, a.url(ingestPort))
		}
	}
	if m.name != "f2" {
		cfg.IndexSecret = indexSecret
		cfg.CacheFor = frontend.MaxCacheFor
	}
	if m.name == "f3" {
		cfg.FilterDir = filepath.Join(p.disk.Dir, "filters")
	}
	if m.configureFrontend != nil {
		m.configureFrontend(&cfg)
	}
	f, err := frontend.OpenOn(ctx, host.Host{Simulated: p.host}, hooks.Frontend{}, cfg)
	return f.Run, err
}

// currentImage returns what the disk would contain after a power failure.
func (m *machine) currentImage() simdisk.Image {
	if m.proc == nil {
		return m.image
	}
	synctest.Wait()
	image, err := m.proc.disk.Image()
	m.w.must(err)
	return image
}

// crash ends the daemon immediately, and loses its unsynced data. Goroutines cannot be killed, so the daemon shuts down
// in the background, without a network and on a disk that is discarded.
func (m *machine) crash() {
	p := m.proc
	if p == nil {
		return
	}
	m.image = m.currentImage()
	p.crashed.Store(true)
	p.host.Kill()
	m.w.locked(func() {
		m.noteContent()
		m.proc = nil
		m.hung = false
		m.w.noteContacts()
		if m.runs(indexerKind) {
			m.w.forgetVolatile()
		}
	})
	p.disk.SetState(simdisk.Healthy)
	p.cancel()
}

// stop sends SIGTERM, and waits for the daemon to exit. As systemd would, it kills a daemon that takes too long.
func (m *machine) stop() {
	if p := m.proc; p != nil && !m.hung && p.disk.State() != simdisk.Stalled {
		close(p.draining)
		if !m.runs(indexerKind) { // an indexer exits on its own once it has drained
			p.cancel()
		}
		select {
		case <-p.exited:
		case <-time.After(awayFor):
		}
	}
	m.crash()
}

// setHung stops or resumes the daemon's traffic. Unlike with SIGSTOP, its timers keep running.
func (m *machine) setHung(hung bool) {
	if m.proc != nil {
		m.proc.host.SetHung(hung)
		m.w.locked(func() {
			m.hung = hung
			m.w.noteContacts()
		})
	}
}

// replaceDisk crashes the daemon, and gives the machine another disk.
func (m *machine) replaceDisk(image simdisk.Image) {
	m.crash()
	m.image = image
	m.w.locked(func() {
		m.disksLost = append(m.disksLost, time.Now())
		if image != nil {
			m.w.reviveExpired()
		}
	})
	if m.runs(indexerKind) {
		m.w.locked(func() { m.w.excuseOnlyCopies(m) })
	}
}
