package indexer

import (
	"net/http"
	"strings"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/openapi"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// ingestHandler serves the ingest port: announces, sync status and health.
func (ix *Indexer) ingestHandler() http.Handler {
	mux := ix.syncStatus()
	announces := message.NewProbingHandler(ix.intake.ReceiveAnnounce, ix.intake.Probe)
	mux.Handle("/announce", announces)
	mux.Handle("/ingest/announce", announces)
	mux.HandleFunc(openapi.Path, openapi.Serve)
	mux.HandleFunc("/register", ix.intake.Register)
	mux.HandleFunc("/health", ix.health)
	mux.Handle(adstatus.ProbePath, ix.adStatus())
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		api.Error(w, http.StatusNotFound, "Not Found")
	})
	return mux
}

// syncStatus returns a mux for /sync/status and the paths below it. They are served on the ingest port and, as in older
// releases of storetheindex, on the admin port.
func (ix *Indexer) syncStatus() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("/sync/status", ix.syncStatuses)
	mux.Handle(adstatus.Path, ix.adStatus())
	return mux
}

func (ix *Indexer) health(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	w.Header().Set("Cache-Control", "no-cache")
	api.Error(w, http.StatusOK, strings.TrimSpace("ready "+ix.cfg.Version))
}

func (ix *Indexer) syncStatuses(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	if json, _, err := api.ParseAccept(r); err != nil || !json {
		api.Error(w, http.StatusNotAcceptable, "accept: application/json, */*")
		return
	}
	out := make(map[string]ingest.SyncStatus)
	for id, st := range ix.ingester.Statuses() {
		out[id.String()] = st
	}
	if len(out) == 0 {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	api.JSON(w, http.StatusOK, out)
}

// adStatus returns the handler for the status of advertisements, which the find and ingest ports serve.
func (ix *Indexer) adStatus() http.Handler { return adstatus.NewHandler(ix.status, ix.log) }
