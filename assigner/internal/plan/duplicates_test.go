package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

func summarize(steps []Step) string {
	var words []string
	for _, s := range steps {
		words = append(words, fmt.Sprintf("%s at %s", s.Kind, string(s.Indexer)))
	}
	return strings.Join(words, ", ")
}

func TestSurplusChoosesAmongEqualReplicas(t *testing.T) {
	for want, indexers := range map[string][]Indexer{
		"release at unfrozen": {filler("frozen", 0, "..x"), filler("unfrozen", 50, "..x"), filler("E", 50, "x..")},
		"release at replaced": {filler("replaced", 0, ".."), filler("E", 50, "..")},
		"":                    {filler("A", 0, ".."), filler("B", 0, "..")},
	} {
		if got := summarize(Surplus(View{Indexers: indexers, Replication: 1})); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestPredictedSurplusIncludesARunningRelease(t *testing.T) {
	v := View{Indexers: []Indexer{filler("A", 0, "..x"), filler("E", 50, "..")}, Replication: 1, Busy: []peer.ID{"p"}}
	if got, want := summarize(SurplusAfter(v, nil)), "release at A"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSurveyFindsDuplicates(t *testing.T) {
	// counts maps the name of an indexer to its total, and the name with a range to the size of that range.
	type counts = map[string]int64
	for _, test := range []struct {
		name     string
		replicas int
		indexers []Indexer
		counts   counts
		want     string
	}{
		{
			"a surplus range is freed at the owner", 1, []Indexer{filler("A", 0, "..x x..y"), filler("E", 50, "y.. +..x")},
			counts{"A": 20, "A..y": 20, "E": 15, "Ey..head": 5}, "E frees 10 and moves 5",
		},
		{
			"content outside the ranges", 1, []Indexer{filler("A", 0, "..x"), filler("E", 50, "x..")},
			counts{"A": 20, "A..x": 8, "E": 15, "Ex..head": 15}, "A frees 12 and moves 8",
		},
		{
			"content that a store has twice", 2, []Indexer{filler("A", 50, ".."), filler("E", 50, "..")},
			counts{"A": 20, "A..head": 20, "E": 10, "E..head": 10}, "A frees 10 and moves 10",
		},
		{
			"what a surplus replica has is not moved", 1,
			[]Indexer{filler("A", 0, "..x x..y"), filler("B", 0, "..x"), filler("E", 50, "y..")},
			counts{"A": 21, "A..y": 11, "Ax..y": 1}, "A frees 20 and moves 1",
		},
		{
			"few duplicates are not worth a copy", 1, []Indexer{filler("A", 0, "..x"), filler("E", 50, "x..")},
			counts{"A": 90, "A..x": 80}, "",
		},
		{"a range of unknown size", 1, []Indexer{filler("A", 0, "..x"), filler("E", 50, "x..")}, counts{"A": 90}, ""},
		{"a replica is missing", 2, []Indexer{filler("A", 0, "..x"), filler("E", 50, "x..")}, counts{"A": 20, "A..x": 8}, ""},
	} {
		survey, answers := NewSurvey(View{Indexers: test.indexers, Replication: test.replicas}), make(Counts)
		for id, parts := range survey.Parts {
			answers[id] = make(map[roleops.Part]int64)
			for _, part := range parts {
				key := string(id)
				if !part.All {
					key += part.From + ".." + part.To
				}
				if n, ok := test.counts[key]; ok {
					answers[id][part] = n
				}
			}
		}
		got := ""
		for _, r := range survey.Relocations(answers) {
			got += fmt.Sprintf("%s frees %d and moves %d", string(r.Indexer), r.Duplicates, r.Needed)
		}
		if got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestRelocationReleasesOnlyWhatOthersHave(t *testing.T) {
	r := Relocation{Indexer: "A", Publishers: []peer.ID{"p"}, Needed: 5, Duplicates: 5}
	down := filler("E", 1000, "x.. +..x")
	down.Reachable = false
	for _, test := range []struct {
		owner Indexer
		want  string
		fits  bool
	}{
		{filler("E", 1000, "x.."), "backfill at E", true},
		{filler("E", 1000, "x.. +..x"), "release at A", true},
		{down, "", false},
		{filler("E", 1, "x.."), "", false},
	} {
		v := View{Indexers: []Indexer{filler("A", 0, "..x"), test.owner}, Replication: 1}
		if got := summarize(r.Plan(v).Steps); got != test.want || r.Fits(v) != test.fits {
			t.Errorf("got %q and fits %t, want %q and %t", got, r.Fits(v), test.want, test.fits)
		}
	}
}

func TestRelocationThatFitsIsNotLimitedAgain(t *testing.T) {
	r := Relocation{Indexer: "A", Publishers: []peer.ID{"p"}, Needed: 5, Duplicates: 5}
	source, target := filler("A", 0, "..x"), filler("E", 1000, "x..")
	for stored, want := range map[int64]bool{target.Room: false, 2 * target.Room: true} {
		source.Stored = stored
		steps := r.Plan(View{Indexers: []Indexer{source, target}, Replication: 1}).Steps
		if len(steps) != 1 || steps[0].fill == nil {
			t.Fatalf("got %q, want one backfill", summarize(steps))
		}
		if got := steps[0].fill.KeepsRoom; got != want {
			t.Errorf("a copy of %d bytes into %d keeps room: got %t, want %t", stored/2, target.Room, got, want)
		}
	}
}

func TestReplacedOwnerWithATailIsClosed(t *testing.T) {
	frozen := filler("A", 0, "..")
	frozen.Held[0].Above = 3
	for replicas, want := range map[int]string{1: "close at A", 2: ""} {
		if got := summarize(Plan(View{Indexers: []Indexer{frozen, filler("E", 50, "..")}, Replication: replicas})); got != want {
			t.Errorf("with %d replicas: got %q, want %q", replicas, got, want)
		}
	}
}

// A quota counts the reserve for compactions, so a copy needs more of the target's room than its size on disk.
func TestRelocationNeedsRoomForTheReserve(t *testing.T) {
	r := Relocation{Indexer: "A", Publishers: []peer.ID{"p"}, Needed: 9, Duplicates: 1}
	source, target := filler("A", 0, "..x"), filler("E", 1000, "x..")
	source.Stored = 700
	for used, want := range map[int64]bool{700: true, 1400: false} {
		source.Used = used
		if got := r.Fits(View{Indexers: []Indexer{source, target}, Replication: 1}); got != want {
			t.Errorf("with %d bytes of the quota in use: got fits %t, want %t", used, got, want)
		}
	}
}
