package membership

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/host"
	"github.com/signpost-index/signpost/internal/httpclients"
	"github.com/signpost-index/signpost/internal/mount"
	"github.com/signpost-index/signpost/internal/wait"
)

// Config describes one machine. A frontend that runs alone has neither Dir nor Listener, and is not listed in the directory.
type Config struct {
	Host       host.Host
	Dir        string       // the data directory; Open creates it
	SecretFile string       // the file of the index secret; required with Dir
	Listener   net.Listener // the pool port, without TLS
	Advertise  string       // the host or host:port at which others reach Listener; may be empty
	PublicURL  string       // where this machine serves lookups; may be empty

	// Join lists pool ports in the form of ParseAddress. If it is empty and Dir does not belong to a pool, Open creates one.
	Join []string
	// TokenFile has the join token. It defaults to the file in Dir, and is read again while the member runs.
	TokenFile string

	Indexer, Assigner bool                       // see Machine
	Settings          map[string]json.RawMessage // the settings that this machine gives to the pool
	// LostAfter is how long no machine must have reached an assigner before another takes its role.
	LostAfter time.Duration
	Log       *slog.Logger
}

// Member is this machine's membership of a pool. It is safe for concurrent use.
type Member struct {
	cfg         Config
	key         crypto.PrivKey
	id          peer.ID
	process     string // tells this process from one that runs on a copy of its data
	credentials *credentials
	http        *http.Client
	points      map[Service]*mount.Point
	adminToken  string
	contacts    contacts

	secret           atomic.Pointer[[]byte]
	address, findURL atomic.Pointer[string]
	directory        atomic.Pointer[Directory]
	running          atomic.Bool // Open has succeeded, so the data directory may be written
	expelled         atomic.Bool // another machine has said that this one was removed

	moveMu  sync.Mutex // held while the address and the machine's entry in the directory differ
	mergeMu sync.Mutex // serializes changes of the directory
	saveMu  wait.Mutex
	saved   state // what is on disk

	stopServing func() error // nil without a pool port
}

func newMember(cfg Config, key crypto.PrivKey, d *Directory) (_ *Member, err error) {
	m := &Member{cfg: cfg, key: key, process: rand.Text(), adminToken: rand.Text()}
	if m.id, err = peer.IDFromPrivateKey(key); err != nil {
		return nil, err
	}
	if m.credentials, err = newCredentials(key, m.Directory); err != nil {
		return nil, err
	}
	m.directory.Store(d)
	m.setAddress("")
	m.secret.Store(new([]byte))
	m.http = httpclients.Member(m.Host())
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
	return Machine{ID: m.id, Address: *m.address.Load(), Indexer: m.cfg.Indexer, Assigner: m.cfg.Assigner}
}

// FindURL returns the base URL of this machine's find API. It is cheap enough for each lookup.
func (m *Member) FindURL() string { return *m.findURL.Load() }

func (m *Member) setAddress(address string) {
	m.address.Store(&address)
	m.findURL.Store(new(m.Self().URL(Find)))
}

// Close stops serving the pool port.
func (m *Member) Close() error {
	defer m.http.CloseIdleConnections()
	if m.stopServing == nil {
		return nil
	}
	return m.stopServing()
}

// Host returns the host for this machine's daemons, which then connect to other machines as this member.
func (m *Member) Host() host.Host {
	h := m.cfg.Host
	h.DialPool = m.DialPool
	return h
}

// DialPool connects to a pool port as this member. Connections to this machine do not depend on its advertised address, which may not
// work from the inside.
func (m *Member) DialPool(ctx context.Context, network, addr string) (net.Conn, error) {
	if addr == *m.address.Load() {
		addr = localAddress(m.cfg.Listener)
	}
	return m.credentials.dial(ctx, m.cfg.Host, network, addr)
}

// merge adds entries to the directory in memory.
func (m *Member) merge(entries poolstate.Set) error {
	m.mergeMu.Lock()
	defer m.mergeMu.Unlock()
	before := m.Directory()
	if len(entries.Newer(before.entries)) == 0 {
		return nil
	}
	d, err := parseDirectory(before.entries.Merge(entries))
	if err != nil {
		return err
	}
	if d.token.Pool != before.token.Pool {
		return errOtherPool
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

// Remove removes the machine with the given admin URL from the directory. The others refuse it from then on.
func (m *Member) Remove(ctx context.Context, adminURL string) error {
	d := m.Directory()
	i := slices.IndexFunc(d.Machines, func(machine Machine) bool { return machine.URL(Admin) == adminURL })
	switch {
	case i < 0:
		return nil
	case len(d.Indexers()) == 1:
		return errors.New("the last indexer of a pool cannot be removed")
	}
	_, err := m.publish(ctx, poolstate.Set{removedPrefix + d.Machines[i].ID.String(): d.entry(time.Now().UTC().Format(time.RFC3339))})
	return err
}
