package indexer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/adstatus"
	"github.com/signpost-index/signpost/api/openapi"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/internal/httpath"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/store"
)

// receiveAnnounce handles an announce from HTTP or gossip. If the advertisement is already pending, the indexer retries
// it immediately.
//
// An HTTP announce is durable when receiveAnnounce returns nil.
func (ix *Indexer) receiveAnnounce(ctx context.Context, a message.Announce) error {
	result, err := ix.takeAnnounce(ctx, a)
	way := "gossip"
	if a.Direct {
		way = "direct"
	}
	switch {
	case errors.Is(err, message.ErrUnavailable):
		result = "unavailable"
	case err != nil:
		result = "refused"
	}
	ix.announces.WithLabelValues(way, result).Inc()
	return err
}

// takeAnnounce implements receiveAnnounce. If there is no error, result is the value of the metric's result label.
func (ix *Indexer) takeAnnounce(ctx context.Context, a message.Announce) (result string, err error) {
	if err := ix.policy.Admit(a.Publisher.ID); err != nil {
		return "", err
	}
	if ix.liveness.IsReachable(a.Publisher.ID) && ix.usesAddrs(a.Publisher) && ix.needsNoSync(a.Publisher.ID, a.Head) {
		return "repeated", nil
	}
	ix.liveness.Announced(a.Publisher)
	if a.Direct {
		err = ix.ingester.Announce(ctx, a.Publisher, a.Head)
	} else {
		err = ix.ingester.Notify(a.Publisher, a.Head)
	}
	if errors.Is(err, ingest.ErrBusy) || errors.Is(err, ingest.ErrClosed) || errors.Is(err, store.ErrFailed) {
		return "", errors.Join(message.ErrUnavailable, err)
	}
	if err == nil {
		ix.log.Debug("announce accepted", "publisher", a.Publisher.ID, "head", a.Head, "direct", a.Direct)
	}
	return "taken", err
}

// usesAddrs reports whether the indexer has stored all announced addresses, and fetches from one of them.
func (ix *Indexer) usesAddrs(announced peer.AddrInfo) bool {
	if len(announced.Addrs) == 0 {
		return true
	}
	stored := httpath.Parse(ix.store.PublisherAddrs(announced.ID))
	isNew := func(addr multiaddr.Multiaddr) bool { return !multiaddr.Contains(stored, addr) }
	return !slices.ContainsFunc(announced.Addrs, isNew) && multiaddr.Contains(announced.Addrs, stored[0])
}

// needsNoSync reports whether an announce requires no work. That is the case if the announced head has already been
// processed in this publisher's chain, and no other ad is pending.
func (ix *Indexer) needsNoSync(publisher peer.ID, head cid.Cid) bool {
	st, ok, err := ix.store.AdState(head)
	if err != nil || !ok || st.Publisher != publisher || st.Verdict == store.Pending {
		return false
	}
	if p := ix.store.ProgressSummary(publisher); p.Pending > 0 || len(p.Scans) > 0 {
		return false
	}
	again, err := ix.store.AgainBacklog(publisher, 0, 1)
	_, requested, rerr := ix.store.Revisit(publisher)
	return err == nil && rerr == nil && len(again) == 0 && !requested
}

// ingestHandler serves the ingest port: announces, sync status and health.
func (ix *Indexer) ingestHandler() http.Handler {
	mux := ix.syncStatus()
	announces := message.NewProbingHandler(ix.receiveAnnounce, ix.probe)
	mux.Handle("/announce", announces)
	mux.Handle("/ingest/announce", announces)
	mux.HandleFunc(openapi.Path, openapi.Serve)
	mux.HandleFunc("/register", ix.register)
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

// maxProbes limits concurrent probes, because each may dial 16 addresses for 30 s.
const maxProbes = 8

// probe fetches from an announced publisher as a sync would, and describes what is wrong.
func (ix *Indexer) probe(ctx context.Context, a message.Announce) (any, error) {
	select {
	case ix.probes <- struct{}{}:
		defer func() { <-ix.probes }()
	default:
		return nil, fmt.Errorf("%d probes are running: try again later", maxProbes)
	}
	verdict := ix.client.Probe(ctx, a.Publisher)
	if remarks := ix.probeRemarks(a, verdict); len(remarks) > 0 {
		if !strings.HasPrefix(verdict.Summary, "all is well") {
			remarks = append(remarks, verdict.Summary)
		}
		verdict.Summary = strings.Join(remarks, "; ")
	}
	return verdict, nil
}

// probeRemarks returns reasons why a publisher's content may not be indexed even though a probe succeeded. The probe
// itself cannot find these reasons, because it fetches only the newest advertisement.
func (ix *Indexer) probeRemarks(a message.Announce, verdict ipnisync.Verdict) (remarks []string) {
	if !verdict.OK {
		return nil
	}
	if a.Head.Defined() && a.Head.String() != verdict.Head {
		if _, known, err := ix.store.AdState(a.Head); err == nil && !known {
			remarks = append(remarks, fmt.Sprintf("the signed head is %s, not the announced %s: if a cache serves an old head,"+
				" the content is indexed when the cache expires", verdict.Head, a.Head))
		}
	}
	progress := ix.store.ProgressSummary(a.Publisher.ID)
	failure, _ := ix.store.PublisherError(a.Publisher.ID)
	if failure != "" && (progress.Pending > 0 || len(progress.Scans) > 0) {
		remarks = append(remarks, "the newest advertisement can be fetched, but part of the chain is not indexed yet; the last error: "+
			text.Cause(failure))
	}
	return remarks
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
