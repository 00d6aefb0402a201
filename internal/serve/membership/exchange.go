package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// This file has both sides of the exchange of directories.

const (
	membersPath = "/signpost/members"
	rotatePath  = membersPath + "/rotate"
	// maxMessage limits the size of a request or a response.
	maxMessage = 4 << 20
	// maxExchanges limits the number of concurrent exchanges.
	maxExchanges = 64
)

// request is the body of a POST to membersPath.
type request struct {
	Digest  string        // of the caller's directory
	Entries poolstate.Set `json:",omitempty"` // to merge
	// WantSecret asks for the index secret. CallBack asks the server to check that it reaches the caller at this address.
	WantSecret bool   `json:",omitzero"`
	CallBack   string `json:",omitempty"`
	// Joining is set with CallBack by a new machine, which can in turn confirm the server's address.
	Joining bool `json:",omitzero"`
	// Probe asks the server whether it reaches this machine.
	Probe peer.ID `json:",omitempty"`
}

type response struct {
	ID          peer.ID
	Process     string
	Entries     poolstate.Set `json:",omitempty"` // the whole directory, if it differs from the caller's
	Silence     []silence     `json:",omitempty"` // of the assigners
	IndexSecret []byte        `json:",omitempty"`
	Index       string        `json:",omitempty"` // the fingerprint of the index secret, if the server has one
	MayFound    bool          `json:",omitzero"`  // the server has found itself in its Config.Join
	Restored    bool          `json:",omitzero"`  // its data is from a snapshot; set only with MayFound
	Reached     bool          `json:",omitzero"`  // the answer to request.Probe
	// AwaitsUpgrade is true while the server waits for the other machines to get its release.
	AwaitsUpgrade bool `json:",omitzero"`
}

// silence is the time since any machine is known to have reached another.
type silence struct {
	ID      peer.ID
	Seconds float64
}

// exchange sends one request, and merges the entries of the response.
func (m *Member) exchange(ctx context.Context, address string, req request) (resp response, err error) {
	req.Digest = m.Directory().digest
	if err := post(ctx, m.exchanges, address, membersPath, req, &resp); err != nil {
		if errors.Is(err, ErrRemoved) {
			m.expulsion.Store(&err)
		}
		return resp, err
	}
	// One token can found two pools, if a machine loses its disk while it reaches no other.
	if own := m.fingerprint(); own != "" && resp.Index != "" && resp.Index != own {
		return response{}, errOtherIndex
	}
	return resp, m.merge(resp.Entries)
}

// exchangeWithin is like exchange, with a timeout.
func (m *Member) exchangeWithin(ctx context.Context, timeout time.Duration, address string, req request) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return m.exchange(ctx, address, req)
}

// post sends a request to a pool port. Its errors omit the URL, because users know only the address.
func post(ctx context.Context, hc *http.Client, address, path string, body, answer any) error {
	server, err := fetch.At("https://"+address, hc, "")
	if err != nil {
		return err
	}
	_, err = server.Do(ctx, fetch.Ask{Method: http.MethodPost, Path: path, Body: body, Limit: maxMessage}, answer)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err
	}
	switch {
	case fetch.StatusOf(err) != http.StatusGone:
		return err
	case fetch.RefusalOf(err) == fetch.Displaced:
		return fmt.Errorf("%w; because it was only replaced, it can also keep its data and join with the current token", ErrRemoved)
	}
	return ErrRemoved
}

// isMismatch reports whether an exchange has failed because the other machine has another protocol number.
func isMismatch(err error) bool { return errors.Is(err, protocol.ErrMismatch) }

// serveMembers handles a request.
func (m *Member) serveMembers(w http.ResponseWriter, r *http.Request) {
	var req request
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxMessage)).Decode(&req); err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	caller, _ := identityOf(r.TLS)
	if r.Header.Get(protocol.Header) == protocol.Number {
		m.upgrade.note(caller)
	}
	if req.WantSecret && (m.listedAddress() == "" || m.upgrade.isWaiting()) {
		api.Error(w, http.StatusServiceUnavailable, "this machine has not joined the pool yet")
		return
	}
	if req.CallBack != "" {
		if err := m.callBack(r, req); err != nil {
			api.Error(w, http.StatusConflict, fmt.Sprintf("the pool cannot reach this machine at %s: %v; "+
				"open that port, or give the right address with --advertise", req.CallBack, err))
			return
		}
	}
	if err := m.merge(req.Entries); err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	if len(req.Entries) > 0 && m.running.Load() {
		_ = m.persist() // Run tries again, and logs the error
	}
	d := m.Directory()
	if caller != m.id && r.Host == m.listedAddress() {
		m.lastReached.Store(new(time.Now()))
	}
	resp := response{
		ID: m.id, Process: m.process, Silence: m.contacts.silence(d.Assigners), Index: m.fingerprint(), MayFound: m.mayFound.Load(),
		AwaitsUpgrade: m.upgrade.isWaiting(),
	}
	if probed, ok := d.Machine(req.Probe); ok {
		there, _ := m.exchangeWithin(r.Context(), exchangeTimeout, probed.Address, request{})
		resp.Reached = there.ID == probed.ID
	}
	resp.Restored = resp.MayFound && len(d.Machines) == 0 && m.cfg.isRestored()
	if req.Digest != d.digest {
		resp.Entries = d.entries
	}
	if req.WantSecret {
		resp.IndexSecret = m.IndexSecret()
	}
	api.JSON(w, http.StatusOK, resp)
}

// Rotation is the result of replacing the join token.
type Rotation struct {
	// Accepted has the addresses of all machines that get the new token from the pool. Unreached has those of them that have not
	// responded, and still accept the old token. Separate has the assigners that need a copy of the file.
	Accepted, Unreached, Separate []string
}

// serveRotation replaces the join token.
func (m *Member) serveRotation(w http.ResponseWriter, r *http.Request) {
	m.exchangeWithAll(r.Context(), m.Directory().others(m.id)) // a recent removal or rotation must not be missed
	unreached, err := m.commit(r.Context(), tokenEntries(m.Directory().token.next()))
	if err != nil {
		api.Error(w, http.StatusInternalServerError, err.Error())
		return
	}
	m.cfg.Log.Info("the join token was replaced on request")
	var result Rotation
	for _, machine := range m.Directory().Machines {
		if machine.Indexer {
			result.Accepted = append(result.Accepted, machine.Address)
		} else if machine.ID != m.id {
			result.Separate = append(result.Separate, machine.Address)
		}
	}
	for _, machine := range unreached {
		if machine.Indexer {
			result.Unreached = append(result.Unreached, machine.Address)
		}
	}
	api.JSON(w, http.StatusOK, result)
}
