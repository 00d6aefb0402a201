package assigner

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/adstatus"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/api/openapi"
	"github.com/signpost-index/signpost/assigner/internal/announces"
	"github.com/signpost-index/signpost/assigner/internal/operators"
	"github.com/signpost-index/signpost/assigner/internal/pages"
	"github.com/signpost-index/signpost/assigner/page"
	"github.com/signpost-index/signpost/internal/cluster/frontends"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/coverage/judge"
	"github.com/signpost-index/signpost/internal/service/states"
	"github.com/signpost-index/signpost/internal/wait"
)

// Paths of Signpost's own endpoints, which storetheindex does not have. PoolPath and AssignmentsPath are public; the
// others are served only on the admin listener.
const (
	PoolPath        = operators.PoolPath
	AssignmentsPath = "/signpost/v1/assignments"
	IntentsPath     = operators.IntentsPath
	EventsPath      = operators.EventsPath
)

// FrontendHeader is the request header that carries a frontend's status. The frontend sends it when it fetches the
// pool's members. The value lists the frontend's lookup port, the codes of its health conditions, and its measurements,
// separated by spaces. An example is "3000 backend-down".
const FrontendHeader = frontends.Header

// handler returns the public handler, which serves announces, /health and the read-only pages.
func (a *Assigner) handler() http.Handler {
	mux := http.NewServeMux()
	announce := noOptions(message.NewProbingHandler(a.announces.Accept, a.announces.Probe))
	mux.Handle("/announce", announce)
	mux.Handle("/ingest/announce", announce)
	mux.HandleFunc("/health", func(w http.ResponseWriter, r *http.Request) {
		if api.Method(w, r, http.MethodGet) {
			w.Header().Set("Cache-Control", "no-cache")
			if a.pool.CutOff(time.Now()) {
				w.Header().Set(announces.CutOffHeader, "true")
			}
			status, text := http.StatusOK, "assigner ready"
			if api.Draining(r.Context()) {
				status, text = http.StatusServiceUnavailable, announces.Leaving
			} else if !a.active() {
				text = "assigner standing by"
			}
			api.Error(w, status, text)
		}
	})
	mux.HandleFunc(PoolPath, func(w http.ResponseWriter, r *http.Request) { a.servePool(w, r, false) })
	status := adstatus.NewPool(func() (all []adstatus.Indexer) {
		for _, s := range a.pool.Members(time.Now()) {
			ix := adstatus.Indexer{Find: s.Find, Ingest: s.Ingest, Joining: s.New}
			if s.LostDisk {
				ix.Absent = lost.Of(s.ID()).Name()
			}
			all = append(all, ix)
		}
		return all
	}, a.http).Awaiting(a.pool.Awaits)
	admission := func(_ context.Context, id peer.ID) judge.Admission { return a.operators.Admission(id) }
	mux.Handle(adstatus.Path, adstatus.NewHandler(states.Pool{Pool: status, Admission: admission}, a.cfg.Logger))
	mux.HandleFunc(states.AdmissionPath+"{publisher}", a.serveAdmission)
	mux.HandleFunc("/providers/{id}", status.ServeProvider)
	mux.HandleFunc(openapi.Path, openapi.Serve)
	mux.Handle(poolpolicy.Path, poolpolicy.Handler(a.intents.Policy))
	mux.HandleFunc(admin.CoveragePath, a.serveCoverage)
	poolPage := a.pages.AnonymousHandler()
	mux.Handle("/{$}", poolPage)
	mux.Handle("/", poolPage)
	mux.HandleFunc(AssignmentsPath, func(w http.ResponseWriter, r *http.Request) {
		if api.Method(w, r, http.MethodGet) {
			w.Header().Set("Cache-Control", "no-store")
			api.JSON(w, http.StatusOK, pages.Placements(a.pool, time.Now()))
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
			api.JSON(w, http.StatusOK, a.pages.Brief(time.Now()))
			return
		}
		api.JSON(w, http.StatusOK, a.pages.Summary(time.Now(), operate))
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
	reading := a.handler()
	mux.HandleFunc(PoolPath, func(w http.ResponseWriter, r *http.Request) { a.servePool(w, r, admin.RightOf(r) != admin.MayLook) })
	mux.Handle(AssignmentsPath, reading)
	mux.Handle(admin.CoveragePath, reading)
	mux.Handle(poolpolicy.Path, reading)
	mux.Handle("/health", reading)
	mux.Handle(openapi.Path, reading)
	mux.Handle(health.Path, a.board)
	mux.Handle(states.AdmissionPath+"{publisher}", reading)
	mux.Handle(states.Path, states.Source(a.publisherStates))
	a.operators.Routes(mux)
	full, readOnly := a.pages.Handler(page.Operate), a.pages.Handler(page.ReadOnly)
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
	tokenPrompt := a.pages.Handler(page.AskToken)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hasCredentials := r.Header.Get("Authorization") != "" || r.TLS != nil && len(r.TLS.VerifiedChains) > 0
		if _, pattern := mux.Handler(r); pattern == "/" && !hasCredentials {
			tokenPrompt.ServeHTTP(w, r)
			return
		}
		protected.ServeHTTP(w, r)
	})
}

// PoolCoverage is the assigner's response to GET /signpost/v1/coverage. For each indexer, it lists the parts of the
// publishers' chains that the indexer is known to store.
type PoolCoverage struct {
	// Version changes whenever the members, their roles or their stored ranges change.
	Version uint64
	Members []CoveredMember // in pool order
}

// CoveredMember describes which parts of the publishers' chains one indexer stores. Publishers is empty in two cases:
//
//   - The assigner has never polled the indexer, and has not found it in a stored snapshot of the pool (a pool map).
//   - The indexer has moved to another address.
//
// An indexer without the roles API reports its publishers, but not which parts of their chains it stores.
type CoveredMember struct {
	ID    peer.ID `json:",omitempty"`
	Find  string  // base URL of its find API
	State State
	// Known is true if the assigner knows which content the indexer stores. Plain is true if the indexer has no roles
	// API, and so does not report which parts of each chain it stores.
	Known bool
	Plain bool `json:",omitzero"`
	// AsOf is when the indexer last reported this state. It is zero if the assigner has only read the state from a
	// stored snapshot of the pool. There are two exceptions:
	//
	//   - It is the current time while the indexer is restarting and has promised to ingest nothing, because the snapshot
	//     is then still accurate.
	//   - It is the Unix epoch if the indexer's newer content is known to be replicated. Frontends then use the snapshot,
	//     unless they have any other report.
	AsOf time.Time `json:",omitzero"`
	// Frozen is true if the indexer was frozen at the time AsOf. The indexer stays frozen for at least HeldSeconds
	// after that time, even if it is unresponsive.
	Frozen      bool    `json:",omitzero"`
	HeldSeconds float64 `json:",omitzero"`
	// Replicas and Zone have the same meaning as in admin.Coverage.
	Replicas   int    `json:",omitzero"`
	Zone       string `json:",omitempty"`
	Publishers []admin.CoveredPublisher
}

// coverage returns the current coverage of all members.
func (a *Assigner) coverage(now time.Time) PoolCoverage {
	c := PoolCoverage{Version: a.pool.Version(), Members: []CoveredMember{}}
	for _, s := range a.pool.Members(now) {
		m := CoveredMember{Find: s.Listed().Find, State: s.State, AsOf: s.ReadAt, Publishers: []admin.CoveredPublisher{}}
		if s.Moved != "" { // the indexer has moved: frontends can ignore this address once they query the new one
			m.ID, m.Known, m.AsOf = s.Moved, true, cmp.Or(s.ReadAt, s.Failing)
		} else if !s.Expected.IsZero() {
			// This member has never responded, and is assumed to be a known indexer that is restarting. Report it as
			// frozen until that assumption expires.
			m.Known, m.Frozen, m.AsOf, m.HeldSeconds = true, true, now, s.Expected.Sub(now).Seconds()
		}
		if f := s.Facts; f != nil {
			if s.FromMap && now.Before(f.HeldUntil) {
				// The indexer has promised to ingest nothing until HeldUntil. The state that was read from the pool map
				// therefore cannot have changed.
				m.AsOf = now
			}
			m.ID, m.Known, m.Plain, m.Frozen = f.ID, true, f.Plain, f.Frozen
			m.Replicas, m.Zone = f.Replicas(), f.Node.Zone
			if !m.AsOf.IsZero() {
				m.HeldSeconds = max(f.HeldUntil.Sub(m.AsOf), 0).Seconds()
			}
			if m.HeldSeconds == 0 && f.Node.FrozenBy == admin.FrozenByMaintenance {
				m.Frozen = false // the maintenance freeze has expired, so the indexer may resume at any moment
			}
			if s.LostDisk {
				// A lost indexer will never ingest again, so report it as frozen. Frontends can then rely on complete
				// replicas of its content on other indexers.
				m.Frozen, m.HeldSeconds, m.AsOf = true, admin.MaxHold.Seconds(), now
			}
			for _, r := range f.Roles {
				if f.HoldsNothing(r) {
					continue // frontends would require a complete replica in its place, and the chain may never have been fetched
				}
				p := admin.CoveredPublisher{
					Publisher: r.Publisher, Role: r.Role, Ranges: r.Ranges, Mark: r.Mark, Height: r.Height, Top: r.Top, Passed: r.Passed,
					More: r.Unsure || !f.Frozen && (r.Gaps > 0 || r.Pending > 0), OffChain: r.OffChain, OffChainParts: r.OffChainParts,
					Above: r.Above, AboveHeight: r.AboveHeight, BeyondGap: r.BeyondGap, Unsure: r.Unsure,
				}
				if r.Role == admin.RoleHolder {
					p.Compared, p.ExtraAds = r.Compared, r.ExtraAds
				}
				for _, id := range r.LeansOn {
					p.Lacks = append(p.Lacks, admin.Lack{Indexer: id})
				}
				m.Publishers = append(m.Publishers, p)
			}
		}
		m.AsOf = wait.Rebase(m.AsOf, now) // frontends compare AsOf with the response's Date header
		if replicas := a.pool.MappedReplicas(s.ID(), now); replicas > 1 && m.AsOf.IsZero() {
			m.Replicas, m.AsOf = replicas, time.Unix(0, 0).UTC()
		}
		c.Members = append(c.Members, m)
	}
	return c
}

// coverageAge is how long a coverage response is cached. The endpoint is public, and the response for a large pool has
// several megabytes.
const coverageAge = time.Second

func (a *Assigner) serveCoverage(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	api.JSONBytes(w, http.StatusOK, a.covered.Get(struct{}{}, func(now time.Time) []byte {
		b, _ := json.Marshal(a.coverage(now)) // cannot fail for these types
		return b
	}))
}
