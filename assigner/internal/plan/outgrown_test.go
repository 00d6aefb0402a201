package plan

import (
	"fmt"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

func TestOutgrownReplicasKeepTheirZones(t *testing.T) {
	member := func(id, zone string, room int64, content string) Indexer {
		ix := filler(id, room, content)
		ix.Zone = zone
		return ix
	}
	// One replica spans z1 and z2. The owner of the other, in z3, is full.
	older, full := member("A", "z1", 0, "..x"), member("C", "z3", 0, "..")
	ingesting, spare := member("B", "z2", 100, "x.."), member("N", "z1", 1000, "")
	// The successor of lender would borrow all that the zone z1 has.
	lender, within, borrower := member("C", "z3", 0, ".. +a..c"), member("A", "z1", 0, "+b..c"), member("B", "z2", 100, "..a a..b c..")
	borrower.Held[0].Continued = "A"
	// The zone z1 has a range that only two ranges of the lender together include.
	twoLoans, across := member("C", "z3", 0, ".. +a..b -b..c"), member("A", "z1", 0, "+a..c")
	// The zone z1 has a range that the frozen owner has ingested too.
	passed, early := member("C", "z3", 0, ".."), member("A", "z1", 0, "+a..b")
	passed.Held[0].layout = &admin.Layout{Runs: []admin.Range{{To: "a"}, {From: "a", To: "head"}, {From: "a", To: "b"}}}
	// The publisher has never been on the full indexer.
	only, unrelated := member("B", "z1", 100, ".."), member("C", "z2", 0, "")
	lost := full
	lost.Lost, lost.Reachable = true, false
	for _, test := range []struct {
		name     string
		indexers []Indexer
		want     string
	}{
		{"it waits for room outside the other's zones", []Indexer{older, ingesting, full, spare}, "[]"},
		{"it continues in its own zone", []Indexer{older, ingesting, full, spare, member("O", "z3", 50, "")}, "[handoff C>O]"},
		{"or in an unused one", []Indexer{older, ingesting, full, spare, member("O", "z4", 50, "")}, "[handoff C>O]"},
		{"the only indexer with room continues its zone's replica", []Indexer{older, member("D", "z2", 0, "x.."), full, spare}, "[handoff D>N]"},
		{"borrowed content does not take a zone", []Indexer{within, borrower, lender, spare}, "[handoff C>N]"},
		{"nor does content that several borrowed ranges cover", []Indexer{across, borrower, twoLoans, spare}, "[handoff C>N]"},
		{"nor content before the checkpoint", []Indexer{early, member("B", "z2", 100, ".."), passed, spare}, "[handoff C>N]"},
		{"a new replica waits for a full zone", []Indexer{only, unrelated, spare}, "[]"},
		{"and starts once that has room", []Indexer{only, unrelated, spare, member("O", "z2", 50, "")}, "[assign >O]"},
		{"a lost zone is not waited for", []Indexer{older, ingesting, lost, spare}, "[assign >N]"},
	} {
		var steps []string
		for _, s := range Plan(View{Indexers: test.indexers, Replication: 2}) {
			steps = append(steps, fmt.Sprintf("%s %s>%s", s.Kind, string(s.From), string(s.Indexer)))
		}
		if got := fmt.Sprint(steps); got != test.want {
			t.Errorf("%s: got the steps %s, want %s", test.name, got, test.want)
		}
	}
	taken := Decide(View{Indexers: []Indexer{older, ingesting, full, spare}, Replication: 2}).TakenZones
	if got, want := fmt.Sprint(taken), "[[z1 z2] [z3]]"; got != want {
		t.Errorf("got the taken zones %s, want %s", got, want)
	}
}
