package frontend

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// This file discovers assigners that the configuration does not name. The frontend learns of them only from servers
// that it already trusts: its known assigners and its indexers. Package discovery explains how those servers
// authenticate an assigner.

// indexersPerRound is the number of indexers that one round of discovery asks for their list of assigners.
const indexersPerRound = 8

// discover updates the discovered assigners, and reports whether there are new ones. It must not be called
// concurrently.
func (s *assignerSet) discover(ctx context.Context) bool {
	// Each assigner reports the assigners that it knows, including itself. While a configured assigner responds, ignore
	// the reports of discovered assigners. Otherwise a discovered assigner that has moved to another pool would never
	// be dropped, because it keeps reporting itself.
	links := s.configured
	if !slices.ContainsFunc(statesOf(links), assignerState.responds) {
		links = s.links()
	}
	var named []discovery.Assigner
	for _, a := range links {
		if state := a.state(); state.responds() && len(state.pool.Assigners) > 0 {
			self := state.pool.Assigners[0]
			self.URL = a.url() // this URL is known to work
			named = slices.Concat([]discovery.Assigner{self}, named, state.pool.Assigners[1:])
		}
	}
	if !slices.ContainsFunc(statesOf(s.links()), assignerState.active) {
		named = slices.Concat(named, s.askIndexers(ctx), s.saved)
	}
	named = normalizeAssigners(named)
	s.save(named)
	return s.setDiscovered(named)
}

// normalizeAssigners removes invalid, duplicate and stopped assigners from a list. Of several entries with the same
// identity or URL, it keeps the first. It also resets the fields that change frequently, so that lists can be compared.
func normalizeAssigners(named []discovery.Assigner) []discovery.Assigner {
	var all []discovery.Assigner
	for _, a := range named {
		repeated := slices.ContainsFunc(all, func(b discovery.Assigner) bool {
			return b.URL == a.URL || a.ID != "" && b.Is(a)
		})
		if a.Valid() && !repeated && len(all) < discovery.Max {
			all = append(all, a)
		}
	}
	all = slices.DeleteFunc(all, func(a discovery.Assigner) bool { return a.State == discovery.Stopped })
	for n := range all {
		all[n].State, all[n].SilentSeconds = discovery.Active, 0
	}
	return all
}

// askIndexers returns the assigners that a random sample of the indexers knows.
func (s *assignerSet) askIndexers(ctx context.Context) []discovery.Assigner {
	ctx, cancel := context.WithTimeout(ctx, holdingsTimeout)
	defer cancel()
	lists, _ := fetch.All(s.sampleOfIndexers(), indexersPerRound, func(ix adstatus.Indexer) ([]discovery.Assigner, error) {
		server, err := fetch.At(ix.Find, s.http, "")
		if err != nil {
			return nil, err
		}
		return discovery.List(ctx, server)
	})
	return discovery.Merge(lists...)
}

// setDiscovered replaces the discovered assigners with the given list, leaving out assigners that are already
// configured. It reports whether any assigner is new.
func (s *assignerSet) setDiscovered(named []discovery.Assigner) (added bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var links []*assignerLink
	for _, want := range named {
		configured := slices.ContainsFunc(s.configured, func(a *assignerLink) bool {
			state := a.state()
			return a.url() == want.URL || want.ID != "" && state.responds() && state.pool.identity() == want.Identity()
		})
		if configured {
			continue
		}
		n := slices.IndexFunc(s.discovered, func(a *assignerLink) bool { return a.url() == want.URL && a.identity == want.Identity() })
		if n >= 0 {
			s.discovered[n].listedAt = time.Now()
			links = append(links, s.discovered[n])
			continue
		}
		server, err := fetch.At(want.URL, s.http, "")
		if err != nil {
			continue
		}
		a := &assignerLink{server: server, identity: want.Identity(), listedAt: time.Now()}
		if a.url() != want.URL { // not in canonical form, so the next round would not recognize it
			continue
		}
		s.log.Info("assigner discovered", "assigner", want.URL, "role", want.Role)
		links, added = append(links, a), true
	}
	for _, a := range s.discovered {
		switch {
		case slices.Contains(links, a):
		// This assigner is no longer listed, but keep it for a while if it still responds. The other assigner, which
		// used to list it, may have just restarted and not have heard from it yet.
		case a.state().responds() && time.Since(a.listedAt) < failoverGrace:
			links = append(links, a)
		case a.stop != nil:
			a.stop()
		}
	}
	s.discovered = links
	return added
}

// savedAssigners is the content of the file that remembers assigners across restarts.
type savedAssigners struct {
	// Configured holds the URLs of --assigner when the file was written. If the flag has changed since, the frontend
	// may now belong to another pool, so the saved list is ignored.
	Configured []string
	Assigners  []discovery.Assigner
}

func assignersFile(dir string) string {
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, "assigners.json")
}

func (s *assignerSet) configuredURLs() []string {
	var urls []string
	for _, a := range s.configured {
		urls = append(urls, a.url())
	}
	return urls
}

// load returns the assigners that the frontend knew before its restart.
func (s *assignerSet) load() []discovery.Assigner {
	if s.file == "" {
		return nil
	}
	var saved savedAssigners
	if err := durable.ReadJSON(s.file, &saved); err != nil {
		s.log.Warn("ignoring the saved list of assigners", "err", err)
		return nil
	}
	if slices.Equal(saved.Configured, s.configuredURLs()) {
		s.saved = normalizeAssigners(saved.Assigners)
	}
	return s.saved
}

// save remembers the assigners, and writes them to disk if they have changed.
func (s *assignerSet) save(named []discovery.Assigner) {
	if slices.Equal(named, s.saved) {
		return
	}
	s.saved = named
	if s.file == "" {
		return
	}
	err := os.MkdirAll(filepath.Dir(s.file), 0o700)
	if err == nil {
		err = durable.CheckOwnJSON(s.file, "Configured")
	}
	if err == nil {
		err = durable.ReplaceJSON(s.file, savedAssigners{Configured: s.configuredURLs(), Assigners: named})
	}
	if err != nil {
		s.log.Warn("cannot save the list of assigners; after a restart the frontend needs --assigner or --pool to find them", "err", err)
	}
}
