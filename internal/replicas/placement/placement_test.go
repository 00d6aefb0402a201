package placement_test

// These tests cover room, zones and load. TestPoolHistories in store/internal/reconcile runs the package against real stores.

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

const publisher = peer.ID("publisher")

var (
	older = segment.ID{Born: 1}
	newer = segment.ID{Born: 2}
)

// member returns a member from words. Its name comes first, and a zone may follow after a slash. Each segment has 100 bytes.
func member(words string) placement.Member {
	fields := strings.Fields(words)
	name, zone, _ := strings.Cut(fields[0], "/")
	m := placement.Member{ID: peer.ID(name), Zone: zone, Room: 1000}
	report := segment.Report{Segments: make(map[segment.ID]segment.Holding)}
	complete := segment.Holding{Have: 10, Needs: 10, Bytes: 100}
	for _, word := range fields[1:] {
		switch word {
		case "owner":
			report.Role = segment.Owner
		case "log":
			report.Segments[newer] = segment.Holding{Applied: 10, LogBytes: 120}
		case "long-log":
			report.Segments[newer] = segment.Holding{Applied: 10, LogBytes: 170}
		case "older":
			report.Segments[older] = complete
		case "newer":
			report.Segments[newer] = complete
		case "half":
			report.Segments[older] = segment.Holding{Have: 5, Needs: 5, Bytes: 50}
		case "leaving":
			report.Segments[older] = segment.Holding{Have: 10, Needs: 10, Bytes: 100, IsLeaving: true}
		case "down":
			m.IsDown = true
		case "draining":
			m.IsDraining = true
		case "full":
			m.Room = 0
		case "paused":
			m.Room, m.IsPaused = 0, true
		case "tight":
			m.Room = 150
		case "small":
			m.Room = 80
		default:
			panic("unknown word " + word)
		}
	}
	m.Reports = map[peer.ID]segment.Report{publisher: report}
	return m
}

func poolOf(members string) *placement.Pool {
	pool := &placement.Pool{Replicas: 2}
	for words := range strings.SplitSeq(members, ",") {
		pool.Members = append(pool.Members, member(words))
	}
	return pool
}

func describe(plan placement.Plan) string {
	names := map[segment.ID]string{older: "older", newer: "newer"}
	verbs := map[placement.Verb]string{
		placement.Own: "owns", placement.Disown: "disowns",
		placement.Copy: "copies", placement.Abandon: "abandons", placement.Drop: "drops",
	}
	var parts []string
	for _, step := range plan.Steps {
		words := []string{string(step.Member), verbs[step.Verb], names[step.Segment], string(step.Source)}
		parts = append(parts, strings.TrimSpace(strings.Join(words, " ")))
	}
	if len(plan.Cramped) > 0 {
		parts = append(parts, "cramped")
	}
	if plan.Unplaced > 0 {
		parts = append(parts, fmt.Sprint("unplaced ", plan.Unplaced))
	}
	return strings.Join(parts, ", ")
}

func TestPlan(t *testing.T) {
	for _, c := range []struct{ name, members, want string }{
		{"healthy", "a owner older, b owner older, c", ""},
		{"new publisher", "a/x, b/x, c/y", "a owns, c owns"},
		{"one zone", "a/x, b/x", "a owns, b owns"},
		{"a member restarts", "a owner older, b owner older down, c", ""},
		{"a restarting owner is behind", "a owner older, b owner half down, c", ""},
		{"a member is lost", "a owner older, c", "c owns, c copies older a"},
		{"the only replica is down", "a owner older down, b owner", ""},
		{"a full owner is replaced, and keeps its items", "a owner older full, b owner older, c", "c owns"},
		{"the replacement has the log", "a owner older full, b owner older, c owner", "a disowns"},
		{"all are full", "a owner older full, b owner older full, c full", "cramped"},
		{"a drain copies first", "a owner older draining, b owner older, c owner", "a disowns, c copies older a"},
		{"a drain ends", "a older draining, b owner older, c owner older", "a drops older"},
		{"a drain has no room", "a older draining, b owner older, c owner full", "cramped, unplaced 100"},
		{"surplus", "a older, b owner older, c owner older", "a drops older"},
		{"surplus stays while a keeper is down", "a older, b owner older down, c owner older", ""},
		{"a partial replica is completed", "a owner older, b half, c owner", "b copies older a"},
		{"an empty member uses its margin once", "a owner older newer, b owner small", "b copies older a, unplaced 100"},
		{"any other keeps its margin", "a owner older newer, b owner older small", "unplaced 100"},
		{"a log needs less of the margin", "a owner log older, b older small", "b owns"},
		{"a log leaves room for content", "a owner long-log older, b older small", "cramped"},
		{"an empty member uses all of its margin for a log", "a owner long-log, b small", "b owns"},
		{"a draining member stores new content if no other can", "a owner log full, b older draining", "b owns, cramped, unplaced 200"},
		{"it needs room for the log", "a owner long-log full, b older draining small", "cramped, unplaced 200"},
		{"room is used once", "a owner older newer, b owner tight", "b copies older a, unplaced 100"},
		{
			"one scan serves all segments", "a newer full, b older newer draining full, c owner",
			"c copies older b, c copies newer b, cramped, unplaced 100",
		},
		{"replicas spread over zones", "a/x owner older, b/x older, c/y owner", "c copies older a"},
		{"a full zone is waited for", "a/x owner older, b/x, c/y full", "cramped, unplaced 100"},
		{"a paused zone is made up for", "a/x owner older, b/x, c/y paused", "b owns, b copies older a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := describe(poolOf(c.members).Plan([]peer.ID{publisher})); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// largePool returns a pool of six members, in which each publisher has its owners, and these have all of its segments.
func largePool(publishers, segments int) (*placement.Pool, []peer.ID) {
	pool := poolOf("a/x, b/x, c/y, d/y, e/z, f/z")
	var ids []peer.ID
	for i := range publishers {
		ids = append(ids, peer.ID(fmt.Sprint(i)))
	}
	for _, step := range pool.Plan(ids).Steps {
		report := segment.Report{Role: segment.Owner, Segments: make(map[segment.ID]segment.Holding)}
		for i := range segments {
			report.Segments[segment.ID{Born: segment.Time(i + 1)}] = segment.Holding{Applied: 9, Live: 9, Have: 9, Needs: 9, Bytes: 1}
		}
		i := slices.IndexFunc(pool.Members, func(m placement.Member) bool { return m.ID == step.Member })
		pool.Members[i].Reports[step.Publisher] = report
	}
	return pool, ids
}

func TestLoadIsBalanced(t *testing.T) {
	pool, publishers := largePool(600, 1)
	if plan := pool.Plan(publishers); len(plan.Steps) > 0 {
		t.Errorf("the settled pool has the steps %v", plan.Steps)
	}
	for _, m := range pool.Members {
		if owns := len(m.Reports); owns < 190 || owns > 210 {
			t.Errorf("%s owns %d logs, want about 200", string(m.ID), owns)
		}
	}
}

func TestApprove(t *testing.T) {
	for _, c := range []struct {
		members string
		want    bool
	}{
		{"a leaving, b older, c older", true},
		{"a leaving, b older, c half", false},
		{"a leaving, b older, c leaving", false},
		{"a leaving, b older, c older down", false},
		{"a/x leaving, b/x older, c/y older", true},
		{"a/x leaving, b/y older, c/y older", false},
		{"a/x leaving draining, b/y older, c/y older", true},
	} {
		pool := poolOf(c.members)
		got := pool.Approve("a", publisher, pool.Members[0].Reports[publisher])
		if slices.Contains(got.Drop, older) != c.want || slices.Contains(got.Keep, older) == c.want {
			t.Errorf("%s: got %+v, want a drop: %t", c.members, got, c.want)
		}
	}
}

func TestCovers(t *testing.T) {
	report := func(role segment.Role, holding segment.Holding) segment.Report {
		return segment.Report{Role: role, Segments: map[segment.ID]segment.Holding{older: holding}}
	}
	absent := report(segment.Holder, segment.Holding{Have: 12, Needs: 10})
	for _, c := range []struct {
		name       string
		responding segment.Report
		want       bool
	}{
		{"it has the items", report(segment.Holder, segment.Holding{Have: 10}), true},
		{"it has only some", report(segment.Holder, segment.Holding{Applied: 12, Have: 9}), false},
		{"the rest has been killed", report(segment.Owner, segment.Holding{Applied: 12, Live: 9, Have: 9}), true},
		{"its log ends before the rest", report(segment.Owner, segment.Holding{Applied: 9, Live: 9, Have: 9}), false},
		{"the segment has expired", segment.Report{Forgotten: older.Born}, true},
	} {
		if got := placement.Covers([]segment.Report{c.responding}, absent); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}

// BenchmarkPlan plans for 10,000 publishers with 240,000 segments.
func BenchmarkPlan(b *testing.B) {
	pool, publishers := largePool(10_000, 24)
	for b.Loop() {
		pool.Plan(publishers)
	}
}
