package frontend

import (
	"sync"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/fanout"
)

// backendSet holds one find client for each server, so that a multiplexed connection lasts as long as its server is in
// the pool. The zero value is an empty set. It is safe for concurrent use.
type backendSet struct {
	mu      sync.Mutex
	clients map[string]*find.Client // by find URL
}

// client returns the client for a URL. If there is none yet, it calls the given function to create one.
func (s *backendSet) client(url string, create func(url string) (*find.Client, error)) (*find.Client, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.clients[url]; c != nil {
		return c, nil
	}
	c, err := create(url)
	if err != nil {
		return nil, err
	}
	if s.clients == nil {
		s.clients = make(map[string]*find.Client)
	}
	s.clients[url] = c
	return c, nil
}

// keepOnly closes the clients that none of the backends uses, and reports whether there were any. Lookups that are
// still waiting on a closed connection are retried over HTTP.
func (s *backendSet) keepOnly(backends []fanout.Backend) bool {
	used := make(map[find.Finder]bool, len(backends))
	for _, b := range backends {
		used[b.Finder] = true
	}
	var unused []*find.Client
	s.mu.Lock()
	for url, c := range s.clients {
		if !used[c] {
			unused = append(unused, c)
			delete(s.clients, url)
		}
	}
	s.mu.Unlock()
	for _, c := range unused {
		_ = c.Close() // it never fails
	}
	return len(unused) > 0
}
