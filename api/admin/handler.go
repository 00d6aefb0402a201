package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"net/http/pprof"
	"slices"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/openapi"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

const maxRequestBody = 1 << 20

// HandlerConfig configures a handler's access control and the optional interfaces that it serves.
//
// This is an implementation detail of Signpost.
type HandlerConfig struct {
	// Token, Callers, Insecure and Audit have the same meaning as in Access.
	Token    string
	Callers  *Callers
	Insecure bool
	Audit    *Audit
	// Check implements /healthcheck. If it is nil, the handler calls the indexer's Status method.
	Check func(context.Context) error
	// Operator, if not nil, serves StorePath and related paths.
	Operator Operator
	// Registry, if not nil, serves PolicyPath, PublishersPath, /ingest/allow/ and related paths.
	Registry Registry
	// LogLevel is set by /config/log/level. If it is nil, that path returns 501.
	LogLevel *slog.LevelVar
	// Reload reloads the settings for /reloadconfig. If it is nil, that path returns 501.
	Reload func() error
	// Ingest, if not nil, serves progressPath and adsPath.
	Ingest IngestOperator
	// Node, if not nil, serves NodePath, unfreezePath and holdPath.
	Node Node
	// Roles, if not nil, serves RolesPath and related paths.
	Roles RoleKeeper
	// PoolState, if not nil, is served at PoolStatePath.
	PoolState http.Handler
	// Snapshots, if not nil, serves SnapshotPath.
	Snapshots Snapshotter
	// Health, if not nil, is served at /signpost/v1/health.
	Health http.Handler
	// Assigners, if not nil, is served at /signpost/v1/assigners, where assigners send their heartbeats.
	Assigners http.Handler
	// States, if not nil, is served at /signpost/v1/states. It lists publishers by state.
	States http.Handler
	// Metrics, if not nil, is served at /metrics and /metrics/.
	Metrics http.Handler
	// Pprof serves Go's profiles at /debug/pprof/.
	Pprof bool
	// Logger may be nil.
	Logger *slog.Logger
}

// handler serves one Indexer. It keeps no state between requests.
type handler struct {
	ix  Indexer
	cfg HandlerConfig
	log *slog.Logger
}

func newHandler(ix Indexer, cfg HandlerConfig) *handler {
	return &handler{ix: ix, cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))}
}

// NewHandler serves the admin API of ix.
//
// This is an implementation detail of Signpost.
func NewHandler(ix Indexer, cfg HandlerConfig) http.Handler {
	h := newHandler(ix, cfg)
	mux := http.NewServeMux()
	mux.HandleFunc("/status", h.serve(methods{http.MethodGet: valueEndpoint(h.status)}))
	mux.HandleFunc("/freeze", h.serve(methods{http.MethodPut: contextEndpoint(ix.Freeze)}))
	mux.HandleFunc("/healthcheck", h.healthcheck)
	mux.HandleFunc("/ingest/assigned", h.serve(methods{http.MethodGet: listEndpoint(ix.Assigned)}))
	mux.HandleFunc("/ingest/preferred", h.serve(methods{http.MethodGet: listEndpoint(ix.Preferred)}))
	mux.HandleFunc("/ingest/assign/", h.serve(methods{http.MethodPost: peerActionEndpoint(ix.Assign)}))
	mux.HandleFunc("/ingest/unassign/", h.serve(methods{http.MethodPut: peerActionEndpoint(ix.Unassign)}))
	mux.HandleFunc("/ingest/handoff/", h.serve(methods{http.MethodPost: peerEndpoint(h.handoff)}))
	list, start := h.serve(methods{http.MethodGet: h.syncs}), h.serve(methods{http.MethodPost: peerEndpoint(h.sync)})
	mux.HandleFunc("/ingest/sync/", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/ingest/sync/" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			list(w, r)
			return
		}
		start(w, r)
	})
	mux.HandleFunc("/reloadconfig", h.serve(methods{http.MethodPost: actionEndpoint(h.reloadConfig)}))
	mux.HandleFunc(openapi.Path, openapi.Serve)
	h.routeLog(mux)
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		api.Error(w, http.StatusNotFound, "404 page not found")
	})
	if op := cfg.Operator; op != nil {
		mux.HandleFunc(StorePath, h.serve(methods{http.MethodGet: valueEndpoint(op.Store)}))
		mux.HandleFunc(StoreJobPath, h.serve(methods{http.MethodPost: func(r *http.Request) (any, error) {
			return http.StatusAccepted, op.StartJob(r.Context(), JobKind(r.URL.Path[len(StoreJobPath):]))
		}}))
		mux.HandleFunc(reindexPath, h.serve(methods{http.MethodPost: func(r *http.Request) (any, error) {
			begun, err := op.Reindex(r.Context())
			return reply{http.StatusAccepted, begun}, err
		}}))
		mux.HandleFunc(markWholePath, h.serve(methods{http.MethodPost: actionEndpoint(func(r *http.Request) error {
			force, err := boolParam(r, "force")
			if err != nil {
				return err
			}
			return op.MarkWhole(r.Context(), force)
		})}))
		mux.HandleFunc(removeProvider, h.serve(methods{http.MethodDelete: peerEndpoint(h.removeProvider)}))
	}
	if reg := cfg.Registry; reg != nil {
		mux.HandleFunc(PolicyPath, h.serve(methods{
			http.MethodGet: valueEndpoint(reg.Policy),
			http.MethodPut: putEndpoint(readJSON, func(ctx context.Context, p shownPolicy) error { return reg.SetPolicy(ctx, p.Policy) }),
		}))
		mux.HandleFunc(PublishersPath, h.serve(methods{http.MethodGet: func(r *http.Request) (any, error) {
			all, err := reg.Publishers(r.Context())
			return emptyIfNil(all), err
		}}))
		one := peerEndpoint(h.publisher)
		mux.HandleFunc(PublishersPath+"/", h.serve(methods{http.MethodGet: one, http.MethodPut: one, http.MethodPatch: one}))
		h.routeReference(mux, reg)
	}
	if op := cfg.Ingest; op != nil {
		mux.HandleFunc(progressPath, h.serve(methods{
			http.MethodGet: peerEndpoint(func(r *http.Request, id peer.ID) (any, error) { return op.Progress(r.Context(), id) }),
		}))
		mux.HandleFunc(adsPath, h.serve(methods{
			http.MethodPost: func(r *http.Request) (any, error) { return http.StatusAccepted, adAction(r, op) },
		}))
	}
	if n := cfg.Node; n != nil {
		mux.HandleFunc(NodePath, h.serve(methods{http.MethodGet: valueEndpoint(n.Node)}))
		mux.HandleFunc(unfreezePath, h.serve(methods{http.MethodPut: contextEndpoint(n.Unfreeze)}))
		mux.HandleFunc(holdPath, h.serve(methods{http.MethodPut: actionEndpoint(func(r *http.Request) error { return hold(n, r) })}))
	}
	if k := cfg.Roles; k != nil {
		mux.HandleFunc(RolesPath, h.serve(methods{http.MethodGet: func(r *http.Request) (any, error) { return rolesSince(r, k) }}))
		mux.HandleFunc(CoveragePath, h.serve(methods{http.MethodGet: coverage(k)}))
		mux.HandleFunc(PoolMapPath, h.serve(methods{
			http.MethodGet: valueEndpoint(k.PoolMap),
			http.MethodPut: putEndpoint(readBody, k.SetPoolMap),
		}))
		mux.HandleFunc(poolMapPatchPath, h.serve(methods{http.MethodPut: patchPoolMap(k)}))
		mux.HandleFunc(openPath, h.serve(methods{http.MethodPost: batchEndpoint(k.Open)}))
		mux.HandleFunc(roleops.OrdersPath, h.serve(methods{http.MethodPut: ordersEndpoint(k)}))
		mux.HandleFunc(roleops.ReleasingPath, h.serve(methods{http.MethodPost: batchEndpoint(k.AnnounceRelease)}))
		mux.HandleFunc(releasePath, h.serve(methods{http.MethodPost: batchEndpoint(k.Release)}))
		mux.HandleFunc(roleops.ForgetPath, h.serve(methods{http.MethodPost: batchEndpoint(k.Forget)}))
		mux.HandleFunc(roleops.OwnSharePath, h.serve(methods{http.MethodPost: batchEndpoint(k.UseOwnShare)}))
	}
	if cfg.PoolState != nil {
		mux.Handle(PoolStatePath, cfg.PoolState)
	}
	if s := cfg.Snapshots; s != nil {
		id := func(r *http.Request) string { return strings.TrimPrefix(r.URL.Path, SnapshotPath+"/") }
		mux.HandleFunc(SnapshotPath, h.serve(methods{http.MethodPost: valueEndpoint(s.BeginSnapshot)}))
		mux.HandleFunc(SnapshotPath+"/", h.serve(methods{
			http.MethodPut:    actionEndpoint(func(r *http.Request) error { return s.RenewSnapshot(r.Context(), id(r)) }),
			http.MethodDelete: actionEndpoint(func(r *http.Request) error { return s.EndSnapshot(r.Context(), id(r)) }),
		}))
	}
	if cfg.Health != nil {
		mux.Handle("/signpost/v1/health", cfg.Health)
	}
	if cfg.Assigners != nil {
		mux.Handle("/signpost/v1/assigners", cfg.Assigners)
	}
	if cfg.States != nil {
		mux.Handle("/signpost/v1/states", cfg.States)
	}
	if cfg.Metrics != nil {
		mux.Handle("/metrics", cfg.Metrics)
		mux.Handle("/metrics/", cfg.Metrics)
	}
	if cfg.Pprof {
		mux.HandleFunc("/debug/pprof/", serveProfile)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	access := Access{Token: cfg.Token, Callers: cfg.Callers, Insecure: cfg.Insecure, Audit: cfg.Audit}
	return access.guard(limitBodies(mux))
}

func (h *handler) status(ctx context.Context) (Status, error) {
	status, err := h.ix.Status(ctx)
	if math.IsNaN(status.Usage) || math.IsInf(status.Usage, 0) {
		status.Usage = -1 // JSON cannot represent these values
	}
	return status, err
}

func (h *handler) handoff(r *http.Request, publisher peer.ID) (any, error) {
	var wire struct{ FrozenID, FrozenURL string }
	if err := readBody(r, &wire); errors.Is(err, errNoBody) {
		return nil, kindError{ErrBadRequest, "missing handoff data"}
	} else if err != nil {
		return nil, err
	}
	id, err := userinput.PeerID(wire.FrozenID)
	if err != nil {
		return nil, badRequest(err)
	}
	if _, err := api.ParseBaseURL(wire.FrozenURL); err != nil {
		return nil, badRequest(fmt.Errorf("FrozenURL: %w", err))
	}
	return nil, h.ix.Handoff(r.Context(), publisher, Handoff{FrozenID: id, FrozenURL: wire.FrozenURL})
}

func (h *handler) syncs(r *http.Request) (any, error) {
	ids, err := h.ix.Syncs(r.Context())
	texts := text.All(ids)
	slices.Sort(texts)
	return texts, err
}

func (h *handler) sync(r *http.Request, publisher peer.ID) (any, error) {
	options, err := syncOptions(r)
	if err != nil {
		return nil, badRequest(err)
	}
	err = h.ix.Sync(r.Context(), publisher, options)
	if errors.Is(err, ErrSyncRunning) {
		err = kindError{ErrSyncRunning, fmt.Sprintf("Peer %s has already a sync in progress", publisher)}
	}
	return http.StatusAccepted, err
}

// syncOptions parses the query and body of a sync request.
func syncOptions(r *http.Request) (o SyncOptions, err error) {
	query := r.URL.Query()
	depth, err := strconv.ParseInt(cmp.Or(query.Get("depth"), "0"), 10, 32)
	if err != nil || depth < -1 {
		return o, cmp.Or(err, fmt.Errorf("depth %d: want -1 for no limit, 0 for the configured depth, or a positive number", depth))
	}
	o.Depth = int(depth)
	if o.Resync, err = strconv.ParseBool(cmp.Or(query.Get("resync"), "false")); err != nil {
		return o, err
	}
	if ad := query.Get("adcid"); ad != "" {
		if o.Ad, err = userinput.CID(ad); err != nil {
			return o, errors.New(userinput.Refusal("cannot decode advertisement cid", err))
		}
	}
	var text string
	err = readBody(r, &text)
	switch {
	case errors.Is(err, errNoBody):
		return o, nil
	case err == nil:
		o.Addr, err = userinput.Multiaddr(text)
	}
	return o, err
}

// healthcheck responds with "OK", including the quotes, as storetheindex does.
func (h *handler) healthcheck(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	check := h.cfg.Check
	if check == nil {
		check = func(ctx context.Context) error {
			_, err := h.ix.Status(ctx)
			return err
		}
	}
	if err := check(r.Context()); err != nil {
		h.log.Error("health check failed", "err", err)
		api.Error(w, http.StatusInternalServerError, oneLine(err.Error()))
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, `"OK"`)
}
