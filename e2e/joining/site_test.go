package joining

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/network/mount"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// settleTime is long enough for any change to reach all machines.
const settleTime = 15 * time.Second

// site is a network with machines.
type site struct {
	*testing.T
	*simnet.Network
	machines []*machine
}

// run runs a test in virtual time.
func run(t *testing.T, test func(*site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &site{T: t, Network: simnet.New(1)}
		defer func() {
			stop(s.machines...)
			time.Sleep(2 * time.Minute) // for the connections to end
		}()
		test(s)
	})
}

func ip(n int) netip.Addr { return netip.AddrFrom4([4]byte{127, 1, 0, byte(n)}) }

func addresses(numbers ...int) (all []string) {
	for _, n := range numbers {
		all = append(all, ip(n).String()+":3002")
	}
	return all
}

// machine is a data directory, its settings, and at most one process.
type machine struct {
	site *site
	// Tests may change these fields while the machine is stopped.
	number     int // of its address
	cfg        membership.Config
	hasContent bool

	host           *simnet.Host
	cancel         context.CancelFunc
	opened, exited chan struct{}
	member         *membership.Member // valid after opened is closed
	err            error              // valid after exited is closed
}

// newMachine returns a machine with an empty disk that is not running yet. The token file may be empty.
func (s *site) newMachine(number int, tokenFile string, join ...int) *machine {
	dir := filepath.Join(s.TempDir(), "data")
	m := &machine{site: s, number: number, cfg: membership.Config{
		Dir: dir, SecretFile: filepath.Join(dir, "index-secret"), TokenFile: tokenFile, Join: addresses(join...),
		Indexer: true, Assigner: true, LostAfter: membership.DefaultLostAfter,
		Log: slog.New(slog.NewTextHandler(s.Output(), nil)).With("machine", len(s.machines)+1),
	}}
	s.machines = append(s.machines, m)
	return m
}

func (s *site) newToken() string {
	path := filepath.Join(s.TempDir(), "token")
	s.check(membership.CreateToken(path))
	return path
}

// newPool starts a machine without any settings, and others that join it. Their addresses are numbered from 1.
func (s *site) newPool(size int) []*machine {
	s.Helper()
	pool := []*machine{s.newMachine(1, "")}
	start(pool[0])
	for n := 2; n <= size; n++ {
		pool = append(pool, s.newMachine(n, pool[0].copyToken(), 1))
		start(pool[n-1])
	}
	s.wantPool(pool...)
	return pool
}

func (s *site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// start starts the machines simultaneously, and lets them settle.
func start(machines ...*machine) {
	for _, m := range machines {
		var ctx context.Context
		ctx, m.cancel = context.WithCancel(context.Background())
		m.opened, m.exited = make(chan struct{}), make(chan struct{})
		m.boot()
		go func() {
			defer close(m.exited)
			defer m.host.Kill()
			m.err = m.serve(ctx)
		}()
	}
	time.Sleep(settleTime)
}

// boot connects the machine's configuration to the network.
func (m *machine) boot() {
	m.host = m.site.NewHost(ip(m.number))
	m.cfg.Host, m.cfg.Listener = host.Host{Simulated: m.host}, m.host.ListenOnAll(3002)
}

func (m *machine) serve(ctx context.Context) (err error) {
	if m.member, err = membership.Open(ctx, m.cfg); err != nil {
		return err
	}
	defer m.member.Close()
	close(m.opened)
	for _, service := range []membership.Service{membership.Find, membership.Ingest, membership.Admin} {
		m.member.Listener(service).(mount.Listener).Mount(http.NotFoundHandler())
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return m.member.Run(ctx) })
	g.Go(func() error { return m.member.GuardNewPool(ctx, func(context.Context) bool { return m.hasContent }) })
	return g.Wait()
}

func stop(machines ...*machine) {
	for _, m := range machines {
		if m.cancel != nil {
			m.host.Kill()
			m.cancel()
			<-m.exited
		}
	}
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (m *machine) token() string {
	content, err := os.ReadFile(filepath.Join(m.cfg.Dir, membership.TokenFile))
	m.site.check(err)
	return string(content)
}

// copyToken returns the path of a copy of the machine's current token.
func (m *machine) copyToken() string {
	path := filepath.Join(m.site.TempDir(), "token")
	m.site.check(os.WriteFile(path, []byte(m.token()), 0o600))
	return path
}

func (m *machine) rotateToken() {
	client, err := membership.NewClientOn(m.cfg.Host, m.cfg.Dir)
	m.site.check(err)
	defer client.HTTP.CloseIdleConnections()
	_, err = client.RotateToken(m.site.Context())
	m.site.check(err)
}

// wantPool checks that the machines are running, and are all members of one pool.
func (s *site) wantPool(pool ...*machine) {
	s.Helper()
	for _, m := range pool {
		m.wantRunning()
	}
	for _, m := range pool {
		m.wantMembers(pool...)
		if !slices.Equal(m.member.IndexSecret(), pool[0].member.IndexSecret()) {
			s.Fatalf("%v and %v have different index secrets", ip(m.number), ip(pool[0].number))
		}
	}
}

func (m *machine) wantRunning() {
	m.site.Helper()
	if isClosed(m.exited) {
		m.site.Fatalf("%v has exited: %v", ip(m.number), m.err)
	}
	if !isClosed(m.opened) {
		m.site.Fatalf("%v is still starting", ip(m.number))
	}
}

// wantMembers checks that m lists exactly the given machines, at their real addresses.
func (m *machine) wantMembers(pool ...*machine) {
	m.site.Helper()
	m.wantRunning()
	var got, want []string
	for _, listed := range m.member.Directory().Machines {
		got = append(got, fmt.Sprint(listed.Address, " ", listed.ID))
	}
	for _, other := range pool {
		want = append(want, fmt.Sprint(addresses(other.number)[0], " ", other.member.Self().ID))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		m.site.Fatalf("%v lists %q, want %q", ip(m.number), got, want)
	}
}

// wantExit checks that the process exits with an error that contains the text.
func (m *machine) wantExit(text string) {
	m.site.Helper()
	select {
	case <-m.exited:
	case <-time.After(time.Minute):
		m.site.Fatalf("%v is running, want an error with %q", ip(m.number), text)
	}
	if m.err == nil || !strings.Contains(m.err.Error(), text) {
		m.site.Fatalf("%v has exited with %v, want an error with %q", ip(m.number), m.err, text)
	}
}

// wantRefusal is like wantExit, and also checks that the machine has never started to serve.
func (m *machine) wantRefusal(text string) {
	m.site.Helper()
	m.wantExit(text)
	if isClosed(m.opened) {
		m.site.Fatalf("%v has started before it exited with %v", ip(m.number), m.err)
	}
}

func (m *machine) wantWaiting() {
	m.site.Helper()
	if isClosed(m.opened) || isClosed(m.exited) {
		m.site.Fatalf("%v has started or exited, want it to wait", ip(m.number))
	}
}
