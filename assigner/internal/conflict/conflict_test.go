package conflict

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

const publisher peer.ID = "p"

var start = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)

// change modifies a member or its role.
type change func(*pool.Seen, *admin.PublisherRole)

// owner returns a member with a dead publisher's chain up to the given height.
func owner(name string, height uint64, changes ...change) pool.Seen {
	m := pool.Seen{Facts: &pool.Facts{ID: peer.ID(name)}, Up: true, State: pool.StateActive}
	m.Admin = "http://" + name
	role := admin.PublisherRole{
		Publisher: publisher, Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: fmt.Sprint(height), Height: height,
		LastError: "connection refused",
	}
	for _, apply := range changes {
		apply(&m, &role)
	}
	m.Facts.SetRoles([]admin.PublisherRole{role})
	return m
}

func down(m *pool.Seen, _ *admin.PublisherRole)     { m.Missing = true }
func frozen(m *pool.Seen, _ *admin.PublisherRole)   { m.Facts.Frozen = true }
func damaged(m *pool.Seen, _ *admin.PublisherRole)  { m.Facts.Node.Damaged = true }
func draining(m *pool.Seen, _ *admin.PublisherRole) { m.State = pool.StateDraining }
func copying(m *pool.Seen, _ *admin.PublisherRole)  { m.Facts.Node.Copies = []admin.Copy{{}} }
func fetching(_ *pool.Seen, r *admin.PublisherRole) { r.LastError = "" }
func empty(_ *pool.Seen, r *admin.PublisherRole)    { r.Mark = "" }
func tookOver(_ *pool.Seen, r *admin.PublisherRole) { r.Ranges[0].From = "2" }
func imported(_ *pool.Seen, r *admin.PublisherRole) { r.OffChain = true }
func rebuilt(_ *pool.Seen, r *admin.PublisherRole)  { r.Since = start.Add(time.Second) }
func closed(_ *pool.Seen, r *admin.PublisherRole)   { r.Role, r.Ranges[0].To = admin.RoleHolder, "2" }
func skipped(_ *pool.Seen, r *admin.PublisherRole)  { r.Unsure, r.Above = true, 3 }
func walking(_ *pool.Seen, r *admin.PublisherRole)  { r.Obstacles.Walking = true }
func responds(_ *pool.Seen, r *admin.PublisherRole) { r.Obstacles.Responds = true }

func borrows(_ *pool.Seen, r *admin.PublisherRole) { r.Borrowed = []admin.Range{{From: "5", To: "9"}} }

func lends(_ *pool.Seen, r *admin.PublisherRole) {
	r.Role, r.Ranges, r.Spans = admin.RoleHolder, nil, []admin.Range{{From: "5", To: "9"}}
}

// stuck gives an owner one pending ad, followed by five applied ones that end at the ad "7".
func stuck(_ *pool.Seen, r *admin.PublisherRole) {
	r.Pending, r.Above, r.BeyondGap, r.AboveHeight = 1, 5, "7", r.Height+6
}

func readsOn(_ *pool.Seen, r *admin.PublisherRole) { r.Pending++ }

func twoReplicas(peer.ID) int { return 2 }

func TestWatchChoosesAReplica(t *testing.T) {
	for name, test := range map[string]struct {
		members []pool.Seen
		want    string
	}{
		"equal replicas":         {[]pool.Seen{owner("a", 5), owner("b", 5), owner("c", 5, closed)}, ""},
		"an owner is behind":     {[]pool.Seen{owner("a", 5), owner("b", 4)}, "b"},
		"a holder is behind":     {[]pool.Seen{owner("a", 5), owner("b", 5), owner("c", 4, closed)}, "c"},
		"a holder is full":       {[]pool.Seen{owner("a", 5, responds), owner("c", 4, closed, frozen, walking)}, ""},
		"a full holder is late":  {[]pool.Seen{owner("a", 5), owner("c", 4, closed, frozen, walking)}, "c"},
		"both branches count":    {[]pool.Seen{owner("a", 2, stuck), owner("c", 7, closed)}, ""},
		"a holder misses a tail": {[]pool.Seen{owner("a", 1, stuck), owner("c", 6, closed)}, "c"},
		"an owner has read on":   {[]pool.Seen{owner("a", 1, stuck, readsOn), owner("c", 7, closed)}, "c"},
		"a drain is stuck":       {[]pool.Seen{owner("a", 5), owner("b", 5), owner("c", 5, closed, draining)}, "c"},
		"a drain lacks a target": {[]pool.Seen{owner("a", 5), owner("c", 5, closed, draining)}, ""},
		"a rebuild did not help": {[]pool.Seen{owner("a", 5), owner("b", 4, rebuilt), owner("c", 4)}, "a"},
		"a rebuild got nothing":  {[]pool.Seen{owner("a", 5), owner("b", 0, rebuilt, empty)}, ""},
		"a holder has resumed":   {[]pool.Seen{owner("a", 5, skipped), owner("b", 5, skipped, rebuilt)}, "a"},
		"the publisher works":    {[]pool.Seen{owner("a", 5, fetching), owner("b", 4, fetching)}, ""},
		"an indexer is down":     {[]pool.Seen{owner("a", 5), owner("b", 4, down)}, ""},
		"an owner is frozen":     {[]pool.Seen{owner("a", 5), owner("b", 4, frozen)}, ""},
		"a merge is running":     {[]pool.Seen{owner("a", 5), owner("b", 4, copying)}, ""},
	} {
		var w Watch
		w.NoteDiscard(publisher, start)
		w.Update(test.members, twoReplicas, start)
		w.Update(test.members, twoReplicas, start.Add(reportAfter/2))
		got := ""
		for _, c := range w.Update(test.members, twoReplicas, start.Add(reportAfter)) {
			got += c.Discard
		}
		if got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestProgressPostponesAConflict(t *testing.T) {
	var w Watch
	for i, step := range []struct {
		height    uint64
		conflicts int
	}{{3, 0}, {4, 0}, {4, 1}, {5, 0}, {5, 0}} {
		members := []pool.Seen{owner("a", 5), owner("b", step.height)}
		if got := w.Update(members, twoReplicas, start.Add(time.Duration(i)*reportAfter)); len(got) != step.conflicts {
			t.Errorf("step %d: got %v, want %d conflicts", i, got, step.conflicts)
		}
	}
}

func TestCheckDiscard(t *testing.T) {
	for name, test := range map[string]struct {
		members []pool.Seen
		want    error
	}{
		"the other is behind":      {[]pool.Seen{owner("a", 5), owner("b", 4)}, nil},
		"two others have a chain":  {[]pool.Seen{owner("a", 5), owner("b", 4, tookOver), owner("c", 4, closed)}, nil},
		"it has no replica":        {[]pool.Seen{owner("b", 5)}, admin.ErrNotFound},
		"it has the only replica":  {[]pool.Seen{owner("a", 5)}, admin.ErrRefused},
		"it has the only import":   {[]pool.Seen{owner("a", 5, imported), owner("b", 5)}, admin.ErrRefused},
		"it has the only span":     {[]pool.Seen{owner("a", 9, lends), owner("b", 5, borrows)}, admin.ErrRefused},
		"another has its span":     {[]pool.Seen{owner("a", 9, lends), owner("b", 5, borrows), owner("c", 9, lends)}, nil},
		"the other is down":        {[]pool.Seen{owner("a", 5), owner("b", 5, down)}, admin.ErrRefused},
		"the other is damaged":     {[]pool.Seen{owner("a", 5), owner("b", 5, damaged)}, admin.ErrRefused},
		"the other is draining":    {[]pool.Seen{owner("a", 5), owner("b", 5, draining)}, admin.ErrRefused},
		"the other is empty":       {[]pool.Seen{owner("a", 5), owner("b", 0, empty)}, admin.ErrRefused},
		"the other lacks the past": {[]pool.Seen{owner("a", 5), owner("b", 5, tookOver)}, admin.ErrRefused},
	} {
		if err := CheckDiscard(test.members, publisher, "a"); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}
