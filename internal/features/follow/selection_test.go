package follow

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/test"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// memoryEnforcer is a local index that has the given publishers.
type memoryEnforcer struct {
	publishers []peer.ID
	values     map[string]string
}

func (e memoryEnforcer) ChangeDecisions(change func(map[string]string)) error {
	change(e.values)
	return nil
}

func (e memoryEnforcer) Stops(id peer.ID) bool {
	return e.values[decisionKey(id)] == poolpolicy.Stopped
}
func (e memoryEnforcer) HasPublisher(id peer.ID) bool { return slices.Contains(e.publishers, id) }
func (memoryEnforcer) KnowsPublishers() bool          { return true }
func (memoryEnforcer) MayHaveProvider(peer.ID) bool   { return true }

func TestSelectionStopsOnlyListedPublishersThatItExcludes(t *testing.T) {
	id := func() peer.ID { return test.RandPeerIDFatal(t) }
	agent, client, other, shared, local := id(), id(), id(), id(), id()
	listed := providersByPublisher{agent: {client, shared}, other: {other, shared, local}}
	e := memoryEnforcer{publishers: []peer.ID{agent, other, local}, values: make(map[string]string)}
	for _, step := range []struct {
		name                     string
		listed                   providersByPublisher
		only, stopped, removable []peer.ID
	}{
		{"a provider selects its publisher", listed, []peer.ID{client}, []peer.ID{other}, []peer.ID{other}},
		{"the list is unavailable", nil, []peer.ID{client}, []peer.ID{other}, nil},
		{"the selection changes", listed, []peer.ID{other}, []peer.ID{agent}, []peer.ID{client}},
		{"both flags are removed", nil, nil, []peer.ID{agent}, nil},
		{"all publishers are followed again", listed, nil, nil, nil},
	} {
		s := newSelector(Config{Only: step.only, Enforcer: e, Logger: slog.New(slog.DiscardHandler)})
		s.update(step.listed, step.listed != nil)
		stopped, status := StoppedIn(e.values), s.status.Load()
		if !slices.Equal(stopped, step.stopped) || !slices.Equal(status.Removable, step.removable) || len(status.Unmatched) > 0 {
			t.Errorf("%s: got %v and %+v, want %v stopped and %v removable", step.name, stopped, status, step.stopped, step.removable)
		}
	}
}

func TestAnnounceResumesAStoppedPublisherAfterFollowingHasEnded(t *testing.T) {
	publisher := test.RandPeerIDFatal(t)
	e := memoryEnforcer{publishers: []peer.ID{publisher}, values: map[string]string{decisionKey(publisher): poolpolicy.Stopped}}
	f, err := New(Config{Enforcer: e})
	if err != nil {
		t.Fatal(err)
	}
	f.selector.update(nil, true)
	if !f.Admission(publisher).Denied {
		t.Error("the publisher has resumed without an announce")
	}
	f.NoteAnnounce(message.Announce{Publisher: peer.AddrInfo{ID: publisher}})
	if f.Admission(publisher).Denied {
		t.Error("the publisher is still stopped after its announce")
	}
}
