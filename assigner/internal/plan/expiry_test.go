package plan

import (
	"testing"
)

func TestPublisherIsForgottenOnlyIfAllItsIndexersAgree(t *testing.T) {
	voting := func(id, role string, vote Vote) Indexer {
		return but(ours(id, role), func(ix *Indexer) { ix.Held[0].Vote = vote })
	}
	holder := voting("A", "p.+-", VoteDue)
	owner := voting("B", "p:-+", VoteDue)
	for _, test := range []struct {
		name string
		view View
		want string
	}{
		{"all agree", View{Indexers: []Indexer{holder, owner}}, "p!A"},
		{"the last one follows", View{Indexers: []Indexer{ours("A", ""), owner}}, "p!B"},
		{"an indexer without content goes first", View{Indexers: []Indexer{holder, voting("B", "p:-+", VoteEmpty)}}, "p!B"},
		{"an indexer without the publisher is down", View{Indexers: []Indexer{holder, owner, down(ours("C", ""))}}, "p!A"},
		{"one objects", View{Indexers: []Indexer{holder, voting("B", "p:-+", VoteKeep)}}, ""},
		{"one runs storetheindex", View{Indexers: []Indexer{holder, active("B", "p")}}, ""},
		{"one is down", View{Indexers: []Indexer{holder, down(owner)}}, ""},
		{"one has never been read", View{Indexers: []Indexer{holder, owner}, Unread: 1}, ""},
		{"none has measured the silence", View{Indexers: []Indexer{voting("A", "p", VoteEmpty)}}, ""},
	} {
		var forgets []Step
		for _, s := range Decide(test.view).Steps {
			if s.Why == ReasonExpired {
				forgets = append(forgets, s)
			}
		}
		if got := text(forgets); got != test.want {
			t.Errorf("%s: got the steps %q, want %q", test.name, got, test.want)
		}
	}
}
