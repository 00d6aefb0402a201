package branch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

// witness is a fake indexer. The field has lists the ads that it has processed, and the field complete lists the ads that it has processed
// together with all older ones.
type witness struct {
	has      []string
	complete []string
	early    []string // ads that it has processed ahead of its checkpoint
	err      error
	requests int
}

func (w *witness) Progress(_ context.Context, ads []string) (all []Progress, err error) {
	if w.requests++; len(ads) > maxAdsPerRequest {
		return nil, errors.New("too many ads")
	}
	for _, ad := range ads {
		progress := NotDone
		if slices.Contains(w.complete, ad) {
			progress = Complete
		} else if slices.Contains(w.has, ad) {
			progress = Done
		} else if slices.Contains(w.early, ad) {
			progress = Early
		}
		all = append(all, progress)
	}
	return all, w.err
}

func owner(mark string) End { return EndOf("owner", []admin.Range{{}}, mark, "", 0) }

func TestHeightsCountOnOneBranchOnly(t *testing.T) {
	for _, c := range []struct {
		what     string
		other    End
		has      []string
		unasked  bool
		want     bool
		requests int
	}{
		{"the same mark", owner("new"), nil, false, true, 0},
		{"further on its branch", owner("old"), []string{"old"}, false, true, 1},
		{"on another branch", owner("old"), nil, false, false, 1},
		{"its mark is no CID", owner(strings.Repeat("x", maxAdText+1)), nil, false, false, 0},
		{"a holder passes ads without content", owner("old"), []string{"old"}, true, false, 0},
		{"a holder has followed to the same ad", EndOf("a", []admin.Range{{To: "old"}}, "new", "", 0), nil, false, true, 0},
		{"a frozen one has followed to an older ad", EndOf("a", []admin.Range{{To: "old"}}, "old", "later", 0), []string{"later"}, false, true, 1},
		{"it took over, and nothing came", EndOf("a", []admin.Range{{From: "old"}}, "old", "", 0), nil, false, true, 0},
		{"a pool map of an older release names no mark", owner(""), nil, false, true, 0},
	} {
		w := &witness{has: c.has}
		k, err := Known(nil).Ask(t.Context(), w, []Question{{Own: owner("new"), Other: c.other, Unasked: c.unasked}})
		if got := k.Has(owner("new"), c.other); err != nil || got != c.want || w.requests != c.requests {
			t.Errorf("%s: %v after %d requests, %v", c.what, got, w.requests, err)
		}
	}
}

// TestConfirmedResultStaysValid checks that once two indexers are confirmed to be on the same branch of a chain, the result remains
// valid while both process more ads. The result is forgotten when no Question refers to it.
func TestConfirmedResultStaysValid(t *testing.T) {
	holder := func(passed string) End { return EndOf("a", []admin.Range{{To: "1"}}, passed, "", 0) }
	w := &witness{err: errors.New("down")}
	k, _ := Known(nil).Ask(t.Context(), w, []Question{{Own: owner("2"), Other: holder("2")}})
	k, err := k.Ask(t.Context(), w, []Question{{Own: owner("3"), Other: holder("4")}})
	if err != nil || !k.Has(owner("3"), holder("4")) {
		t.Errorf("forgotten: %v", err)
	}
	if k, _ = k.Ask(t.Context(), w, nil); len(k) > 0 {
		t.Errorf("kept for ever: %v", k)
	}
	w.has = []string{"1"}
	if k, err = k.Ask(t.Context(), w, []Question{{Own: owner("3"), Other: holder("4")}}); err == nil || k.Has(owner("3"), holder("4")) {
		t.Errorf("an error counts as yes: %v", err)
	}
}

// TestMissingAdsAreAskedLast checks that questions about the ads that other indexers are missing do not delay those about branches. Their
// answers must remain when the indexer can no longer be asked.
func TestMissingAdsAreAskedLast(t *testing.T) {
	own, w := owner("new"), &witness{has: []string{"last"}, early: []string{"stuck"}}
	var questions []Question
	for n := range 4 * maxRequests * maxAdsPerRequest {
		questions = append(questions, MissingQuestion(own, "other", fmt.Sprint(n), false))
	}
	k, err := Known{}.Ask(t.Context(), w, append(questions, Question{Own: own, Other: owner("last")}))
	if err != nil || !k.Has(own, owner("last")) {
		t.Errorf("the branch is not confirmed in the first round: %v", err)
	}

	for _, unasked := range []bool{false, true} {
		questions = []Question{MissingQuestion(own, "other", "stuck", unasked), MissingQuestion(own, "other", "lost", unasked)}
		if k, err = k.Ask(t.Context(), w, questions); err != nil || !k.HasMissing("other", "stuck") || k.HasMissing("other", "lost") {
			t.Errorf("unasked %v: got %v, %v; want only the ad that the indexer has", unasked, k, err)
		}
	}
}

// TestEndsAreQueriedInRotation checks that questions beyond the request limit are asked in later rounds. Questions about ads that the
// indexer lacks must not starve the other questions.
func TestEndsAreQueriedInRotation(t *testing.T) {
	w := &witness{has: []string{"last"}}
	var questions []Question
	for n := range maxRequests * maxAdsPerRequest {
		questions = append(questions, Question{Own: owner("new"), Other: owner(fmt.Sprint(n))})
	}
	questions = append(questions, Question{Own: owner("new"), Other: owner("last")})
	for k, turn := (Known{}), 0; !k.Has(owner("new"), owner("last")); turn++ {
		var err error
		w.requests = 0
		if k, err = k.Ask(t.Context(), w, questions); err != nil || w.requests > maxRequests || turn == 60 {
			t.Fatalf("turn %d: %d requests, %v", turn, w.requests, err)
		}
	}
}

func TestPassingAnAbandonedCheckpointIsAskedEachTime(t *testing.T) {
	other := owner("old")
	questions := []Question{{Own: owner("new"), Other: other, Parts: []string{"branch"}}}
	k, err := Known(nil).Ask(t.Context(), &witness{complete: []string{"old"}}, questions)
	if selected, open := k.Select(questions); err != nil || !selected.HasPassed(other) || !open {
		t.Errorf("got %v, open %v, %v; want a passed checkpoint and an open question", selected, open, err)
	}
	// The indexer has been rolled back to a time at which it had the advertisement, but not all older ones.
	k, err = k.Ask(t.Context(), &witness{has: []string{"old"}}, questions)
	if err != nil || k.HasPassed(other) {
		t.Errorf("after a rollback: got %v, %v; want no passed checkpoint", k, err)
	}
}

func TestEarlyAdvertisementProvesTheBranchOnlyBelowItsHeight(t *testing.T) {
	at := func(mark string, height uint64) End { return EndOf("owner", []admin.Range{{}}, mark, "", height) }
	other := at("new", 5)
	for height, want := range map[uint64]bool{4: true, 5: false, 8: false} {
		own := at("old", height)
		k, err := Known(nil).Ask(t.Context(), &witness{early: []string{"new"}}, []Question{{Own: own, Other: other}})
		if got := k.Has(own, other); err != nil || got != want {
			t.Errorf("with a checkpoint at height %d: got %v, %v; want %v", height, got, err, want)
		}
	}
}

func TestHolderShowsAnAbandonedBranchButNoContent(t *testing.T) {
	own, other := owner("new"), owner("old")
	questions := []Question{{Own: own, Other: other, Holder: true, Parts: []string{"branch"}}}
	k, err := Known(nil).Ask(t.Context(), &witness{complete: []string{"old"}}, questions)
	if err != nil || !k.HasPassed(other) || k.Has(own, other) {
		t.Errorf("got %v, %v; want a passed checkpoint, and no proof of content", k, err)
	}
}

// TestKnownHasTheAdOfATakeover covers an indexer that has just taken a chain over. It would not confirm the ad of the handoff for some
// seconds, but its range starts there, so it is on the branch of an indexer that ends at that ad.
func TestKnownHasTheAdOfATakeover(t *testing.T) {
	own := EndOf("new", []admin.Range{{From: "8"}}, "8", "", 8)
	for ad, want := range map[string]bool{"8": true, "8 on another branch": false} {
		other := EndOf("old", []admin.Range{{}}, ad, "", 8)
		if got := (Known{}).Has(own, other); got != want {
			t.Errorf("the other indexer ends at %q: got %v, want %v", ad, got, want)
		}
	}
}
