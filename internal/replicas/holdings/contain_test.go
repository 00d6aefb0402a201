package holdings

import (
	"fmt"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

func TestCompareNamesTheCause(t *testing.T) {
	owner := func() Replica {
		p := &admin.CoveredPublisher{Role: admin.RoleOwner, Ranges: spans("-"), Mark: "5", Height: 5}
		return Replica{CoveredPublisher: p, Compares: true, Current: true}
	}
	for name, tc := range map[string]struct {
		change         func(needed, other *Replica)
		confirmed, all Cause
	}{
		"equal":                 {func(_, _ *Replica) {}, None, None},
		"lower":                 {func(_, o *Replica) { o.Mark, o.Height = "4", 4 }, Behind, Behind},
		"beyond the checkpoint": {func(n, _ *Replica) { n.Above = 2 }, Behind, Behind},
		"estimated height":      {func(_, o *Replica) { o.Height = 4 }, None, Behind},
		"higher on a fork":      {func(_, o *Replica) { o.Mark, o.Height, o.Known = "x", 6, branch.Known{} }, OtherBranch, OtherBranch},
		"off-chain":             {func(n, _ *Replica) { n.OffChain, n.OffChainParts = true, []string{"x"} }, OffChain, OffChain},
		"given up":              {func(_, o *Replica) { o.GivenUp = "x" }, None, Uncompared},
		"missing removals":      {func(_, o *Replica) { o.Following = true }, None, Behind},
		"damaged":               {func(_, o *Replica) { o.Damaged = true }, Damaged, Damaged},
		"unavailable":           {func(_, o *Replica) { o.Unavailable = true }, Unavailable, Unavailable},
		"no progress reported":  {func(_, o *Replica) { o.Plain, o.Current, o.Ranges = true, false, nil }, Unknown, Unknown},
		"after a handoff":       {func(n, o *Replica) { n.FromAssigner, o.Ranges = true, spans("3-") }, Incomplete, Incomplete},
		"leaving":               {func(_, o *Replica) { o.Leaving = true }, TooFew, TooFew},
		"only its own range": {func(n, o *Replica) {
			n.Role, n.Ranges, o.Ranges = admin.RoleHolder, spans("2-3"), spans("2-3 3-")
		}, None, Incomplete},
	} {
		needed, other := owner(), owner()
		tc.change(&needed, &other)
		needed.End = branch.EndOf("A", needed.Ranges, needed.Mark, "", needed.Height)
		other.End = branch.EndOf("B", other.Ranges, other.Mark, "", other.Height)
		for scope, cause := range map[Scope]Cause{ConfirmedContent: tc.confirmed, AllContent: tc.all} {
			got := Compare([]Replica{other}, needed, scope, 1)
			namesOther := cause != None && cause != TooFew
			if got.Cause != cause || (got.Replicas == 1) != (cause == None) || (got.Indexer == "B") != namesOther {
				t.Errorf("%s, in scope %d: got %+v, want the cause %d", name, scope, got, cause)
			}
		}
	}
}

func TestCompareJoinsOverlappingRanges(t *testing.T) {
	replica := func(role admin.Role, ranges string) Replica {
		return Replica{CoveredPublisher: &admin.CoveredPublisher{Role: role, Ranges: spans(ranges), Mark: "9", Height: 9}}
	}
	for _, tc := range []struct {
		needed, holder, owner string
		want                  bool
	}{
		{"-6 6-7 7-", "-7", "6-", true},
		{"-5 5-6 6-7 7-", "-7", "5-", true},
		{"-6 6-7 7-", "-6", "7-", false}, // neither has the advertisements between 6 and 7
		{"-", "-7", "6-", false},         // nothing shows that 6 precedes 7
	} {
		others := []Replica{replica(admin.RoleHolder, tc.holder), replica(admin.RoleOwner, tc.owner)}
		needed := replica(admin.RoleOwner, tc.needed)
		if got := Compare(others, needed, ConfirmedContent, 1).Enough(); got != tc.want {
			t.Errorf("%q and %q contain %q: got %v, want %v", tc.holder, tc.owner, tc.needed, got, tc.want)
		}
		if Compare(others, needed, ConfirmedContent, 2).Enough() {
			t.Errorf("%q and %q count as two replicas of %q", tc.holder, tc.owner, tc.needed)
		}
	}
}

func TestCompareReplacesAHolderThatIsAheadOfTheOwners(t *testing.T) {
	replica := func(role admin.Role, ranges string, height, pending uint64) Replica {
		p := &admin.CoveredPublisher{
			Role: role, Ranges: spans(ranges), Mark: fmt.Sprint(height), Height: height, ExactHeight: true, Ahead: pending,
		}
		return Replica{CoveredPublisher: p, End: branch.EndOf("", p.Ranges, p.Mark, "", p.Height)}
	}
	holder := replica(admin.RoleHolder, "-4", 9, 0)
	holder.EndHeight = 4
	for name, tc := range map[string]struct {
		other                    Replica
		forLookups, forDeletions bool
	}{
		"it has reached the holder's checkpoint": {replica(admin.RoleOwner, "-", 9, 0), true, true},
		"it has not read all removals":           {replica(admin.RoleOwner, "-", 5, 3), true, false},
		"it has not reached the end":             {replica(admin.RoleOwner, "-", 3, 6), false, false},
	} {
		for scope, want := range map[Scope]bool{ConfirmedContent: tc.forLookups, AllContent: tc.forDeletions} {
			if got := Compare([]Replica{tc.other}, holder, scope, 1).Enough(); got != want {
				t.Errorf("%s, in scope %d: got %v, want %v", name, scope, got, want)
			}
		}
	}
}

// The holder's range ends at the second advertisement, and it has also applied the sixth. Its EndHeight is therefore 6, but it must not
// replace an indexer that has the first four.
func TestCompareIgnoresTheContentBeyondAHoldersRanges(t *testing.T) {
	replicas := ReplicasOf(admin.Coverage{Publishers: []admin.CoveredPublisher{
		{Role: admin.RoleHolder, Ranges: spans("-2"), Mark: "2", Height: 9, ExactHeight: true, EndHeight: 6, Also: []string{"6"}},
		{Role: admin.RoleOwner, Ranges: spans("-"), Mark: "4", Height: 4, ExactHeight: true},
	}}, nil)
	if Compare(replicas[:1], replicas[1], ReportedContent, 1).Enough() {
		t.Error("the holder replaces an owner that has the third and fourth advertisements")
	}
}

// TestCompareReplacesAHolderThatHasComparedTheRetriedAds covers a holder, an indexer that keeps a publisher's content but no longer owns
// the publisher. It lost ownership during ingest, so it has some ads whose height in the chain is unknown. The new owner is stuck on an ad
// that it cannot fetch. The owner can replace the holder only after the holder has checked whether it has that ad itself, and has reported
// the check in the field Compared.
func TestCompareReplacesAHolderThatHasComparedTheRetriedAds(t *testing.T) {
	for compared, want := range map[string]bool{"digest": true, "another digest": false} {
		replicas := ReplicasOf(admin.Coverage{Publishers: []admin.CoveredPublisher{
			{Role: admin.RoleOwner, Ranges: spans("-"), Mark: "7", Height: 7, Above: 1, Ahead: 2, Retried: "digest"},
			{Role: admin.RoleHolder, Ranges: spans("-3"), Mark: "3", Height: 9, Also: []string{"5"}, Compared: []string{compared}},
		}}, nil)
		if got := Compare(replicas[:1], replicas[1], ConfirmedContent, 1).Enough(); got != want {
			t.Errorf("after comparing %s: got %v, want %v", compared, got, want)
		}
	}
}

// TestCompareCountsAHoldersAdsBeyondItsCheckpoint covers a publisher that died during a backlog, with or without a checkpoint. Its owner
// was closed after it had applied three of the newest ads. Another owner replaces it only if it has applied as many.
func TestCompareCountsAHoldersAdsBeyondItsCheckpoint(t *testing.T) {
	for _, at := range []admin.CoveredPublisher{{}, {Ranges: spans("-2"), Mark: "2", Height: 2}} {
		for applied, want := range map[uint64]bool{2: false, 3: true} {
			holder := at
			holder.Role, holder.Above, holder.Ahead, holder.Also = admin.RoleHolder, 3, 4, []string{"8"}
			owner := admin.CoveredPublisher{
				Role: admin.RoleOwner, Ranges: spans("-"), Mark: at.Mark, Height: at.Height,
				Above: applied, Ahead: applied + 1, Gaps: []string{"6", "7"},
			}
			replicas := ReplicasOf(admin.Coverage{Publishers: []admin.CoveredPublisher{owner, holder}}, nil)
			if got := Compare(replicas[:1], replicas[1], ConfirmedContent, 1).Enough(); got != want {
				t.Errorf("at height %d, the owner has applied %d more ads: got %v, want %v", at.Height, applied, got, want)
			}
		}
	}
}

// The holder has read past a gap at which the owner is stuck, and cannot tell where its content ends.
func TestCompareReplacesAHolderWhoseExtraAdsAreMatched(t *testing.T) {
	for matched, forLookups := range map[string]bool{"digest": true, "another digest": false} {
		replicas := ReplicasOf(admin.Coverage{Publishers: []admin.CoveredPublisher{
			{Role: admin.RoleOwner, Ranges: spans("-"), Mark: "10", Height: 10, Above: 1, BeyondGap: "13", HasExtraAds: []string{matched}},
			{Role: admin.RoleHolder, Ranges: spans("-10"), Mark: "10", Height: 13, Also: []string{"13"}, ExtraAds: "digest"},
		}}, nil)
		for scope, want := range map[Scope]bool{ConfirmedContent: forLookups, ReportedContent: forLookups, AllContent: false} {
			if got := Compare(replicas[:1], replicas[1], scope, 1).Enough(); got != want {
				t.Errorf("after matching %s, in scope %d: got %v, want %v", matched, scope, got, want)
			}
		}
	}
}

// In each case, the other replica has applied as many advertisements as the needed one. Advertisements are named after their heights.
func TestCompareDetectsDifferentAdsBeyondTheCheckpoint(t *testing.T) {
	owner := func(p admin.CoveredPublisher) Replica {
		p.Role, p.Ranges, p.Mark = admin.RoleOwner, spans("-"), fmt.Sprint(p.Height)
		end := branch.EndOf("", p.Ranges, p.Mark, "", p.Height).WithBeyond(p.BeyondGap)
		return Replica{CoveredPublisher: &p, End: end, PendingAds: p.Ahead - p.Above, Known: branch.Known{{Ad: "5"}: true}}
	}
	// withGap returns a replica that cannot read the advertisements 6 and 7. It has read three more, and has applied two of them.
	withGap := func(pending, newestApplied string) Replica {
		return owner(admin.CoveredPublisher{Height: 5, Above: 2, Ahead: 3, Gaps: []string{"7", pending}, BeyondGap: newestApplied})
	}
	withoutEntries := owner(admin.CoveredPublisher{Height: 5, Above: 2, AboveHeight: 8, Ahead: 3, Gaps: []string{"6"}})
	// alsoLacks returns a replica that has read two more advertisements than withoutEntries, and lacks the entries of a second one.
	alsoLacks := func(height uint64) Replica {
		return owner(admin.CoveredPublisher{
			Height: 5, Above: 3, AboveHeight: 10, Ahead: 5, Gaps: []string{"6", fmt.Sprint(height)}, GapOffsets: []uint64{1, height - 5},
		})
	}
	for name, tc := range map[string]struct {
		needed, other Replica
		want          bool
	}{
		"it is ahead, but lacks an older ad":     {withoutEntries, alsoLacks(8), false},
		"it is ahead, and lacks a newer ad":      {withoutEntries, alsoLacks(9), true},
		"both lack the same entries":             {withoutEntries, withoutEntries, true},
		"it has the entries, and the newest ad":  {withoutEntries, owner(admin.CoveredPublisher{Height: 8}), true},
		"it has the entries, but not the newest": {withoutEntries, owner(admin.CoveredPublisher{Height: 7}), false},
		"both have the same gap and failure":     {withGap("9", "10"), withGap("9", "10"), true},
		"it lacks the newest ad":                 {withGap("9", "10"), withGap("10", "9"), false},
		"it lacks an ad in between":              {withGap("9", "10"), withGap("8", "10"), false},
	} {
		if got := Compare([]Replica{tc.other}, tc.needed, ConfirmedContent, 1).Enough(); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
