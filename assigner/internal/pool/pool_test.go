package pool

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
)

// newPool returns an empty pool of an active assigner.
func newPool() *Pool {
	log := slog.New(slog.DiscardHandler)
	requests, _ := intents.Open("") // in memory only
	happened, _ := events.Open("", "", nil, log)
	return New(Config{
		Replication: 1, PollInterval: time.Second, CallTimeout: time.Second, Grace: time.Hour,
		Requests: requests, Events: happened, Absent: func(time.Time) int { return 0 }, Announced: func() []peer.ID { return nil },
		OnAssigned: func(*Member, peer.ID) {}, OnForgotten: func(peer.ID) {},
		Pending: func() bool { return false }, Shared: func() bool { return false },
		Metrics: NewMetrics(nil), Logger: log,
	})
}

// TestPoolDoesNotWaitForOldAddress checks that once an indexer has responded at a new address, the pool no longer waits for its
// old one.
func TestPoolDoesNotWaitForOldAddress(t *testing.T) {
	now := time.Now()
	old, at := newMember(now), newMember(now)
	p := newPool()
	p.Registry.members = []*Member{old, at}
	id := peer.ID("moved")
	old.facts, old.poll.err = &Facts{ID: id}, errors.New("connection refused")
	if err := p.Poller.claimID(at, &Facts{ID: id}, time.Now()); err != nil {
		t.Fatal(err)
	}
	if old.facts != nil || old.awaited(now, p.cfg.Grace) {
		t.Errorf("%+v is waited for", old)
	}
	if !at.awaited(now, p.cfg.Grace) {
		t.Error("one that was not read yet is not waited for")
	}
}

// TestFindIgnoresURLScheme checks that Find ignores the URL scheme, because tables show names without one.
func TestFindIgnoresURLScheme(t *testing.T) {
	p := newPool()
	m := newMember(time.Now())
	m.Admin = "https://ams-1:3002"
	p.Registry.members = []*Member{m}
	for url, want := range map[string]bool{"https://ams-1:3002": true, "http://ams-1:3002": true, "http://ams-1:3003": false, "": false} {
		if _, found := p.Registry.Find(url, ""); found != want {
			t.Errorf("%q: found %v, want %v", url, found, want)
		}
	}
}

// TestPoolReportsForgottenLostIndexers loses many indexers at once, as in the outage of a zone. The pool remembers only a limited
// number of lost indexers. If it forgets one, it must report itself as incomplete, so that frontends do not report that indexer's
// content as absent.
func TestPoolReportsForgottenLostIndexers(t *testing.T) {
	const many = maxLostRoles / (lostMemberCost + 1)
	p := newPool()
	lose := func(i int) {
		p.Registry.mu.Lock()
		defer p.Registry.mu.Unlock()
		f := &Facts{ID: peer.ID(fmt.Sprint("indexer ", i))}
		f.SetRoles([]admin.PublisherRole{roletest.Owner(peer.ID(fmt.Sprint("publisher ", i)), 1)})
		p.Lost.add(f, time.Now())
	}
	for i := range many {
		lose(i)
	}
	p.Replicator.NoteNoIntentStore(p.Registry.members[0]) // simulates a successful poll, which Complete requires
	if n := len(p.Registry.Members(time.Now())); n != many || !p.Complete() {
		t.Errorf("%d of %d are missed, complete: %v", n, many, p.Complete())
	}
	if lose(many); p.Complete() {
		t.Error("one was forgotten, and the pool is said to be complete")
	}
}

func TestPollThatEndsAfterARemovalDoesNotDropTheLostMember(t *testing.T) {
	p, now := newPool(), time.Now()
	p.SetMembers([]Connected{{PoolMember: admin.PoolMember{Admin: "http://a"}}}, now)
	f := &Facts{ID: "indexer"}
	f.SetRoles([]admin.PublisherRole{roletest.Owner("publisher", 1)})
	recordPoll(p, "http://a", f, nil, now)
	n := p.Registry.At("http://a")
	seq, _, _, _ := p.Poller.StartPoll(n, now)
	p.SetMembers(nil, now)
	p.Poller.FinishPoll(n, seq, f, nil, now)
	if m, _ := p.Registry.Find("", f.ID); !m.LostDisk {
		t.Error("the pool has forgotten content that no member has")
	}
}
