package pages

import (
	"fmt"
	"testing"

	"github.com/signpost-index/signpost/api/health"
)

// TestProblemsGroupManyIndexers checks that the same condition on many indexers is shown as one problem that names some of them.
func TestProblemsGroupManyIndexers(t *testing.T) {
	var all []health.Condition
	cards := make(map[health.Condition]card)
	for n := range placesShown + 3 {
		c := health.Condition{Code: health.Frozen, From: fmt.Sprint("a", n)}
		all, cards[c] = append(all, c), card{problemText: problemText{One: " is full", Many: "%d indexers are full"}}
	}
	if got := problemOf(health.Problems(all[:1])[0], cards, nil, true); got.Text != "a0 is full" {
		t.Errorf("of one: %+v", got)
	}
	found := health.Problems(all)
	if got := problemOf(found[0], cards, nil, true); len(found) != 1 || len(got.Places) != placesShown || got.More != 3 || got.Text != "8 indexers are full" {
		t.Errorf("got %+v", got)
	}
}
