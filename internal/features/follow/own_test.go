package follow

import (
	"maps"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// progressSite is a Site that has applied an advertisement of the given publishers.
type progressSite struct {
	Site
	applied map[peer.ID]bool
}

func (s progressSite) Progress() func(peer.ID) Progress {
	return func(publisher peer.ID) Progress {
		if s.applied[publisher] {
			return Progress{Done: 1}
		}
		return Progress{}
	}
}

func TestOwnPublishersAreThoseThatAnnounceDirectly(t *testing.T) {
	direct, forged, gossiped := idOf(1), idOf(2), idOf(3)
	e := memoryEnforcer{publishers: []peer.ID{direct, forged, gossiped}, values: make(map[string]string)}
	start := func(keepsShare bool) *Follower {
		site := progressSite{applied: map[peer.ID]bool{direct: true, gossiped: true}}
		f, err := New(Config{Site: site, Enforcer: e, KeepsShare: keepsShare})
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	expect := func(when string, f *Follower, want map[peer.ID]bool) {
		t.Helper()
		f.selector.update(providersByPublisher{direct: {direct}, gossiped: {gossiped}}, true)
		got := make(map[peer.ID]bool)
		for _, publisher := range e.publishers {
			if f.Own().Contains(publisher) {
				got[publisher] = true
			}
		}
		if !maps.Equal(got, want) || f.Own().IsEmpty() != (len(want) == 0) {
			t.Errorf("%s: got the own publishers %v, want %v", when, got, want)
		}
	}
	f := start(true)
	for _, publisher := range e.publishers {
		f.NoteAnnounce(message.Announce{Publisher: peer.AddrInfo{ID: publisher}, Direct: publisher != gossiped})
	}
	expect("after the announces", f, map[peer.ID]bool{direct: true, forged: true})
	expect("after a restart", start(true), map[peer.ID]bool{direct: true})
	if e.values[poolpolicy.SelectionKey] == "" {
		t.Error("the decisions do not tell the indexers to keep their share")
	}
	expect("without following", start(false), nil)
	if len(e.values) > 0 {
		t.Errorf("got the decisions %v without following, want none", e.values)
	}
}
