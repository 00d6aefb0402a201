package peersync

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/content/recent"
)

// handler serves an indexer's recent blocks.
type handler struct {
	Config
	failed  *failureFeed
	members func() map[peer.ID]*member
	process string
	ended   <-chan struct{}
}

// Handler returns the handler for the paths below Prefix. Its long polls end when the channel is closed.
func (r *Repairer) Handler(ended <-chan struct{}) http.Handler {
	return &handler{Config: r.cfg, failed: r.failed, members: r.currentMembers, process: rand.Text(), ended: ended}
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+h.Token)) != 1 {
		api.Error(w, http.StatusUnauthorized,
			"fetching recent blocks requires this pool's index secret: start the indexer with --index-secret FILE")
		return
	}
	switch r.URL.Path {
	case changesPath:
		h.serveChanges(w, r)
	case offerPath:
		h.serveOffer(w, r)
	case blockPath:
		h.serveBlock(w, r)
	case failedPath:
		h.serveFailed(w, r)
	default:
		api.Error(w, http.StatusNotFound, "Not Found")
	}
}

// emptyChanges returns a response that has only the state of the process. A stopping process has a new name, so that its clients get a
// list of all chains.
func (h *handler) emptyChanges() changes {
	select {
	case <-h.Stopping:
		return changes{Process: h.process + "-stopping", Stopping: true}
	default:
		return changes{Process: h.process}
	}
}

func (h *handler) serveChanges(w http.ResponseWriter, r *http.Request) {
	response := h.emptyChanges()
	since, err := strconv.ParseUint(r.FormValue("version"), 10, 64)
	if err != nil || r.FormValue("process") != response.Process {
		since = 0
	}
	// Send the header first, because clients limit the time until they get it.
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(time.Now().Add(longPoll + requestTimeout))
	w.Header().Set("Content-Type", "application/json")
	fetched, changed := h.Cache.Changes(changetrack.Position(since))
	failed, failedChanged := h.failed.get()
	hasNewFailures := func() bool {
		known := r.FormValue("failures")
		return known != "" && (since == 0 || known != strconv.FormatUint(failed.Version, 10))
	}
	if from, err := userinput.PeerID(r.FormValue("from")); err == nil && !hasNewFailures() {
		if m := h.members()[from]; m != nil {
			m.noteWatching()
		}
	}
	if r.FormValue("process") == response.Process && uint64(fetched.Next) == since && !hasNewFailures() {
		_ = control.Flush() // an error also cancels the request
		stopping := h.Stopping
		if response.Stopping {
			stopping = nil
		}
		select {
		case <-stopping:
			response = h.emptyChanges()
		case <-changed:
			fetched, _ = h.Cache.Changes(changetrack.Position(since))
		case <-failedChanged:
			failed, _ = h.failed.get()
		case <-time.After(longPoll):
		case <-h.ended:
		case <-r.Context().Done():
		}
	}
	publishers := fetched.Publishers
	if fetched.All || r.FormValue("process") != response.Process {
		// Chains without recent blocks can differ too. The client then asks their publishers, and merges if that fails.
		publishers = nil
		for _, a := range h.Store.Assignments() {
			publishers = append(publishers, a.Publisher)
		}
	}
	response.Version = uint64(fetched.Next)
	if hasNewFailures() {
		response.Failures = &failed
	}
	for _, publisher := range publishers {
		if newest, ok, err := h.Store.Newest(publisher); err == nil && ok {
			response.Chains = append(response.Chains, change{publisher, newest.Ad, h.workOf(publisher)})
		}
	}
	_ = json.NewEncoder(w).Encode(response) // the client retries
}

// parse returns the parameter "publisher" and the named CID, which is undefined if it is absent. If either is invalid, it
// responds with an error and returns false.
func parse(w http.ResponseWriter, r *http.Request, name string) (publisher peer.ID, c cid.Cid, ok bool) {
	publisher, err := userinput.PeerID(r.FormValue("publisher"))
	if text := r.FormValue(name); err == nil && text != "" {
		c, err = userinput.CID(text)
	}
	if err != nil {
		api.Error(w, http.StatusBadRequest, "invalid publisher or "+name+": "+err.Error())
	}
	return publisher, c, err == nil
}

func (h *handler) serveOffer(w http.ResponseWriter, r *http.Request) {
	publisher, theirs, ok := parse(w, r, "newest")
	if !ok {
		return
	}
	var o offer
	var err error
	if h.shares(publisher) {
		o.Addrs = h.Store.PublisherAddrs(publisher)
		if o.Head, err = h.headAfter(publisher, theirs); err == nil {
			o.Outcomes, err = h.Cache.Outcomes(publisher)
		}
	}
	if err != nil {
		api.Error(w, http.StatusServiceUnavailable, "cannot read the recent blocks: "+err.Error())
		return
	}
	api.JSON(w, http.StatusOK, o)
}

// headAfter returns the signed head of this indexer's newest advertisement, if that is known to be newer than the client's
// newest one. Otherwise it returns nil.
func (h *handler) headAfter(publisher peer.ID, theirs cid.Cid) ([]byte, error) {
	// A client without advertisements copies the content up to the checkpoint first, because the cache may not have all of it.
	later := !h.Store.ProgressSummary(publisher).Mark.Ad.Defined()
	if theirs.Defined() {
		var err error
		if later, err = h.Store.InChain(publisher, theirs); err != nil {
			return nil, err
		}
	}
	newest, ok, err := h.Store.Newest(publisher)
	if err != nil || !ok || !later || newest.Ad == theirs {
		return nil, err
	}
	head, err := h.Cache.Head(publisher, newest.Ad)
	if errors.Is(err, recent.ErrMissing) {
		return nil, nil
	}
	return head, err
}

func (h *handler) serveBlock(w http.ResponseWriter, r *http.Request) {
	publisher, c, ok := parse(w, r, "cid")
	if !ok {
		return
	}
	var block []byte
	err := recent.ErrMissing
	if h.shares(publisher) {
		block, err = h.Cache.Block(publisher, c)
	}
	switch {
	case errors.Is(err, recent.ErrMissing):
		api.Error(w, http.StatusNotFound, err.Error())
	case err != nil:
		api.Error(w, http.StatusServiceUnavailable, "cannot read the recent blocks: "+err.Error())
	default:
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(block) // the client retries
	}
}

func (h *handler) serveFailed(w http.ResponseWriter, r *http.Request) {
	publisher, _, ok := parse(w, r, "cid")
	if !ok {
		return
	}
	list, err := h.failed.list(publisher)
	if err != nil {
		api.Error(w, http.StatusServiceUnavailable, "cannot read the pending ads: "+err.Error())
		return
	}
	api.JSON(w, http.StatusOK, list)
}
