package follow

import (
	"maps"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// directory is the part of a tracker's state that status requests read. It is safe for concurrent use.
type directory struct {
	mu          sync.RWMutex
	publishers  map[peer.ID]directoryEntry
	publisherOf map[peer.ID]peer.ID // by provider
	chainless   map[peer.ID]bool    // providers whose records name no publisher
}

type directoryEntry struct {
	hint      *hint
	admission judge.Admission
}

func newDirectory() *directory {
	return &directory{
		publishers: make(map[peer.ID]directoryEntry), publisherOf: make(map[peer.ID]peer.ID), chainless: make(map[peer.ID]bool),
	}
}

// set replaces the entry of a publisher. The zero entry deletes it.
func (d *directory) set(publisher peer.ID, e directoryEntry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	old, known := d.publishers[publisher]
	if old == e {
		return
	}
	if known {
		for _, p := range old.hint.providers {
			if d.publisherOf[p.id] == publisher {
				delete(d.publisherOf, p.id)
			}
		}
		delete(d.publishers, publisher)
	}
	if e.hint == nil {
		return
	}
	d.publishers[publisher] = e
	for _, p := range e.hint.providers {
		d.publisherOf[p.id] = publisher
		delete(d.chainless, p.id)
	}
}

// takeChainless moves the records without a publisher from an update to the directory.
func (d *directory) takeChainless(u update) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if u.complete {
		clear(d.chainless)
	}
	for id, h := range u.hints {
		if !h.chainless {
			continue
		}
		delete(u.hints, id)
		if len(d.chainless) < maxProviders {
			d.chainless[id] = true
		}
	}
}

func (d *directory) numChainless() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.chainless)
}

func (d *directory) admission(id peer.ID, site Site) judge.Admission {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if e, ok := d.publishers[id]; ok {
		return e.admission
	}
	if publisher, ok := d.publisherOf[id]; ok {
		a := d.publishers[publisher].admission
		a.Blocked = !site.Allows(publisher, id)
		return a
	}
	return judge.Admission{Listed: d.chainless[id], NoPublisher: d.chainless[id]}
}

func (d *directory) appendPeers(ids []peer.ID) []peer.ID {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.AppendSeq(slices.AppendSeq(ids, maps.Keys(d.publishers)), maps.Keys(d.chainless))
}

// addTo adds the publishers and their providers to listed.
func (d *directory) addTo(listed providersByPublisher) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for publisher, e := range d.publishers {
		for _, p := range e.hint.providers {
			listed[publisher] = append(listed[publisher], p.id)
		}
	}
}

// Admission returns what the follower knows about a publisher or provider, or the zero value if no index lists it.
func (f *Follower) Admission(id peer.ID) (a judge.Admission) {
	for _, t := range f.trackers {
		if f.site.Active() {
			a = judge.Merge(a, t.directory.admission(id, f.site))
		}
	}
	a.Denied = f.selector.stops(id)
	return a
}

// Listed returns the publishers that the followed indexes list, and the providers that they list without a publisher. The
// result may contain duplicates.
func (f *Follower) Listed() (ids []peer.ID) {
	for _, t := range f.trackers {
		if f.site.Active() {
			ids = t.directory.appendPeers(ids)
		}
	}
	return ids
}
