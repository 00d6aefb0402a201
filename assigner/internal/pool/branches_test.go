package pool

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

// doneWith is a fake indexer that reports the listed ads as processed.
type doneWith []string

func (d doneWith) Progress(_ context.Context, ads []string) ([]branch.Progress, error) {
	all := make([]branch.Progress, len(ads))
	for i, ad := range ads {
		if slices.Contains(d, ad) {
			all[i] = branch.Done
		}
	}
	return all, nil
}

// TestContentStaysUntilAnOwnerIsOnItsBranch covers a publisher that has switched to a new branch of its chain. A lagging former owner
// (the holder) has the old branch, and does not know of the switch yet. Unless the owner has also processed the old branch, the
// holder's content must not be released, and must count as missing if the holder is lost.
func TestContentStaysUntilAnOwnerIsOnItsBranch(t *testing.T) {
	for _, has := range []doneWith{{"new"}, {"old", "new"}} {
		now, p := time.Now(), newPool()
		member := func(id peer.ID, r admin.PublisherRole) *Member {
			n := newMember(now)
			r.Publisher, n.facts = "publisher", &Facts{ID: id}
			n.facts.SetRoles([]admin.PublisherRole{r})
			p.Registry.members = append(p.Registry.members, n)
			return n
		}
		holder := member("holder", admin.PublisherRole{Role: admin.RoleHolder, Ranges: []admin.Range{{To: "old"}}, Mark: "old", Height: 2})
		owner := member("owner", admin.PublisherRole{Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: "new", Height: 3})
		p.Planner.Clean()
		p.Poller.readBranches(t.Context(), has, nil, owner.facts)
		steps := p.Planner.withCleanup(p.Planner.Peek(now), nil)
		released, replaced := len(steps) > 0, len(p.Lost.missingRoles(p.Registry.snapshots(now), holder.facts, true)) == 0
		if want := slices.Contains(has, "old"); released != want || replaced != want {
			t.Errorf("the owner has %q: released %v, replaced %v", has, released, replaced)
		}
	}
}
