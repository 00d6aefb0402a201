package membership

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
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
}

type response struct {
	ID          peer.ID
	Process     string
	Entries     poolstate.Set `json:",omitempty"` // the whole directory, if it differs from the caller's
	Silence     []silence     `json:",omitempty"` // of the assigners
	IndexSecret []byte        `json:",omitempty"`
}

// silence is the time since any machine is known to have reached another.
type silence struct {
	ID      peer.ID
	Seconds float64
}

// exchange sends one request, and merges the entries of the response.
func (m *Member) exchange(ctx context.Context, address string, req request) (resp response, err error) {
	req.Digest = m.Directory().digest
	if err := post(ctx, m.http, address, membersPath, req, &resp); err != nil {
		if errors.Is(err, ErrRemoved) {
			m.expelled.Store(true)
		}
		return resp, err
	}
	return resp, m.merge(resp.Entries)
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
	if fetch.StatusOf(err) == http.StatusGone {
		return ErrRemoved
	}
	return err
}

// serveMembers handles a request.
func (m *Member) serveMembers(w http.ResponseWriter, r *http.Request) {
	var req request
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxMessage)).Decode(&req); err != nil {
		api.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	if _, listed := m.Directory().Machine(m.id); !listed && (req.WantSecret || req.CallBack != "") {
		api.Error(w, http.StatusServiceUnavailable, "this machine has not joined the pool yet")
		return
	}
	if req.CallBack != "" {
		if err := m.callBack(r, req.CallBack); err != nil {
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
	resp := response{ID: m.id, Process: m.process, Silence: m.contacts.silence(d.Assigners)}
	if req.Digest != d.digest {
		resp.Entries = d.entries
	}
	if req.WantSecret {
		resp.IndexSecret = m.IndexSecret()
	}
	api.JSON(w, http.StatusOK, resp)
}

// callBack checks that the sender of a request listens at an address. If this machine has been alone, it also learns its own
// address from the request.
func (m *Member) callBack(r *http.Request, address string) error {
	address, err := ParseAddress(address)
	if err != nil {
		return err
	}
	conn, err := m.DialPool(r.Context(), "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	caller, _ := identityOf(r.TLS) // the pool port has accepted it
	if listener, _ := identityOf(new(conn.(*tls.Conn).ConnectionState())); listener != caller {
		return errors.New("another member responds there")
	}
	reached := addrPortOf(r.Context().Value(http.LocalAddrContextKey).(net.Addr))
	if len(m.Directory().Machines) > 1 || !m.cfg.choosesAddress() || !m.cfg.Host.Network().IsRoutable(reached.Addr()) {
		return nil
	}
	m.moveMu.Lock()
	defer m.moveMu.Unlock()
	m.setAddress(reached.String())
	return m.merge(m.Directory().registration(m.Self(), m.cfg.Settings))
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
	unreached, err := m.publish(r.Context(), tokenEntries(m.Directory().token.next()))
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
