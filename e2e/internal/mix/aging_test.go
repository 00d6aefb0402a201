package mix

import (
	"fmt"
	"slices"
	"testing"
)

func TestAging(t *testing.T) {
	t.Parallel()
	h, err := Aging(1, MinLiveEntries, MinTurnovers)
	if err != nil {
		t.Fatal(err)
	}
	checkModelMatchesBlocks(t, h.Workload)

	var left, returned, largest int
	for n, round := range h.Rounds {
		left += len(round.Leaving)
		returned += len(round.Returning)
		largest = max(largest, round.Live)
		if !round.Peak {
			checkNear(t, fmt.Sprint("live entries after round ", n), ratio(round.Live, MinLiveEntries), 1, 0.05)
		}
		away := h.Away(n)
		if slices.ContainsFunc(h.Ads[round.Ads.From:round.Ads.To], func(ad Ad) bool { return away[ad.Publisher] }) {
			t.Errorf("round %d has an advertisement of an absent publisher", n)
		}
	}
	checkNear(t, "size of the peak", ratio(largest, MinLiveEntries), 4, 0.3)
	checkNear(t, "share of publishers that leave", ratio(left, len(h.Publishers)), 1.0/3, 0.04)
	checkNear(t, "share of those that return", ratio(returned, left), 1.0/3, 0.1)

	fresh, err := h.WithoutHistory()
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fresh.LiveEntries(), h.Rounds[len(h.Rounds)-1].Live; got != want {
		t.Errorf("the new chains have %d entries, want %d", got, want)
	}
}

func TestModelOfAnUpdateBeforeARemoval(t *testing.T) {
	t.Parallel()
	w := &Workload{Ads: []Ad{{protocol: graphsync, updatedBy: 1, ChangedBy: 2}, {Kind: Update}, {Kind: Removal}}}
	for _, tc := range []struct {
		during            Phase
		allowed, required bool
	}{
		{Phase{1, 1}, false, false},
		{Phase{1, 3}, true, false},
		{Phase{2, 2}, true, true},
		{Phase{2, 3}, true, false},
		{Phase{3, 3}, false, false},
	} {
		if required, allowed := w.Providers(OwnKey(0), IPFS, tc.during)[0]; allowed != tc.allowed || required != tc.required {
			t.Errorf("got allowed %v and required %v, want %+v", allowed, required, tc)
		}
	}
}
