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
	for _, step := range []struct{ delta, want int }{{1, maxChainCauses + 1}, {-1, 0}} {
		for n := range 2 * maxChainCauses {
			tally.Add("publisher", 0, policyReason(n), step.delta)
		}
		if got := len(tally.Counts("publisher")); got != step.want {
			t.Errorf("got %d causes after adding %d to each, want %d", got, step.delta, step.want)
		}
	}
}

func TestTallyAllowsChangesDuringTheCount(t *testing.T) {
	var tally Tally
	tally.Add("retried", 0, "invalid", -1)
	tally.StartEpoch("released", 1)
	for _, id := range []peer.ID{"retried", "released"} {
		tally.Add(id, 0, "invalid", 1)
		if got := tally.Counts(id); len(got) > 0 {
			t.Errorf("%s: got %+v, want no rejections", string(id), got)
		}
	}
}

// Stores of all releases contain these texts.
func TestStoredReasonsAreRecognized(t *testing.T) {
	for _, test := range []struct {
		reason           string
		entries, givenUp bool
	}{
		{"status 404 Not Found", false, false},
		{"entries: status 404 Not Found", true, false},
		{"no answer: entries: connection refused", true, false},
		{"given up after 24h0m0s: entries: status 404 Not Found", true, true},
		{"skipped on request: status 404 Not Found", false, true},
	} {
		if got := ConcernsEntries(test.reason); got != test.entries {
			t.Errorf("ConcernsEntries(%q) = %t, want %t", test.reason, got, test.entries)
		}
		if got := WasGivenUp(test.reason); got != test.givenUp {
			t.Errorf("WasGivenUp(%q) = %t, want %t", test.reason, got, test.givenUp)
		}
	}
}
