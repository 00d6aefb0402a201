package indexer

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// TestUnobtainableRangeIsAGapUntilSkipped asks an indexer for a range that no member has, and of which the publisher has lost the newest
// advertisement but one. The indexer must report the gap until an operator skips it, and must never claim what precedes the gap. A restart
// changes none of that, even if the publisher no longer responds.
func TestUnobtainableRangeIsAGapUntilSkipped(t *testing.T) {
	t.Parallel()
	a := newAuthor(t)
	for _, context := range []string{"before the gap", "lost", "after the gap"} {
		a.publish(context, "metadata")
	}
	lost := a.ads[1]
	a.lost.Store(lost.String(), true)
	n := inOnePool(t, 1)[0]
	offer := admin.Offer{Publisher: a.info.ID, Mark: a.head.String(), Height: 3, Addrs: []string{a.info.Addrs[0].String()}}
	out, err := n.roleClient().TakeOver(t.Context(), admin.TakeOver{From: newAuthor(t).info.ID, Offers: []admin.Offer{offer}})
	wantAll(t, out, err)

	unobtainable := func() []string { return holdings.UnobtainableOf(n.roles().Publishers[0].Layout) }
	reportsGap := func() bool { return strings.Contains(n.condition(health.PublisherGap), lost.String()) }
	restart := func() {
		n.stop()
		cfg := n.ix.cfg
		n = startNode(t, func(c *Config) {
			pooled(c)
			c.DataDir, c.Key, c.IndexSecret = cfg.DataDir, cfg.Key, cfg.IndexSecret
		})
		if got := unobtainable(); !slices.Equal(got, []string{lost.String()}) {
			t.Errorf("after a restart, got the unobtainable ranges %v, want the one that ends at %s", got, lost)
		}
	}

	// The first request ends at the gap. Like the assigner, the test then asks for the rest.
	n.requestFill(roleops.Fill{Publisher: a.info.ID, Top: a.head.String(), Height: 3})
	n.eventually("the first request ends", func() bool {
		_, isBusy := n.ix.store.Bulk.TransferOf(a.info.ID)
		return !isBusy
	})
	n.requestFill(roleops.Fill{Publisher: a.info.ID, Top: lost.String(), Height: 2})
	n.eventually("the range is unobtainable", func() bool { return len(unobtainable()) > 0 })

	a.away.Store(true)
	restart()
	n.eventually("health reports the gap", reportsGap)
	if err := n.roleClient().Skip(t.Context(), a.info.ID, a.ads[0], "not the gap"); !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("skip of another advertisement: got %v, want ErrNotFound", err)
	}
	if err := n.roleClient().Skip(t.Context(), a.info.ID, lost, "the publisher has lost it"); err != nil {
		t.Fatal(err)
	}
	n.eventually("health no longer reports the gap", func() bool { return !reportsGap() })

	restart()
	if gap := n.ix.copier.Gap(a.info.ID); gap.Ad.Defined() {
		t.Errorf("after a restart, got the gap %s, want none", gap.Ad)
	}
	n.wantFound(map[string]string{"after the gap": "metadata"}, "before the gap", "lost", "after the gap")
	role := n.roles().Publishers[0]
	if claimed := slices.Concat(role.Ranges, role.Spans); slices.ContainsFunc(claimed, func(r admin.Range) bool { return r.From == "" }) {
		t.Errorf("got the ranges %v, want none from the start of the chain", claimed)
	}
}

// requestFill asks the node to store a range, as the assigner would.
func (n *node) requestFill(r roleops.Fill) {
	n.t.Helper()
	request, err := json.Marshal([]roleops.Fill{r})
	if err != nil {
		n.t.Fatal(err)
	}
	status, _, body := n.call(http.MethodPost, n.admin+roleops.FillPath, string(request))
	if status != http.StatusOK {
		n.t.Fatalf("fill: got the status %d: %s", status, body)
	}
	var out []admin.Outcome
	err = json.Unmarshal([]byte(body), &out)
	wantAll(n.t, out, err)
}
