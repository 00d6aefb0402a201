package membership

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/network/fastpath"
	"github.com/signpost-index/signpost/internal/network/mount"
	"github.com/signpost-index/signpost/internal/serve/checkpoints"
)

// Service is the path of an API on the pool port; see the package comment.
type Service string

// The services of a machine.
const (
	Admin    Service = ""
	Find     Service = "/signpost/find"
	Ingest   Service = "/signpost/ingest"
	Assigner Service = "/signpost/assigner"
	Operator Service = "/signpost/operator"
	Pool     Service = "/signpost/pool"
)

// Listener returns the listener for one of this machine's services, except Pool.
func (m *Member) Listener(s Service) net.Listener { return m.points[s] }

// IndexerIsServing reports whether an indexer answers the requests for Find, Ingest and Admin.
func (m *Member) IndexerIsServing() bool {
	return m.points[Find].IsMounted() && m.points[Ingest].IsMounted() && m.points[Admin].IsMounted()
}

// serve serves the pool port until Close.
func (m *Member) serve(ctx context.Context) {
	const noIndexer, noAssigner = "no indexer is running on this machine", "no assigner is running on this machine"
	addr := m.cfg.Listener.Addr()
	m.points = map[Service]*mount.Point{
		Admin: mount.NewPoint(addr, noIndexer), Find: mount.NewPoint(addr, noIndexer), Ingest: mount.NewPoint(addr, noIndexer),
		Assigner: mount.NewPoint(addr, noAssigner), Operator: mount.NewPoint(addr, noAssigner),
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+membersPath, m.serveMembers)
	mux.Handle("POST "+rotatePath, m.audited(m.serveRotation))
	h := api.Below(membersPath, mux, api.Below(rotatePath, mux, m.withAdminToken(m.points[Admin])))
	h = api.Below(checkpoints.Path, checkpoints.Handler(m.cfg.Dir), h)
	mux.HandleFunc("PUT "+detourPath+"{machine}"+announcePath, m.serveDetour)
	h = api.Below(detourPath, mux, h)
	for service, handler := range map[Service]http.Handler{
		Find: m.points[Find], Ingest: m.points[Ingest], Assigner: m.withMachine(m.points[Assigner]),
		Operator: m.withAdminToken(m.points[Operator]), Pool: m.withAdminToken(forwarder{m, Operator}),
	} {
		h = api.Below(string(service)+"/", http.StripPrefix(string(service), handler), h)
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	config := m.credentials.serverConfig()
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		m.noteExpectation(hello)
		return nil, nil
	}
	ln := tls.NewListener(fastpath.RawListener(m.cfg.Listener), config)
	stopped := make(chan error, 1)
	go func() { stopped <- api.Serve(ctx, ln, m.membersOnly(m.unlessAwaitingUpgrade(h)), m.cfg.Log) }()
	m.stopServing = sync.OnceValue(func() error {
		cancel()
		return <-stopped
	})
}

// membersOnly refuses the requests of clients that the pool does not accept.
func (m *Member) membersOnly(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := m.credentials.accept(r.TLS)
		if err == nil {
			h.ServeHTTP(w, r)
			return
		}
		status := http.StatusForbidden
		if errors.Is(err, errWasRemoved) || errors.Is(err, errDisplaced) {
			status = http.StatusGone
		}
		if errors.Is(err, errDisplaced) {
			fetch.Displaced.Set(w)
		}
		w.Header().Set(mount.VacantHeader, "true") // a machine that forwards the request must not pass the refusal on
		w.Header().Set("Connection", "close")      // the client's next connection may have a new certificate
		api.Error(w, status, "the pool refuses the caller: "+err.Error())
	})
}

// withMachine tells h which machine of the directory has sent a request. The source address of the connection does not identify a machine
// that has several addresses or is behind NAT.
func (m *Member) withMachine(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, _ := identityOf(r.TLS)
		machine, _ := m.Directory().Machine(caller) // a separate frontend is not listed
		h.ServeHTTP(w, r.WithContext(mount.WithMachine(r.Context(), machine.Address)))
	})
}
