package indexer

import (
	"net/http"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/ingest"
)

// TestBlockedReprocessingStaysVisible makes the publisher lose an advertisement that a resync needs. Health and the status
// must show that, also after newer advertisements, until the publisher serves it again.
func TestBlockedReprocessingStaysVisible(t *testing.T) {
	t.Parallel()
	n, a := startNode(t, nil), newPlainAuthor(t)
	publish := func(content string) {
		a.add(modelAd{provider: a.info.ID, context: content, content: content})
		a.index(n)
	}
	reportsGap := func() bool {
		n.ix.lag.Measure(t.Context())
		_, _, body := n.call(http.MethodGet, n.admin+health.Path, "")
		return strings.Contains(body, string(health.PublisherGap))
	}
	const complete = "Clients find all of its content"

	publish("first")
	publish("older")
	publish("lost")
	lost := a.head.String()
	a.lost.Store(lost, true)
	succeed(t, n.ix.ingester.Sync(a.info.ID, ingest.SyncOptions{Resync: true}))
	n.eventually("health reports the gap", reportsGap)

	publish("newer")
	if status := (nodes{n}).says(a.info.ID); strings.Contains(status, complete) || !strings.Contains(status, lost) || !reportsGap() {
		t.Errorf("got the status %q and a gap in health: %v; want both to name %s", status, reportsGap(), lost)
	}

	a.lost.Delete(lost)
	publish("newest")
	nodes{n}.awaitText(a.info.ID, complete)
	n.eventually("the older content is found, and the gap has ended", func() bool { return nodes{n}.finds("older") && !reportsGap() })
}
