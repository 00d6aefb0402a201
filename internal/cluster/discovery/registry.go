package discovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
)

// Registry holds the assigners that have sent heartbeats to one indexer. The zero value is empty.
// It is safe for concurrent use.
type Registry struct {
	mu      sync.Mutex
	entries []entry // oldest heartbeat first
}

type entry struct {
	Assigner
	heard time.Time
}

// ServeHTTP serves the list, and ignores heartbeats. It does not check the caller.
func (reg *Registry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if api.Method(w, r, http.MethodGet) {
		w.Header().Set("Cache-Control", "no-store")
		api.JSON(w, http.StatusOK, reg.list(time.Now()))
	}
}

// AdminHandler records heartbeats and serves the list. It must be installed behind the admin API's authentication.
func (reg *Registry) AdminHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(Header) != "" {
			if admin.RightOf(r) != admin.MayAct {
				admin.WriteError(w, admin.ErrForbidden)
				return
			}
			a, err := parseHeartbeat(r)
			if err != nil {
				admin.WriteError(w, fmt.Errorf("%w: header %s: %w", admin.ErrBadRequest, Header, err))
				return
			}
			reg.add(a, time.Now())
		}
		reg.ServeHTTP(w, r)
	})
}

func parseHeartbeat(r *http.Request) (Assigner, error) {
	var a Assigner
	if err := json.Unmarshal([]byte(r.Header.Get(Header)), &a); err != nil {
		return a, err
	}
	if !a.Valid() || a.ID == "" {
		return a, errors.New("want an ID, an HTTP URL, a role and a state")
	}
	u, err := url.Parse(a.URL)
	if err != nil {
		return a, err
	}
	if ip, err := netip.ParseAddr(u.Hostname()); err == nil && ip.IsUnspecified() {
		host, _, err := net.SplitHostPort(r.RemoteAddr)
		if err != nil {
			return a, err
		}
		u.Host = net.JoinHostPort(host, u.Port())
		a.URL = u.String()
	}
	return a, nil
}

// add records a heartbeat. It replaces earlier entries with the same identity or URL.
func (reg *Registry) add(a Assigner, now time.Time) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	overtaken := slices.ContainsFunc(reg.entries, func(e entry) bool {
		return e.Is(a) && e.State == Stopped && now.Sub(e.heard) < HeartbeatInterval/4
	})
	if overtaken { // this heartbeat was sent before the shutdown but arrived after it
		return
	}
	reg.entries = slices.DeleteFunc(reg.entries, func(e entry) bool { return e.Is(a) || e.URL == a.URL })
	reg.entries = append(reg.entries, entry{a, now})
	reg.entries = reg.entries[max(len(reg.entries)-Max, 0):]
}

func (reg *Registry) list(now time.Time) []Assigner {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	var list []Assigner
	for _, e := range reg.entries {
		e.SilentSeconds = now.Sub(e.heard).Round(time.Millisecond).Seconds()
		list = append(list, e.Assigner)
	}
	return append([]Assigner{}, Merge(list)...) // never null in JSON
}
