package intake

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/store"
)

const (
	MaxRegisterBytes = 1 << 20
	maxRegisterAddrs = 64
	// registerWindow is the maximum difference between the current time and a request's sequence number, which is a
	// Unix time in nanoseconds.
	registerWindow = 48 * time.Hour
	// registerExpiry is the age at which a registered provider that has never published may be evicted to make room for
	// others.
	registerExpiry = 30 * 24 * time.Hour
)

// Register handles POST /register, whose body is a signed peer record with a provider's addresses.
func (in *Receiver) Register(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodPost) {
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxRegisterBytes))
	var rec *peer.PeerRecord
	if err == nil {
		rec, err = ReadRegister(body)
	}
	if err != nil {
		api.Error(w, http.StatusBadRequest, "cannot read register request: "+err.Error())
		return
	}
	now := time.Now()
	if err := in.checkRegister(rec, now); err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	err = in.cfg.Store.Register(rec.PeerID, text.All(rec.Addrs), rec.Seq, uint64(now.Add(-registerExpiry).UnixNano()))
	switch {
	case errors.Is(err, store.ErrOldSequence):
		api.Error(w, http.StatusBadRequest, store.ErrOldSequence.Error())
	case errors.Is(err, store.ErrInvalid):
		api.Error(w, http.StatusBadRequest, err.Error())
	case errors.Is(err, store.ErrTooMany):
		w.Header().Set("Retry-After", "3600")
		api.Error(w, http.StatusServiceUnavailable, store.ErrTooMany.Error())
	case err != nil:
		in.cfg.Log.Error("register request failed", "provider", rec.PeerID, "err", err)
		api.Error(w, http.StatusInternalServerError, "")
	}
}

// ReadRegister decodes the envelope of a peer record, and verifies that the peer itself signed it.
func ReadRegister(body []byte) (*peer.PeerRecord, error) {
	envelope, rec, err := record.ConsumeEnvelope(body, peer.PeerRecordEnvelopeDomain)
	if err != nil {
		return nil, err
	}
	pr, ok := rec.(*peer.PeerRecord)
	if !ok {
		return nil, fmt.Errorf("%T is not a peer record", rec)
	}
	if !pr.PeerID.MatchesPublicKey(envelope.PublicKey) {
		return nil, errors.New("request not signed by provider")
	}
	return pr, nil
}

// checkRegister validates a request, except for replays, which the store detects. The error texts match storetheindex.
func (in *Receiver) checkRegister(rec *peer.PeerRecord, now time.Time) error {
	switch {
	case rec.Seq < uint64(now.Add(-registerWindow).UnixNano()):
		return errors.New("sequence too small")
	case rec.Seq > uint64(now.Add(registerWindow).UnixNano()):
		return errors.New("sequence is in the future")
	case len(rec.Addrs) == 0:
		return errors.New("missing address")
	case len(rec.Addrs) > maxRegisterAddrs:
		return fmt.Errorf("%d addresses, at most %d", len(rec.Addrs), maxRegisterAddrs)
	case !in.cfg.Policy.Allowed(rec.PeerID):
		return errors.New("peer not allowed by policy")
	case in.cfg.Store.Frozen():
		return errors.New("indexer is frozen")
	}
	return nil
}
