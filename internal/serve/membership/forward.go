package membership

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"time"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/network/mount"
	"github.com/signpost-index/signpost/internal/network/redact"
)

// announceTimeout is how long an announce waits for one assigner before it is sent to the other.
const announceTimeout = 3 * time.Second

// Announces returns a handler that passes requests to the public API of an assigner, on this machine or another.
func (m *Member) Announces() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.Header.Set(mount.PublicHeader, "true")
		forwarder{m, Assigner}.ServeHTTP(w, r)
	})
}

// forwarder passes requests to a service of the first assigner that responds.
type forwarder struct {
	m       *Member
	service Service
}

var errVacant = errors.New("it has not accepted the request")

func (f forwarder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, message.MaxMessageBytes)) // admin requests have the same limit
	if err != nil {
		status := http.StatusBadRequest
		if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
			status = http.StatusRequestEntityTooLarge
		}
		api.Error(w, status, redact.ReadError(err))
		return
	}
	assigners := f.m.Directory().AssignerMachines()
	if len(assigners) > 1 && f.m.contacts.isFailing(assigners[0].ID) {
		slices.Reverse(assigners)
	}
	for i, a := range assigners {
		attempt := r.Clone(r.Context())
		attempt.Body, attempt.ContentLength, attempt.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
		if a.ID == f.m.id {
			if f.m.points[f.service].TryServe(w, attempt) {
				return
			}
			continue
		}
		if f.service == Operator && f.isSilent(r.Context(), a) {
			continue
		}
		err := f.proxy(w, attempt, a, i < len(assigners)-1)
		if err == nil {
			return
		}
		if !f.mayRepeat(r, err) {
			api.Error(w, http.StatusBadGateway, "the assigner has not responded, but may have carried out the request: "+err.Error())
			return
		}
	}
	w.Header().Set("Retry-After", "5")
	api.Error(w, http.StatusServiceUnavailable,
		"no assigner responds: this machine is cut off, or the assigners are down; a machine takes over that role within a minute")
}

// The timeouts of isSilent, for a machine that has responded to the last exchange and for one that has not.
const (
	probeTimeout        = 3 * time.Second
	failingProbeTimeout = time.Second
)

// isSilent reports whether an exchange with a machine times out. An operator's request cannot have a short timeout itself, because it may
// take long, and must not be repeated once it is sent.
func (f forwarder) isSilent(ctx context.Context, to Machine) bool {
	timeout := probeTimeout
	if f.m.contacts.isFailing(to.ID) {
		timeout = failingProbeTimeout
	}
	_, err := f.m.exchangeWithin(ctx, timeout, to.Address, request{})
	failure, ok := errors.AsType[net.Error](err)
	return ok && failure.Timeout()
}

// proxy passes a request to another machine. If it returns an error, it has written nothing.
func (f forwarder) proxy(w http.ResponseWriter, r *http.Request, to Machine, hasFallback bool) (err error) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	timer := time.AfterFunc(announceTimeout, cancel)
	defer timer.Stop()
	if f.service != Assigner || !hasFallback {
		timer.Stop()
	}
	proxy := &httputil.ReverseProxy{
		Transport: f.m.http.Transport,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.SetURL(&url.URL{Scheme: "https", Host: to.Address, Path: string(f.service)})
			p.Out.Header.Del("Authorization")
			// The proxy drops any header that the client names in Connection.
			p.Out.Header[mount.PublicHeader] = r.Header[mount.PublicHeader]
		},
		ModifyResponse: func(resp *http.Response) error {
			timer.Stop()
			if resp.Header.Get(mount.VacantHeader) != "" {
				return errVacant
			}
			return nil
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, failure error) { err = failure },
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
	return err
}

// mayRepeat reports whether a request that has failed may be sent to the other assigner. An operator's command must not be carried
// out twice.
func (f forwarder) mayRepeat(r *http.Request, err error) bool {
	failed, isNetwork := errors.AsType[*net.OpError](err)
	unsent := errors.Is(err, errVacant) || isDistrust(err) || isNetwork && failed.Op == "dial"
	return unsent || f.service == Assigner || r.Method == http.MethodGet
}
