package rejected

import (
	"fmt"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

func policyReason(n int) string {
	mh, _ := multihash.Sum(fmt.Append(nil, n), multihash.SHA2_256, -1)
	return fmt.Sprintf("signed by %[1]s, which may not publish for provider %[1]s", peer.ID(mh))
}

func TestCauseIgnoresQuotedReasons(t *testing.T) {
	if c := CauseOf("skipped on request: " + policyReason(1)); c.Policy {
		t.Errorf("got %+v, want a cause other than the policy", c)
	}
	if c := CauseOf(policyReason(1) + NoContent); !c.Policy || !c.NoContent {
		t.Errorf("got %+v, want the policy and no content", c)
	}
}

func TestTallyIsBoundedAndReturnsToZero(t *testing.T) {
	var tally Tally
	reasons := make(map[string]int)
	for n := range 2 * maxChainCauses {
		reasons[policyReason(n)] = 1
	}
	tally.Replace("publisher", reasons)
	counts, ads := tally.Counts("publisher"), 0
	for _, count := range counts {
		ads += count.Ads
	}
	if len(counts) != maxChainCauses+1 || ads != len(reasons) {
		t.Errorf("got %d causes with %d advertisements, want %d with %d", len(counts), ads, maxChainCauses+1, len(reasons))
	}
	tally.Replace("publisher", nil)
	if counts, publishers := tally.Counts("publisher"), tally.Publishers(); len(counts)+len(publishers) > 0 {
		t.Errorf("got %d causes of %d publishers, want none", len(counts), len(publishers))
	}
}

// Stores of all releases contain these texts.
func TestStoredReasonsAreRecognized(t *testing.T) {
	for _, test := range []struct {
		reason  string
		givenUp bool
	}{
		{"status 404 Not Found", false},
		{"entries: status 404 Not Found", false},
		{"no answer: entries: connection refused", false},
		{"given up after 24h0m0s: entries: status 404 Not Found", true},
		{"skipped on request: status 404 Not Found", true},
	} {
		if got := WasGivenUp(test.reason); got != test.givenUp {
			t.Errorf("WasGivenUp(%q) = %t, want %t", test.reason, got, test.givenUp)
		}
	}
}
