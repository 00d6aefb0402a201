package holdings

import (
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// forkedParts parses one part from each section between commas. A range with the prefix "x" is abandoned.
func forkedParts(text string) (parts []Part) {
	for section := range strings.SplitSeq(text, ",") {
		p := Part{Layout: &admin.Layout{Abandoned: make(map[string]admin.Range)}}
		for word := range strings.FieldsSeq(section) {
			r := spans(strings.TrimPrefix(word, "x"))[0]
			p.Ranges = append(p.Ranges, r)
			if strings.HasPrefix(word, "x") {
				p.OffChain, p.Layout.Abandoned[word] = append(p.OffChain, word), r
			}
		}
		parts = append(parts, p)
	}
	return parts
}

func TestBranchesAreCountedSeparately(t *testing.T) {
	for _, c := range []struct {
		name, parts      string
		chain, abandoned int
	}{
		{"whole replicas", "-F xF-L L-L L-F F-, -F xF-L L-L L-F F-", 2, 2},
		{"one has missed the branch", "-F xF-L L-L L-F F-, -", 2, 1},
		{"divided differently", "-F xF-1, x1-L L-L L-F F-, -F xF-2, x2-L L-L L-F F-", 2, 2},
		{"holders have yet to follow", "x1-L L-L L-F F-, -1, x2-L L-L L-F F-, -2", 2, 2},
		{"holders of spans have yet to follow", "x1-2 x3-L L-L L-F F-, -1 2-3, -F xF-L L-L L-F F-", 2, 1},
		{"owner has continued from the branch", "-F xF-L, L-, -", 2, 1},
		{"one has rewound too far", "-1 1-F, xF-L L-L L-F F-, xF-L L-L L-1 1-", 1, 2},
		{"a rewind has no content", "-1, -1, x2-L L-L L-F F-, x2-L L-L L-1 1-", 1, 2},
		{"a holder is lost", "-F xF-1, x1-L L-L L-F F-, x2-L L-L L-F F-", 1, 1},
	} {
		parts, abandoned := forkedParts(c.parts), 2
		for i := range parts {
			abandoned = OffChainCopies(parts, i, abandoned)
		}
		if chain := Copies(parts, admin.Range{}, 0, 2); chain != c.chain || abandoned != c.abandoned {
			t.Errorf("%s: got %d replicas of the chain and %d of the branch, want %d and %d",
				c.name, chain, abandoned, c.chain, c.abandoned)
		}
	}
}

func TestOffChainHoleOmitsWhatHasBeenCopied(t *testing.T) {
	h, isShort := FindOffChainHole(forkedParts("-F xF-L L-L L-F F-, -, x1-L"), 0, "xF-L", 2)
	if !isShort || h.Top != "1" || !slices.Equal(h.Stops, []string{"F", "L"}) || !slices.Equal(h.Keepers, []int{0}) {
		t.Errorf("got %+v, %t, want the range from F to 1, which only the first part has", h, isShort)
	}
}

func TestHoleIsFoundIfAnOwnerHasRewoundTooFar(t *testing.T) {
	parts := forkedParts("-1 1-F, xF-L L-L L-F F-, xF-L L-L L-1 1-")
	for range 2 {
		if holes := NewChain(parts, 0).Holes(2); len(holes) != 1 || holes[0].Top != "1" {
			t.Errorf("got the holes %+v, want one that ends at 1", holes)
		}
		slices.Reverse(parts)
	}
}

func TestSpanCountsAlthoughItsIndexerHasMissedTheFork(t *testing.T) {
	parts := append(forkedParts("xF-1 x2-L L-L L-F F-, -F xF-L L-L L-F F-"), Part{Ranges: spans("-F"), Spans: spans("1-2")})
	for i := range 2 {
		if got := OffChainCopies(parts, i, 2); got != 2 {
			t.Errorf("got %d replicas of the abandoned ranges of part %d, want 2", got, i)
		}
	}
}

func TestSpanAcrossTheForkPointCountsAlthoughItsIndexerHasMissedTheFork(t *testing.T) {
	full := Part{Spans: spans("1-L"), Layout: &admin.Layout{Runs: spans("1-F F-L")}}
	if got := OffChainCopies(append(forkedParts("-F xF-L"), full), 0, 2); got != 2 {
		t.Errorf("got %d replicas of the abandoned range, want 2", got)
	}
	if got := OffChainCopies(append(forkedParts("-F xF-L"), full.OrderOnly()), 0, 2); got != 1 {
		t.Errorf("without the full indexer: got %d replicas of the abandoned range, want 1", got)
	}
}

func TestTailAcrossTheForkPointCountsAlthoughItsOwnerIsStuck(t *testing.T) {
	holder := forkedParts("xF-L")[0]
	holder.Ranges, holder.Spans = spans("-1"), spans("2-F F-L")
	for tail, want := range map[string]int{"2-L": 2, "3-L": 1} {
		owner := Part{Ranges: spans("1-"), Layout: &admin.Layout{Runs: spans(tail)}}
		if got := OffChainCopies([]Part{holder, owner}, 0, 2); got != want {
			t.Errorf("with the tail %s: got %d replicas of the abandoned range, want %d", tail, got, want)
		}
	}
}

func TestDrainingIndexerDoesNotPreventTheCopyOfABranch(t *testing.T) {
	// The draining indexer has missed the fork, and reports that L precedes N, which is on the current branch.
	draining := Part{Ranges: spans("N-9"), Spans: spans("F-L"), Layout: &admin.Layout{Order: []string{"F", "L", "N", "9"}}}
	parts := append(forkedParts("xF-L, -F F-N"), draining.OrderOnly())
	if !SeemsToLackOffChain(parts, 0, "xF-L", 2) {
		t.Error("the abandoned range seems to have two replicas, want one")
	}
}

// A holder has taken the chain over at N without noticing a fork at F, and reports that its abandoned span precedes N. The only other
// indexer with that span is down. The owner has read as much as the holder, but its checkpoint is lower.
func TestFalseOrderDoesNotReplaceAnAbandonedRange(t *testing.T) {
	replica := func(id peer.ID, p admin.CoveredPublisher) Replica {
		return ReplicasOf(admin.Coverage{ID: id, Publishers: []admin.CoveredPublisher{p}}, nil)[0]
	}
	holder := replica("holder", admin.CoveredPublisher{
		Role: admin.RoleHolder, Ranges: spans("N-8"), Spans: spans("F-L"), Mark: "8", Passed: "9", Height: 9,
		Layout: &admin.Layout{Complete: true, Order: []string{"F", "L", "N", "8"}},
	})
	owner := replica("owner", admin.CoveredPublisher{
		Role: admin.RoleOwner, Ranges: spans("-F F-N N-"), Mark: "8", Height: 8, Ahead: 1,
	})
	abandoned := forkedParts("xF-L")[0]
	witness := replica("witness", admin.CoveredPublisher{
		Role: admin.RoleHolder, Ranges: abandoned.Ranges, Layout: abandoned.Layout, OffChain: true, OffChainParts: abandoned.OffChain,
	})
	scopes := map[string]Scope{"lookup of a frozen indexer": ReportedContent, "lookup": ConfirmedContent, "deletion": AllContent}
	for name, scope := range scopes {
		for _, isDown := range []bool{false, true} {
			witness.Unavailable = isDown
			if got := Compare([]Replica{owner, witness}, holder, scope, 1); got.Enough() == isDown {
				t.Errorf("%s, the witness is down: %t: got %+v, want enough replicas: %t", name, isDown, got, !isDown)
			}
		}
	}
}

func TestHoleAtTheForkPointIsFoundBesideAPartialCopyOfTheBranch(t *testing.T) {
	// The last part has copied only the end of the abandoned branch. No range ends at 1, where that copy starts.
	parts := forkedParts("-F, xF-L L-L L-F F-, xF-L L-L L-F F-, x1-L")
	parts[1].Layout.Runs = spans("F-1 1-L")
	if holes := NewChain(parts, 0).Holes(2); len(holes) != 1 || holes[0].Top != "F" {
		t.Errorf("got the holes %+v, want one that ends at F", holes)
	}
}
