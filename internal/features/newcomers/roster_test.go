package newcomers

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/network/httpath"
)

func publisher(n int) peer.ID { return peer.ID(fmt.Sprint(n)) }

func TestHostOf(t *testing.T) {
	for want, addrs := range map[string][]string{
		"":              nil,
		"10.0.0.1":      {"/ip4/10.0.0.1/tcp/80/http", "/ip4/127.0.0.1/tcp/80/http"},
		"example.com":   {"/ip4/127.0.0.1/tcp/80/http", "/dns/example.com/tcp/443/https"},
		"2001:db8::/64": {"/ip6/2001:db8::7/tcp/80/http"},
	} {
		if got := HostOf(httpath.Parse(addrs)); got != want {
			t.Errorf("HostOf(%q) = %q, want %q", addrs, got, want)
		}
	}
}

func TestNewcomersThatWereNeverTriedAreKept(t *testing.T) {
	var r Roster
	now := time.Now()
	for n := range 4 * Room {
		r.Add(publisher(n), fmt.Sprint(n%3), now)
	}
	if got := r.Surplus(now.Add(time.Hour)); len(got) > 0 || r.Refuses("new", "0", now) {
		t.Errorf("%d newcomers are surplus, or another is refused, although none has failed", len(got))
	}
}

func TestFailedNewcomersAreKeptWhileThereIsRoom(t *testing.T) {
	var r Roster
	now := time.Now()
	for n := range Room {
		r.Add(publisher(n), "provider", now)
		r.Failed(publisher(n))
	}
	if got := r.Surplus(now.Add(time.Hour)); len(got) > 0 || r.Refuses("new", "provider", now) {
		t.Errorf("%d newcomers are surplus, or another is refused, although there is room", len(got))
	}
}

// A container has made many keys, and then starts to work at the same address.
func TestNewestKeyOfAFailingHostIsTriedNext(t *testing.T) {
	var r Roster
	now := time.Now()
	for n := range 4 * Room {
		r.Add(publisher(n), "host", now)
	}
	r.Failed(publisher(0))
	if !r.Refuses("working", "host", now) {
		t.Error("a crowded roster accepts any number of newcomers from a failing host")
	}
	now = now.Add(RetryAfter)
	if r.Refuses("working", "host", now) {
		t.Error("the announce is still refused after RetryAfter")
	}
	r.Add("working", "host", now)
	if !r.StartWaiting(now) || r.Waits("working") {
		t.Error("the newest key is not the next to be tried")
	}
}

// Each publisher of the crowd has an address of its own, and repeats its announce.
func TestCrowdAtManyHostsShrinksToTheRoom(t *testing.T) {
	const crowd = 2 * maxTrials
	var r Roster
	now := time.Now()
	for range 2 {
		for n := range crowd {
			r.Add(publisher(n), fmt.Sprint(n), now)
			r.TryStart(publisher(n), now)
		}
		now = now.Add(keepCrowdFor / 2)
	}
	for n := range manyFailed {
		r.Failed(publisher(n))
	}
	r.Add("working", "host", now)
	r.StartWaiting(now)
	if r.Waits("working") {
		t.Error("the newest publisher is not the next to be tried")
	}
	if got := r.Surplus(now); len(got) != crowd-Room || slices.Contains(got, "working") {
		t.Errorf("%d newcomers are surplus, want the oldest %d", len(got), crowd-Room)
	}
}
