package membership

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/network/mount"
)

// Config describes one machine. A frontend that runs alone has neither Dir nor Listener, and is not listed in the directory.
type Config struct {
	Host       host.Host
	Dir        string       // the data directory; Open creates it
	SecretFile string       // the file of the index secret; required with Dir
	Listener   net.Listener // the pool port, without TLS
	Advertise  string       // the host or host:port at which others reach Listener; may be empty
	PublicURL  string       // where this machine serves lookups; may be empty

	// Join lists pool ports in the form of ParseAddress. It may include this machine. The package comment says when Open
	// founds a pool instead of joining one.
	Join []string
	// TokenFile has the join token. It defaults to the file in Dir, and is read again while the member runs.
	TokenFile string

	Indexer, Assigner bool                       // see Machine
	Settings          map[string]json.RawMessage // the settings that this machine gives to the pool
	// LostAfter is how long no machine must have reached an assigner before another takes its role.
	LostAfter time.Duration
	// Waiting is called by Open whenever it logs why it cannot go on yet, with a text that may be public. It may be nil.
	Waiting func(cause string)
	Log     *slog.Logger
}

// Member is this machine's membership of a pool. It is safe for concurrent use.
type Member struct {
	cfg         Config
	key         crypto.PrivKey
	id          peer.ID
	process     string // tells this process from one that runs on a copy of its data
	credentials *credentials
	http        *http.Client // connects with DialPool
	exchanges   *http.Client // connects to whichever member has an address
	points      map[Service]*mount.Point
	adminToken  string
	audit       atomic.Pointer[admin.Audit]
	contacts    contacts
	upgrade     upgradeWait
	registered  chan struct{}    // see Registered
	expected    chan expectation // has an expectation that was received, and not examined yet

	// Open sets these fields.
	fixedAddress string    // see Config.fixedAddress
	savedAddress string    // the listed address at the start; may be empty
	firstAddress string    // the confirmed address that Run must publish; empty to keep the listed one
	founded      time.Time // when this process founded the pool without any content; may be zero

	secret           atomic.Pointer[[]byte]
	address, findURL atomic.Pointer[string]
	directory        atomic.Pointer[Directory]
	lastReached      atomic.Pointer[time.Time] // when another machine last sent a request to the listed address
	expulsion        atomic.Pointer[error]     // set if another machine has said that this one was removed
	running          atomic.Bool               // Open has succeeded, so the data directory may be written
	mayFound         atomic.Bool               // see response.MayFound
	declined         atomic.Bool               // see DeclineAssigner

	moveMu  sync.Mutex // held while the address and the machine's entry in the directory differ
	mergeMu sync.Mutex // serializes changes of the directory
	saveMu  wait.Mutex
	saved   state // what is on disk

	stopServing func() error // nil without a pool port
}

func newMember(cfg Config, key crypto.PrivKey, d *Directory) (_ *Member, err error) {
	m := &Member{
		cfg: cfg, key: key, process: rand.Text(), adminToken: rand.Text(),
		registered: make(chan struct{}), expected: make(chan expectation, 1),
	}
	if cfg.Listener != nil {
		if m.fixedAddress, err = cfg.fixedAddress(); err != nil {
			return nil, fmt.Errorf("--advertise %q: %w", cfg.Advertise, err)
		}
	}
	if m.id, err = peer.IDFromPrivateKey(key); err != nil {
		return nil, err
	}
	if m.credentials, err = newCredentials(key, m.Directory); err != nil {
		return nil, err
	}
	m.directory.Store(d)
	m.setAddress("")
	m.secret.Store(new([]byte))
	m.lastReached.Store(new(time.Time))
	m.http = httpclients.Member(m.Host())
	direct := cfg.Host
	direct.DialPool = m.dial
	m.exchanges = httpclients.Member(direct)
	return m, nil
}

// Key returns the machine's identity key.
func (m *Member) Key() crypto.PrivKey { return m.key }

// IndexSecret returns the pool's index secret.
func (m *Member) IndexSecret() []byte { return *m.secret.Load() }

// Directory returns the current directory.
func (m *Member) Directory() *Directory { return m.directory.Load() }

// Self returns this machine's entry in the directory.
func (m *Member) Self() Machine {
	return Machine{ID: m.id, Address: *m.address.Load(), Indexer: m.cfg.Indexer, Assigner: m.cfg.Assigner && !m.declined.Load()}
}

// DeclineAssigner says whether this machine is unable to run an assigner. While it is, the directory gives it no such role, and
// other machines take over. The change takes effect within a few seconds.
func (m *Member) DeclineAssigner(declined bool) { m.declined.Store(declined) }

// Address returns the address to give to operators. It differs from that of Self until a member has confirmed a new fixed address.
func (m *Member) Address() string { return cmp.Or(m.fixedAddress, m.Self().Address) }

// listedAddress returns this machine's address in the directory, or "" if it is not listed.
func (m *Member) listedAddress() string {
	listed, _ := m.Directory().Machine(m.id)
	return listed.Address
}

// isAlone reports whether the directory lists no other machine.
func (m *Member) isAlone() bool { return len(m.Directory().others(m.id)) == 0 }

// FindURL returns the base URL of this machine's find API. It is cheap enough for each lookup.
func (m *Member) FindURL() string { return *m.findURL.Load() }

// AnnounceURL returns the URL at which this machine's indexer receives announces.
func (m *Member) AnnounceURL() string { return m.Self().URL(Ingest) + announcePath }

func (m *Member) setAddress(address string) {
	m.address.Store(&address)
	m.findURL.Store(new(m.Self().URL(Find)))
}

// Close stops serving the pool port.
func (m *Member) Close() error {
	defer m.http.CloseIdleConnections()
	defer m.exchanges.CloseIdleConnections()
	if m.stopServing == nil {
		return nil
	}
	return m.stopServing()
}

// Host returns the host for this machine's daemons, which then connect to other machines as this member.
func (m *Member) Host() host.Host {
	h := m.cfg.Host
	h.DialPool = m.DialPool
	h.Detour = m.detour
	h.Advice = m.cfg.setup()
	return h
}

// setup says how commands on this machine reach the pool. It is zero for a frontend, which has no data directory.
func (cfg Config) setup() advice.Setup {
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil || cfg.Dir == "" {
		dir = cfg.Dir
	}
	return advice.Setup{DataDir: dir}
}

// DialPool connects to a pool port as this member. If the directory lists a machine at the address, no other may respond there.
// Connections to this machine do not depend on its address, which may not work from the inside.
func (m *Member) DialPool(ctx context.Context, network, addr string) (net.Conn, error) {
	if lost.IsUnrestored(addr) {
		return nil, errNotRestored
	}
	if addr == *m.address.Load() {
		return m.credentials.dial(ctx, m.cfg.Host, network, localAddress(m.cfg.Listener))
	}
	conn, err := m.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if listed, ok := m.Directory().machineAt(addr); ok && listed.ID != peerOf(conn) {
		_ = conn.Close()
		return nil, &net.OpError{Op: "dial", Net: network, Addr: conn.RemoteAddr(), Err: errOtherMachine}
	}
	return conn, nil
}

var errOtherMachine = errors.New("another machine responds there")

// dial connects to whichever member has an address.
func (m *Member) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return m.credentials.dial(ctx, m.cfg.Host, network, addr, m.expectationOf(addr)...)
}

// peerOf returns the identity of the other end of a connection from dial.
func peerOf(conn net.Conn) peer.ID {
	id, _ := identityOf(new(conn.(*tls.Conn).ConnectionState())) // the handshake has accepted it
	return id
}

// merge adds entries to the directory in memory.
func (m *Member) merge(entries poolstate.Set) error {
	m.mergeMu.Lock()
	defer m.mergeMu.Unlock()
	before := m.Directory()
	if len(entries.Newer(before.entries)) == 0 {
		return nil
	}
	d, err := before.with(entries)
	if err != nil {
		return err
	}
	if d.token.Pool != before.token.Pool {
		return errOtherPool
	}
	if listed, ok := before.Machine(m.id); ok && d.isDisplaced(m.id) && listed.Address == m.Self().Address {
		// The daemons must not take this machine's indexer for the one that has the address now.
		m.setAddress(localAddress(m.cfg.Listener))
	}
	m.directory.Store(d)
	close(before.replaced)
	return nil
}

// persist calls save, after any other call has returned.
func (m *Member) persist() error {
	m.saveMu.Lock()
	defer m.saveMu.Unlock()
	if err := m.save(); err != nil {
		return fmt.Errorf("save the members of the pool: %w", err)
	}
	return nil
}

// publish changes the directory, and sends it to all other machines. It returns those that have not received it, and will get it
// later.
func (m *Member) publish(ctx context.Context, changes poolstate.Set) (unreached []Machine, err error) {
	if err := m.merge(changes); err != nil {
		return nil, err
	}
	_ = m.persist() // Run tries again, and logs the error
	others := m.Directory().others(m.id)
	for i, err := range m.exchangeWithAll(ctx, others) {
		if err != nil {
			unreached = append(unreached, others[i])
		}
	}
	return unreached, nil
}

// commit is like publish, but also fails if the change is not on this machine's disk. It is for the requests of operators.
func (m *Member) commit(ctx context.Context, changes poolstate.Set) (unreached []Machine, err error) {
	if unreached, err = m.publish(ctx, changes); err != nil {
		return nil, err
	}
	if err := m.persist(); err != nil {
		return nil, fmt.Errorf("the change is in effect, but a restart may undo it: %w", err)
	}
	return unreached, nil
}

// Remove removes the machine with the given admin URL from the directory. The others refuse it from then on.
func (m *Member) Remove(ctx context.Context, adminURL string) error {
	d := m.Directory()
	if changes := d.abandonment(adminURL); len(changes) > 0 {
		_, err := m.commit(ctx, changes)
		return err
	}
	i := slices.IndexFunc(d.Machines, func(machine Machine) bool { return machine.URL(Admin) == adminURL })
	switch {
	case i < 0:
		return nil
	case len(d.Indexers())-len(d.placeholders()) == 1:
		return errors.New("the last indexer of a pool cannot be removed")
	}
	_, err := m.commit(ctx, poolstate.Set{removedPrefix + d.Machines[i].ID.String(): d.entry(time.Now().UTC().Format(time.RFC3339))})
	return err
}
