// Package process lets a frontend notice that an indexer has restarted.
//
// An indexer can return with an empty or older disk, so a report of its content describes only the process that sent it.
// The indexer therefore identifies its process in every response, and the frontend remembers the last ID that it has seen.
package process

import (
	"crypto/rand"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// Header is the response header that carries the ID of the server's process.
const Header = protocol.ProcessHeader

// notifyEvery limits the rate of notifications, because two processes behind one URL look like continual restarts.
const notifyEvery = time.Second

// Handler adds Header, with one random ID, to all responses of h. It also adds the protocol number, because a cache may pass the response
// to any client on to a member.
func Handler(h http.Handler) http.Handler {
	id := []string{rand.Text()[:12]}
	number := []string{protocol.Number}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()[Header] = id
		w.Header()[protocol.Header] = number
		h.ServeHTTP(w, r)
	})
}

// Server records which process has last responded at a base URL. It is safe for concurrent use.
type Server struct {
	path string // of the base URL, with a trailing slash

	id       atomic.Pointer[string] // read for each result of a lookup
	mismatch atomic.Pointer[error]  // the last protocol mismatch; nil once the server has sent the right number

	mu       sync.Mutex
	changed  chan struct{}
	notified time.Time
}

// ID returns the ID in the last response that had one. It returns "" if there was none, or if s is nil.
func (s *Server) ID() string {
	if s == nil {
		return ""
	}
	if id := s.id.Load(); id != nil {
		return *id
	}
	return ""
}

// Mismatch returns an error if the server has another protocol number. It returns nil if s is nil.
func (s *Server) Mismatch() error {
	if s == nil {
		return nil
	}
	if err := s.mismatch.Load(); err != nil {
		return *err
	}
	return nil
}

// Notify makes s signal the channel, without blocking, when one ID replaces another.
func (s *Server) Notify(changed chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed = changed
}

func (s *Server) observe(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.ID()
	if before == id {
		return
	}
	s.id.Store(new(id))
	if before != "" && time.Since(s.notified) >= notifyEvery {
		s.notified = time.Now()
		wait.Wake(s.changed)
	}
}

// Tracker is an http.RoundTripper that records Header for a set of servers. It is safe for concurrent use.
type Tracker struct {
	next http.RoundTripper

	mu     sync.RWMutex
	byURL  map[string]*Server
	byHost map[string][]*Server
}

// Track inserts a Tracker into the transport of a client that is not in use yet. The client must have a Transport.
func Track(client *http.Client) *Tracker {
	t := &Tracker{next: client.Transport}
	client.Transport = t
	return t
}

// Set replaces the set of servers, and returns them by base URL. A URL that stays in the set keeps its Server. Invalid URLs
// are ignored. The caller must not modify the result.
func (t *Tracker) Set(urls []string) map[string]*Server {
	t.mu.Lock()
	defer t.mu.Unlock()
	byURL, byHost := make(map[string]*Server), make(map[string][]*Server)
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil {
			continue
		}
		s := t.byURL[raw]
		if s == nil {
			s = &Server{path: strings.TrimRight(u.Path, "/") + "/"}
		}
		byURL[raw] = s
		byHost[u.Host] = append(byHost[u.Host], s)
	}
	t.byURL, t.byHost = byURL, byHost
	return byURL
}

// Server returns the server with a base URL, or nil if it is not in the set.
func (t *Tracker) Server(url string) *Server {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byURL[url]
}

// RoundTrip implements http.RoundTripper. It records the ID before it returns the response.
func (t *Tracker) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		if s := t.serverOf(r.URL); s != nil && errors.Is(err, protocol.ErrMismatch) {
			s.mismatch.Store(new(err))
		}
		return nil, err
	}
	if id := resp.Header.Get(Header); id != "" {
		if s := t.serverOf(r.URL); s != nil {
			s.mismatch.Store(nil)
			s.observe(id)
		}
	}
	return resp, nil
}

// CloseIdleConnections closes the idle connections of the underlying transport.
func (t *Tracker) CloseIdleConnections() {
	if next, ok := t.next.(interface{ CloseIdleConnections() }); ok {
		next.CloseIdleConnections()
	}
}

// serverOf returns the server whose base URL is the longest prefix of u, or nil. A proxy can serve several below one host.
func (t *Tracker) serverOf(u *url.URL) *Server {
	path := "/" + strings.TrimPrefix(u.Path, "/") // URL.JoinPath omits the slash if the base URL has no path
	t.mu.RLock()
	defer t.mu.RUnlock()
	var best *Server
	for _, s := range t.byHost[u.Host] {
		if strings.HasPrefix(path, s.path) && (best == nil || len(s.path) > len(best.path)) {
			best = s
		}
	}
	return best
}
