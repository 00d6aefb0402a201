package holdings

import (
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

// TestBorrowedRangesNeedALender compares replicas of a chain whose first advertisement is missing, so that none has a checkpoint. The
// counts of an owner include the advertisements that it has borrowed.
func TestBorrowedRangesNeedALender(t *testing.T) {
	lent := []admin.Range{{From: "gap", To: "x"}}
	lender := Replica{CoveredPublisher: &admin.CoveredPublisher{Role: admin.RoleHolder, Spans: lent, Above: 9, Also: []string{"x"}}}
	owner := Replica{CoveredPublisher: &admin.CoveredPublisher{Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Borrowed: lent, Above: 9}}
	for _, test := range []struct {
		name   string
		others []Replica
		needed Replica
		want   int
	}{
		{"the borrower does not replace its lender", []Replica{owner}, lender, 0},
		{"nor does it replace another owner", []Replica{owner}, owner, 0},
		{"it does together with a lender", []Replica{owner, lender}, lender, 1},
		{"one lender completes only one replica", []Replica{owner, owner, lender}, lender, 1},
		{"two lenders complete two", []Replica{owner, owner, lender, lender}, lender, 2},
	} {
		if got := Compare(test.others, test.needed, ConfirmedContent, 2).Replicas; got != test.want {
			t.Errorf("%s: got %d replicas, want %d", test.name, got, test.want)
		}
	}
}

// TestHolderThatHasStoppedReading compares a holder whose checkpoint is older than every advertisement that the owner knows.
func TestHolderThatHasStoppedReading(t *testing.T) {
	replica := func(role admin.Role, from, to, mark string, height uint64) Replica {
		ranges := []admin.Range{{From: from, To: to}}
		return Replica{
			CoveredPublisher: &admin.CoveredPublisher{Role: role, Ranges: ranges, Mark: mark, Height: height, ExactHeight: true},
			End:              branch.EndOf("indexer", ranges, mark, "", height), Known: branch.Known{},
		}
	}
	others := []Replica{
		replica(admin.RoleHolder, "", "a", "c", 30), replica(admin.RoleHolder, "a", "b", "c", 30), replica(admin.RoleOwner, "b", "", "c", 30),
	}
	for end, want := range map[string]int{"a": 1, "on an abandoned branch": 0} {
		if got := Compare(others, replica(admin.RoleHolder, "", end, end, 10), AllContent, 1).Replicas; got != want {
			t.Errorf("for a holder that ends at %q: got %d replicas, want %d", end, got, want)
		}
	}
}

func TestLenderCompletesTheBorrowerThatHasTheRest(t *testing.T) {
	lent := []admin.Range{{From: "gap", To: "x"}}
	broken, whole := Part{Ranges: []admin.Range{{From: "a"}}, Borrowed: lent}, Part{Ranges: []admin.Range{{}}, Borrowed: lent}
	for _, parts := range [][]Part{{broken, whole, {Spans: lent}}, {whole, broken, {Spans: lent}}} {
		if got := Copies(parts, admin.Range{}, 0, 2); got != 1 {
			t.Errorf("got %d replicas of %+v, want 1", got, parts)
		}
	}
}

func TestWiderRangeCoversABorrowedOne(t *testing.T) {
	lender := Part{Spans: spans("1-3")}
	for runs, want := range map[string]int{"1-2": 1, "-1": 0, "3-4": 0} {
		owner := Part{Ranges: spans("-"), Borrowed: spans("2-3"), Layout: &admin.Layout{Runs: spans(runs)}}
		if got := Copies([]Part{owner, lender}, admin.Range{}, 0, 2); got != want {
			t.Errorf("with the run %s: got %d replicas, want %d", runs, got, want)
		}
	}
}

func TestOrderShowsThatCrossingReplicasAreIndependent(t *testing.T) {
	for _, test := range []struct {
		order []string
		want  int
	}{{[]string{"1", "2"}, 2}, {[]string{"2", "1"}, 1}} {
		parts := []Part{{Ranges: spans("-1 2-"), Layout: &admin.Layout{Order: test.order}}, {Ranges: spans("-2")}, {Ranges: spans("1-")}}
		if got := Copies(parts, admin.Range{}, 0, 2); got != test.want {
			t.Errorf("with the order %v: got %d replicas, want %d", test.order, got, test.want)
		}
	}
}

// The owner has passed more advertisements than the holder has applied, but has yet to fetch those that it skipped while it was frozen.
func TestOwnerWithSkippedAdsDoesNotReplaceANewerSpan(t *testing.T) {
	holder := Replica{PendingAds: 50, CoveredPublisher: &admin.CoveredPublisher{
		Role: admin.RoleHolder, Spans: spans("180-230"), Mark: "70", Height: 70, Above: 80, Also: []string{"230"},
	}}
	owner := Replica{CoveredPublisher: &admin.CoveredPublisher{
		Role: admin.RoleOwner, Ranges: spans("-"), Mark: "160", Height: 160, Above: 70, Unsure: true, More: true,
	}}
	if got := Compare([]Replica{owner}, holder, ConfirmedContent, 1).Replicas; got != 0 {
		t.Errorf("got %d replicas, want 0", got)
	}
}

// The holder's range ends where no other does, so only the sections of another range show that the owner has taken over later.
func TestSectionsShowThatAHolderEndsBeforeATakeover(t *testing.T) {
	replica := func(role admin.Role, ranges []admin.Range, layout *admin.Layout) Replica {
		return Replica{
			CoveredPublisher: &admin.CoveredPublisher{Role: role, Ranges: ranges, Mark: "head", Height: 30, Layout: layout},
			End:              branch.EndOf("indexer", ranges, "head", "", 30), Known: branch.Known{},
		}
	}
	for runs, want := range map[string]int{"": 0, "-a a-b": 1} {
		others := []Replica{replica(admin.RoleHolder, spans("-b"), &admin.Layout{Runs: spans(runs)}), replica(admin.RoleOwner, spans("b-"), nil)}
		needed := replica(admin.RoleHolder, spans("-a"), nil)
		needed.End = branch.EndOf("needed", needed.Ranges, "a", "", 30)
		if got := Compare(others, needed, AllContent, 1).Replicas; got != want {
			t.Errorf("with the sections %q: got %d replicas, want %d", runs, got, want)
		}
	}
}
