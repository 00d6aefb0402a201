package placement_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// elect returns the duty that each of some owners chooses. An owner is a name, followed by words for its standing.
func elect(publisher peer.ID, owners string) string {
	var all []placement.Candidate
	for text := range strings.SplitSeq(owners, ",") {
		words := strings.Fields(text)
		c := placement.Candidate{ID: peer.ID(words[0])}
		c.IsReady, c.HasRoom = !slices.Contains(words, "behind"), !slices.Contains(words, "full")
		c.IsUnreachable, c.IsStuck = slices.Contains(words, "unreachable"), slices.Contains(words, "stuck")
		c.HasDamagedRows = slices.Contains(words, "damaged")
		if slices.Contains(words, "reading") {
			c.Duty = placement.Read
		}
		all = append(all, c)
	}
	names := map[placement.Duty]string{placement.Follow: "follow", placement.Help: "help", placement.Read: "read"}
	var duties []string
	for i, c := range all {
		duties = append(duties, names[placement.Elect(publisher, c, slices.Concat(all[:i], all[i+1:]))])
	}
	return strings.Join(duties, " ")
}

func TestElect(t *testing.T) {
	for owners, want := range map[string]string{
		"a":                              "read",
		"a behind":                       "follow",
		"a reading, b":                   "read follow",
		"a, b reading":                   "follow read",
		"a reading full, b":              "follow read",
		"a reading full, b full":         "read follow",
		"a reading full, b behind":       "read follow",
		"a reading unreachable stuck, b": "follow read",
		"a reading stuck, b":             "read help",
		"a reading stuck, b full":        "read help",
		"a reading stuck, b behind":      "read follow",
		"a reading damaged, b":           "follow read",
		"a reading damaged, b damaged":   "read follow",
		"a reading damaged, b full":      "read follow",
		"a reading stuck, b damaged":     "read follow",
		"a reading unreachable stuck, b unreachable stuck": "read help",
	} {
		if got := elect(publisher, owners); got != want {
			t.Errorf("%s: got %q, want %q", owners, got, want)
		}
	}
}

func TestEqualOwnersShareTheChains(t *testing.T) {
	for _, owners := range []string{"a, b", "a reading, b reading"} {
		outcomes := make(map[string]int)
		for n := range 1000 {
			outcomes[elect(peer.ID(fmt.Sprint(n)), owners)]++
		}
		if len(outcomes) != 2 || outcomes["read follow"] < 450 || outcomes["follow read"] < 450 {
			t.Errorf("%s: got %v, want one reader for each chain, and each owner about 500 times", owners, outcomes)
		}
	}
}
