package assigner

import (
	"context"
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/api/openapi"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/features/statelist"
	"github.com/signpost-index/signpost/internal/network/mount"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// Paths of Signpost's own endpoints, which storetheindex does not have. The pool's own daemons can read PoolPath
// and AssignmentsPath on Config.Listener too; the others are served only on the admin listener.
const (
	PoolPath        = control.PoolPath
	AssignmentsPath = "/signpost/v1/assignments"
	IntentsPath     = control.IntentsPath
	EventsPath      = control.EventsPath
)

// handler returns the public handler, which serves announces, /health, the read-only pages, and the paths for frontends.
func (a *Assigner) handler() http.Handler {
	mux := http.NewServeMux()
	announce := noOptions(message.NewProbingHandler(a.announces.Accept, a.announces.Probe))
	mux.Handle("/announce", announce)
	mux.Handle("/ingest/announce", announce)
	mux.HandleFunc("/health", func(w http.ResponseWriter, r *http.Request) {
		if api.Method(w, r, http.MethodGet) {
			w.Header().Set("Cache-Control", "no-cache")
			if a.pool.Freshness.CutOff(time.Now()) {
				w.Header().Set(delivery.CutOffHeader, "true")
			}
			status, text := http.StatusOK, "assigner ready"
			if api.Draining(r.Context()) {
				fetch.ShuttingDown.Set(w)
				status, text = http.StatusServiceUnavailable, "assigner shutting down"
			} else if !a.active() {
				text = "assigner standing by"
			}
			api.Error(w, status, text)
		}
	})
	inside := a.poolOnly(a.insideHandler())
	for _, path := range []string{PoolPath, AssignmentsPath, admin.CoveragePath, poolpolicy.Path} {
		mux.Handle(path, inside)
	}
	status := adstatus.NewPool(func() (all []adstatus.Indexer) {
		for _, s := range a.pool.Registry.Members(time.Now()) {
			ix := adstatus.Indexer{Find: s.Find, Ingest: s.Ingest, Joining: s.New}
			if s.LostDisk {
				ix.Absent = lost.Of(s.ID()).Name()
			}
			all = append(all, ix)
		}
		return all
	}, a.http).Awaiting(a.pool.Registry.Awaits)
	admission := func(_ context.Context, id peer.ID) judge.Admission { return a.controller.Admission(id) }
	mux.Handle(adstatus.Path, adstatus.NewHandler(statelist.Pool{Pool: status, Admission: admission}, a.cfg.Logger))
	mux.HandleFunc(statelist.AdmissionPath+"{publisher}", a.serveAdmission)
	mux.HandleFunc("/providers/{id}", status.ServeProvider)
	mux.HandleFunc(openapi.Path, openapi.Serve)
	poolPage := a.monitor.AnonymousHandler()
	mux.Handle("/{$}", poolPage)
	mux.Handle("/", poolPage)
	return mux
}

// poolOnly restricts a handler of the public listener to the pool's own daemons and operators.
func (a *Assigner) poolOnly(h http.Handler) http.Handler {
	guarded := admin.PoolOnly(h, a.cfg.Operating.Access, a.memberTokens)
	if _, onPoolPort := a.cfg.Listener.(mount.Listener); !onPoolPort {
		return guarded
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(mount.PublicHeader) != "" {
			api.Error(w, http.StatusForbidden, "only the members of the pool can use this path, on the pool port")
			return
		}
		h.ServeHTTP(w, r) // the pool port has authenticated the sender
	})
}

// memberTokens returns the admin tokens of the indexers.
func (a *Assigner) memberTokens() []string {
	if tokens := a.tokens.Load(); tokens != nil {
		return *tokens
	}
	return nil
}

// insideHandler serves the paths that list the pool's members or its policy.
func (a *Assigner) insideHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc(PoolPath, func(w http.ResponseWriter, r *http.Request) { a.servePool(w, r, false) })
	mux.Handle(poolpolicy.Path, poolpolicy.Handler(a.intents.Policy))
	mux.HandleFunc(admin.CoveragePath, a.serveCoverage)
	mux.HandleFunc(AssignmentsPath, func(w http.ResponseWriter, r *http.Request) {
		if api.Method(w, r, http.MethodGet) {
			w.Header().Set("Cache-Control", "no-store")
			api.JSON(w, http.StatusOK, monitor.Placements(a.pool, time.Now()))
		}
	})
	return mux
}

func (a *Assigner) servePool(w http.ResponseWriter, r *http.Request, operate bool) {
	if api.Method(w, r, http.MethodGet) {
		w.Header().Set("Cache-Control", "no-store")
		a.frontends.Add(r, time.Now())
		a.pool.AwaitCurrent(r.Context())
		if r.URL.Query().Get("brief") == "true" {
			api.JSON(w, http.StatusOK, a.monitor.Brief(time.Now()))
			return
		}
		api.JSON(w, http.StatusOK, a.monitor.Summary(time.Now(), operate))
	}
}

// noOptions rejects OPTIONS requests with 405, as storetheindex's assigner does. (A storetheindex indexer accepts
// them.)
func noOptions(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions {
			w.Header().Set("Allow", http.MethodPut)
			api.Error(w, http.StatusMethodNotAllowed, "")
			return
		}
		h.ServeHTTP(w, r)
	})
}

// operatorHandler serves the operator's API, and the read-only pages.
func (a *Assigner) operatorHandler() http.Handler {
	mux := http.NewServeMux()
	reading, inside := a.handler(), a.insideHandler()
	mux.HandleFunc(PoolPath, func(w http.ResponseWriter, r *http.Request) { a.servePool(w, r, admin.RightOf(r) != admin.MayLook) })
	mux.Handle(AssignmentsPath, inside)
	mux.Handle(admin.CoveragePath, inside)
	mux.Handle(poolpolicy.Path, inside)
	mux.Handle("/health", reading)
	mux.Handle(openapi.Path, reading)
	mux.Handle(health.Path, a.board)
	mux.Handle(statelist.AdmissionPath+"{publisher}", reading)
	mux.Handle(statelist.Path, statelist.Source(a.publisherStates))
	a.controller.Routes(mux)
	full, readOnly := a.monitor.Handler(poolpage.Operate), a.monitor.Handler(poolpage.ReadOnly)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if admin.RightOf(r) == admin.MayLook {
			readOnly.ServeHTTP(w, r)
			return
		}
		full.ServeHTTP(w, r)
	})
	access := a.cfg.Operating.Access
	protected := admin.Protect(mux, access)
	if access.Token == "" && access.Callers == nil {
		return protected
	}
	// A client without credentials gets the page, which asks for a token.
	tokenPrompt := a.monitor.Handler(poolpage.AskToken)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hasCredentials := r.Header.Get("Authorization") != "" || r.TLS != nil && len(r.TLS.VerifiedChains) > 0
		if _, pattern := mux.Handler(r); pattern == "/" && !hasCredentials {
			tokenPrompt.ServeHTTP(w, r)
			return
		}
		protected.ServeHTTP(w, r)
	})
}
