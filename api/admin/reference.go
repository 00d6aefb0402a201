package admin

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// importRequest is the body of POST /importproviders. The URL is base64-encoded in JSON.
type importRequest struct {
	Indexer []byte `json:"indexer"`
}

// routeReference registers storetheindex's endpoints for providers and the policy.
func (h *handler) routeReference(mux *http.ServeMux, reg Registry) {
	mux.HandleFunc("/ingest/allow/", h.serve(methods{http.MethodPut: peerActionEndpoint(reg.Allow)}))
	mux.HandleFunc("/ingest/block/", h.serve(methods{http.MethodPut: peerActionEndpoint(reg.Block)}))
	mux.HandleFunc("/markadprocessed/", h.serve(methods{http.MethodPut: peerEndpoint(h.markAd)}))
	mux.HandleFunc("/importproviders", h.serve(methods{
		http.MethodPost: actionEndpoint(func(r *http.Request) error { return importProviders(r, reg) }),
	}))
	telemetry := h.serve(methods{http.MethodGet: func(r *http.Request) (any, error) { return telemetryOf(r, reg) }})
	mux.HandleFunc("/telemetry/providers", telemetry)
	mux.HandleFunc("/telemetry/providers/", telemetry)
}

func (h *handler) markAd(r *http.Request, provider peer.ID) (any, error) {
	ad, err := userinput.CID(r.URL.Query().Get("cid"))
	if err != nil {
		return nil, badRequest(err)
	}
	err = h.cfg.Registry.MarkAdProcessed(r.Context(), provider, ad)
	if errors.Is(err, ErrNotFound) {
		err = kindError{ErrNotFound, ""} // no message, like storetheindex
	}
	return nil, err
}

func importProviders(r *http.Request, reg Registry) error {
	var wire importRequest
	if err := readBody(r, &wire); err != nil {
		return err
	}
	if len(wire.Indexer) == 0 {
		return kindError{ErrBadRequest, "missing indexer url in request"}
	}
	if _, err := api.ParseBaseURL(string(wire.Indexer)); err != nil {
		return badRequest(fmt.Errorf("indexer: %w", err))
	}
	err := reg.ImportProviders(r.Context(), string(wire.Indexer))
	if errors.Is(err, ErrUnavailable) {
		cause := strings.TrimPrefix(err.Error(), ErrUnavailable.Error()+": ")
		return kindError{ErrUnavailable, "Cannot get providers from other indexer: " + cause}
	}
	return err
}

// telemetryOf returns the telemetry of the provider at the end of the path, or of all providers.
func telemetryOf(r *http.Request, reg Registry) (any, error) {
	var id peer.ID
	if r.URL.Path != "/telemetry/providers" {
		var err error
		if id, err = userinput.PeerID(path.Base(r.URL.Path)); err != nil {
			return nil, kindError{ErrBadRequest, "cannot decode provider id"}
		}
	}
	all, err := reg.Telemetry(r.Context())
	if t, known := all[id]; err != nil || known {
		return t, err
	}
	if id != "" || len(all) == 0 {
		return http.StatusNoContent, nil
	}
	wire := make(map[string]Telemetry, len(all)) // peer.ID keys would be encoded as raw bytes
	for id, t := range all {
		wire[id.String()] = t
	}
	return wire, nil
}

func (h *handler) reloadConfig(*http.Request) error {
	if h.cfg.Reload == nil {
		return kindError{ErrNotSupported, "this indexer cannot reload its settings: restart it"}
	}
	return h.cfg.Reload()
}

// Subsystem is the name of the only logging subsystem.
//
// This is an implementation detail of Signpost.
const Subsystem = "signpost"

// routeLog registers the logging endpoints.
func (h *handler) routeLog(mux *http.ServeMux) {
	mux.HandleFunc("/config/log/level", h.serve(methods{http.MethodPost: actionEndpoint(h.setLogLevel)}))
	mux.HandleFunc("/config/log/subsystems", func(w http.ResponseWriter, r *http.Request) {
		if !api.Method(w, r, http.MethodGet) {
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = io.WriteString(w, Subsystem+"\n")
	})
}

// setLogLevel sets the log level from query parameters of the form regexp=level. It validates all parameters before it
// changes the level.
func (h *handler) setLogLevel(r *http.Request) error {
	query := r.URL.Query()
	if len(query) == 0 {
		return kindError{ErrBadRequest, "at least one <subsystem>=<level> query parameter must be specified"}
	}
	if h.cfg.LogLevel == nil {
		return kindError{ErrNotSupported, "the log level of this indexer is fixed"}
	}
	var level slog.Level
	for expr, values := range query {
		text := values[len(values)-1]
		if text == "" || slices.Contains(values, "") {
			return kindError{ErrBadRequest, "level is not specified for subsystem: " + expr}
		}
		re, err := regexp.Compile(expr)
		if err != nil {
			return badRequest(err)
		}
		if !re.MatchString(Subsystem) {
			return kindError{ErrBadRequest, fmt.Sprintf("no subsystem matches %s: the only one is %s", expr, Subsystem)}
		}
		if err := level.UnmarshalText([]byte(text)); err != nil {
			return badRequest(fmt.Errorf("%w: use debug, info, warn or error", err))
		}
	}
	h.cfg.LogLevel.Set(level)
	h.log.Warn("log level set on request", "level", level)
	return nil
}
