package replication

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/gob"
	"encoding/hex"
	"errors"
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store"
)

// Handler serves the paths below Prefix to the other members. Its connections and scans end with ctx.
func (m *Member) Handler(ctx context.Context) http.Handler {
	copies := m.cfg.Store.Copies
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+streamPath, m.serveStream)
	mux.HandleFunc(detourPath+"{member}"+Prefix+"{call}", m.serveDetour)
	mux.HandleFunc("POST "+reportsPath, serveCall(m.reportsOf))
	mux.HandleFunc("POST "+deletePath, serveCall(m.serveDeletion))
	mux.HandleFunc("POST "+postingsPath, m.serveScan)
	mux.HandleFunc("POST "+numbersPath, serveCall(func(ctx context.Context, r pageRequest) (any, error) {
		return copies.Numbers(ctx, r.Segment, r.After)
	}))
	mux.HandleFunc("POST "+itemsPath, serveCall(func(ctx context.Context, r pageRequest) (any, error) {
		return copies.Items(ctx, r.Segment, r.After)
	}))
	m.handleNaming(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+m.token)) != 1 {
			api.Error(w, http.StatusUnauthorized, "replication requires this pool's index secret: start with --index-secret FILE")
			return
		}
		request, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		mux.ServeHTTP(w, r.WithContext(request))
	})
}

// serveCall returns a handler for a request and a response that are one message each.
func serveCall[Request any](call func(context.Context, Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if err := newDecoder(r.Body).decode(&request); err != nil {
			api.Error(w, http.StatusBadRequest, "invalid request: "+err.Error())
			return
		}
		response, err := call(r.Context(), request)
		switch {
		case errors.Is(err, store.ErrInvalid):
			api.Error(w, http.StatusBadRequest, err.Error())
		case err != nil:
			api.Error(w, http.StatusServiceUnavailable, err.Error())
		default:
			_ = gob.NewEncoder(w).Encode(response) // the caller notices an incomplete response
		}
	}
}

// reportsOf reads the store again for each request, because a drop relies on reports that are newer than its withdrawal.
func (m *Member) reportsOf(_ context.Context, publishers []peer.ID) (any, error) {
	if len(publishers) > perMessage {
		return nil, store.ErrInvalid
	}
	response := reports{ID: m.cfg.Self, Zone: m.cfg.Zone, IsDamaged: m.cfg.IsDamaged(), Reports: make([]segment.Report, len(publishers))}
	response.Silences, response.Addrs = make(map[peer.ID]time.Duration), make(map[peer.ID][]string)
	for i, publisher := range publishers {
		if silence := m.cfg.Liveness.Silence(publisher); silence > 0 {
			response.Silences[publisher] = silence
		}
		if m.role(publisher) == 0 {
			continue // the store may be about to delete what it still has
		}
		response.Addrs[publisher] = m.cfg.Store.PublisherAddrs(publisher)
		var err error
		if response.Reports[i], err = m.logs.Report(publisher); err != nil {
			return nil, err
		}
	}
	return response, nil
}

func (m *Member) serveStream(w http.ResponseWriter, r *http.Request) {
	follower, err := userinput.PeerID(r.URL.Query().Get("from"))
	if err != nil || r.Header.Get("Upgrade") != streamProtocol {
		api.Error(w, http.StatusUpgradeRequired, "want the caller's peer ID, and Upgrade: "+streamProtocol)
		return
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		api.Error(w, http.StatusInternalServerError, "this connection cannot be upgraded")
		return
	}
	defer conn.Close()
	response := "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + streamProtocol + "\r\n" +
		protocol.Header + ": " + protocol.Number + "\r\n\r\n"
	_, err = conn.Write([]byte(response))
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	if err == nil {
		err = m.serveFeed(r.Context(), follower, conn, buffered.Reader)
	}
	m.cfg.Log.Debug("another member has stopped following this one", "member", follower, "err", err)
}

// tokenOf returns the token with which an indexer proves that it knows the pool's index secret. The proof is required because copied
// hashes are valid only in a store with the same secret.
func tokenOf(secret []byte) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("signpost copy"))
	return hex.EncodeToString(mac.Sum(nil))
}
