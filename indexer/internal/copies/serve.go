package copies

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/gob"
	"errors"
	"io"
	"log/slog"
	"math"
	"net/http"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

// maxServed is the maximum number of copies served concurrently. Each of them scans the entire index.
const maxServed = 4

// Handler serves an indexer's content to the other indexers of its pool.
type Handler struct {
	Store *store.Store
	Self  peer.ID
	Token string // bearer token, derived from the pool's index secret
	// Offers reads the provider registry and returns a function that describes how another indexer can resume a
	// publisher's chain. That function returns nil if this indexer has no progress for the publisher.
	Offers func() func(peer.ID) *admin.Offer
	// CurrentFor returns the value of the field Part.CurrentFor for a requested part. The function may be nil.
	CurrentFor func(Part) time.Duration
	// Incomplete reports whether the store has lost content, although an operator has marked it as complete; see
	// admin.Coverage.Incomplete. The function may be nil.
	Incomplete func() bool
	// Bytes returns the size of the whole store, for Answer.Bytes. The function may be nil.
	Bytes func() int64
	// Silence returns how long a publisher has been unresponsive, for ReadPoint.Silent. The function may be nil.
	Silence func(publisher peer.ID) time.Duration
	Log     *slog.Logger
	// Ended is closed when the indexer stops.
	Ended <-chan struct{}

	mu      sync.Mutex
	process string                  // see mergeFrame.Process
	served  map[peer.ID]*servedCopy // running copies, by requesting indexer; guarded by mu
}

type servedCopy struct {
	progress *Progress
	abort    context.CancelFunc
}

// Served returns the progress of the copies that this indexer is serving.
func (h *Handler) Served() (all []admin.Copy) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.served {
		all = append(all, c.progress.Now())
	}
	return all
}

// ServeHTTP serves a gob-encoded Request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if !api.Method(w, r, http.MethodPost) {
		return
	}
	if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+h.Token)) != 1 {
		api.Error(w, http.StatusUnauthorized,
			"copying content requires this pool's index secret: start the indexer with --index-secret FILE")
		return
	}
	var q Request
	if err := gob.NewDecoder(io.LimitReader(r.Body, maxRequest)).Decode(&q); err != nil {
		api.Error(w, http.StatusBadRequest, "invalid copy request: "+err.Error())
		return
	}
	ctx, abort := context.WithCancel(r.Context())
	defer abort()
	control := http.NewResponseController(w)
	// Expire the write deadline on cancellation, to interrupt a blocked write.
	stop := context.AfterFunc(ctx, func() { _ = control.SetWriteDeadline(time.Unix(1, 0)) })
	defer stop()
	enc, begun := gob.NewEncoder(w), false
	err := h.answer(ctx, q, abort, func(f frame) error {
		// Extend the write deadline before checking ctx. In the opposite order, the extension could overwrite the
		// expired deadline that an abort sets.
		_ = control.SetWriteDeadline(time.Now().Add(stallTimeout))
		select {
		case <-h.Ended:
			return errors.New("the indexer is stopping")
		case <-ctx.Done():
			return ctx.Err()
		default:
		}
		begun = true
		if err := enc.Encode(f); err != nil || !q.Ask || f.Has != nil {
			return err
		}
		// This is a keep-alive frame. Flush it, because it would not reach the target while it stays in the buffer.
		return control.Flush()
	})
	if err != nil && begun { // the client detects the failure from the missing final frame
		h.Log.Info("copy to another indexer interrupted", "to", q.From, "err", err)
		panic(http.ErrAbortHandler)
	} else if err != nil {
		w.Header().Set("Retry-After", "10")
		api.Error(w, http.StatusServiceUnavailable, err.Error())
	}
}

// admit registers a copy that is served to the given target indexer, and returns the function that unregisters the copy.
//
// If an earlier copy to the same target is still running, admit aborts that copy. A target runs one copy at a time, so it must have
// abandoned the earlier one, perhaps after losing the connection. The abandoned copy would otherwise count toward maxServed until a write
// times out.
func (h *Handler) admit(to peer.ID, c *servedCopy) (release func(), err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if previous := h.served[to]; previous != nil {
		previous.abort()
	} else if len(h.served) == maxServed {
		return nil, errors.New("too many indexers are copying from this one; try again later")
	}
	if h.served == nil {
		h.served = make(map[peer.ID]*servedCopy)
	}
	h.served[to] = c
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.served[to] == c {
			delete(h.served, to)
		}
	}, nil
}

// answer sends the response frames for q. Calling abort must make send fail.
func (h *Handler) answer(ctx context.Context, q Request, abort context.CancelFunc, send func(frame) error) error {
	if q.Lost != nil {
		return h.sendLost(ctx, *q.Lost, send)
	}
	if q.Merge != nil {
		return h.sendMerge(ctx, q, abort, send)
	}
	for id, to := range q.Taken {
		if err := h.Store.Bulk.OffChainCopied(id, to); err != nil {
			return err
		}
	}
	keepAlive := q.keepAlive(send)
	has, err := h.availableParts(q.Parts, keepAlive)
	if err != nil {
		return err
	}
	if q.Room > 0 {
		if err := h.fit(&has, q.Room, func() error { return send(frame{}) }); err != nil {
			return err
		}
	}
	if q.Ask || len(has.Parts) == 0 {
		return send(frame{Has: &has})
	}
	p := NewProgress(h.Self, q.From, len(has.Parts))
	release, err := h.admit(q.From, &servedCopy{p, abort})
	if err != nil {
		return err
	}
	defer release()
	h.Log.Info("another indexer copies content", "to", q.From, "publishers", len(has.Parts))
	ids := &idSet{}
	until := uint64(0)
	if err = send(frame{Has: &has}); err == nil {
		until, err = h.sendRecords(q, has.Parts, ids, p, send)
	}
	if err == nil && ids.n > 0 {
		err = h.sendPostings(q.Hash, ids, maxScanWorkers, p, send)
	}
	if err == nil {
		has, err = h.availableParts(q.Parts, keepAlive) // check again, because content may have been removed during the copy
	}
	if err == nil {
		err = send(frame{Has: &has})
	}
	if err == nil && until == math.MaxUint64 {
		err = h.sendLedger(has.Parts, send)
	}
	if err != nil {
		return err
	}
	return send(frame{End: true})
}

// keepAlive returns a function that sends an empty frame if one is due.
func (q Request) keepAlive(send func(frame) error) func() error {
	last := time.Now()
	return func() error {
		if q.KeepAlive <= 0 || time.Since(last) < q.KeepAlive {
			return nil
		}
		last = time.Now()
		return send(frame{})
	}
}

func byPublisher(parts []Part) map[peer.ID]Part {
	of := make(map[peer.ID]Part, len(parts))
	for _, p := range parts {
		of[p.Publisher] = p
	}
	return of
}

// sendLedger sends the stored outcome (ledger entry) of each advertisement in the given chain parts.
func (h *Handler) sendLedger(parts []Part, send func(frame) error) (err error) {
	of := byPublisher(parts)
	want := func(publisher peer.ID, pos uint64) bool {
		p, ok := of[publisher]
		return ok && p.HasAd(pos)
	}
	for key, more := []byte(nil), true; more && err == nil; more = key != nil {
		var f frame
		if f.Ledger, key, err = h.Store.Bulk.LedgerOf(nil, want, key, recordsAtOnce); err == nil {
			err = send(f)
		}
	}
	return err
}

// sendRecords sends the records of one pass and adds their IDs to ids. It returns the first record ID after the pass,
// or math.MaxUint64 if this is the last pass.
func (h *Handler) sendRecords(q Request, parts []Part, ids *idSet, progress *Progress, send func(frame) error) (until uint64, err error) {
	of := byPublisher(parts)
	want := func(publisher peer.ID, first, last uint64) bool {
		p, ok := of[publisher]
		return ok && p.Has(first, last)
	}
	told := make(map[peer.ID]store.ProviderView)
	for next := q.Record; until == 0; {
		var f frame
		if f.Records, next, err = h.Store.Bulk.RecordsOf(nil, want, next, recordsAtOnce); err != nil {
			return 0, err
		}
		for _, r := range f.Records {
			for _, id := range r.IDs {
				ids.add(id)
			}
			err := h.addProvider(&f, r, told)
			if err == nil && len(f.Providers) == providersAtOnce {
				err, f.Providers = send(frame{Providers: f.Providers}), nil
			}
			if err != nil {
				return 0, err
			}
		}
		switch {
		case q.Until != 0 && (next == 0 || next >= q.Until): // a resumed pass keeps its original range of record IDs
			until = q.Until
		case next == 0:
			until = math.MaxUint64
		case q.Until == 0 && q.isFilledBy(ids):
			until = next
		}
		if until != 0 {
			f.Until, f.EndID = until, h.Store.Bulk.NextID()
			progress.setPass(q.Record, f.Until, f.EndID)
		}
		if err := send(f); err != nil {
			return 0, err
		}
	}
	return until, nil
}

// isFilledBy reports whether a pass has as many record IDs as the target can map.
func (q Request) isFilledBy(ids *idSet) bool {
	if q.MapBytes > 0 {
		return ids.mapBytes >= q.MapBytes
	}
	return ids.n >= min(cmp.Or(q.Most, maxRecords), maxRecords)
}

// addProvider adds to f the provider information that is needed to serve the record r:
//   - The provider's addresses and chain-level extended providers. These are sent only once per provider, which
//     sentProviders tracks.
//   - The extended providers of the record's context.
func (h *Handler) addProvider(f *frame, r store.StoredRecord, sentProviders map[peer.ID]store.ProviderView) (err error) {
	view, known := sentProviders[r.Provider]
	p := store.Provider{ID: r.Provider, Publisher: r.Publisher}
	if !known {
		if view, err = h.Store.ProviderView(r.Provider); err != nil {
			return err
		}
		sentProviders[r.Provider] = view
		p.Addrs, p.Extended = view.Addrs, view.Chain
	}
	if view.Contextual && len(r.ContextID) > 0 {
		_, set, err := h.Store.Extended(r.Provider, r.ContextID)
		if err != nil {
			return err
		}
		if set != nil {
			p.Contextual = []store.ContextualSet{{ContextID: r.ContextID, ExtendedSet: *set}}
		}
	}
	if !known || p.Contextual != nil {
		f.Providers = append(f.Providers, p)
	}
	return nil
}
