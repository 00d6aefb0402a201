package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestAlertsWhenAReplicaStaysBehind restarts an indexer that has missed an advertisement, and that cannot reach the other owner's log. The
// assigner must report that a replica is behind.
func TestAlertsWhenAReplicaStaysBehind(t *testing.T) {
	t.Parallel()
	p := &harness.Pool{Dir: harness.WorkDir(t)}
	ahead := harness.StartIndexer(t, p.Dir, "ahead", "--assigned-only")
	behind := harness.StartIndexer(t, p.Dir, "behind", "--assigned-only")
	var isCut atomic.Bool
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: harness.HostPort(ahead.Find)})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isCut.Load() && strings.HasPrefix(r.URL.Path, "/signpost/v1/segments/") {
			http.Error(w, "the test has cut this route", http.StatusBadGateway)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	p.File = harness.WritePoolLines(t, p.Dir, strings.Replace(harness.PoolLine(ahead), ahead.Find, server.URL, 1), harness.PoolLine(behind))
	p.StartAssigner(t, harness.AnyPort, "--replication", "2", "--listen-metrics", harness.AnyPort)
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"assigner": p.Assigner.AwaitReady().Metrics}}
	publisher := newLeaver(t, "goes away")
	publisher.Add("first", harness.Multihashes("on both", 10))
	publisher.Announce(p.Announce)
	harness.UntilDone(t, ahead.Ingest, publisher.Chain)
	harness.UntilDone(t, behind.Ingest, publisher.Chain)
	harness.Eventually(t, "the pool is redundant", func() error {
		if said := harness.Command(t, "health", p.Admin).Stdout; !regexp.MustCompile(`^.*; the pool would survive`).MatchString(said) {
			return fmt.Errorf("health says %q", said)
		}
		return nil
	})
	o.untilHealthy()

	f := o.after(func() {
		behind.Kill()
		publisher.Add("second", harness.Multihashes("on one", 10))
		publisher.Announce(p.Announce)
		harness.UntilDone(t, ahead.Ingest, publisher.Chain)
		publisher.leave()
		isCut.Store(true)
		behind.Restart()
	}, map[string]string{"assigner": "replica-behind"})
	f.fires(t, p.Dir, map[string][]string{"SignpostReplicaBehind": {"assigner"}})
}

// TestAlertsWhenAZoneIsAtRisk moves one of two indexers into the zone (failure domain) of the other. The assigner must report that the pool
// would no longer survive the loss of a zone.
func TestAlertsWhenAZoneIsAtRisk(t *testing.T) {
	t.Parallel()
	p := &harness.Pool{Dir: harness.WorkDir(t)}
	stays := harness.StartIndexer(t, p.Dir, "stays", "--assigned-only", "--zone", "east")
	moves := harness.StartIndexer(t, p.Dir, "moves", "--assigned-only", "--zone", "west")
	p.File = harness.WritePool(t, p.Dir, stays, moves)
	p.StartAssigner(t, harness.AnyPort, "--replication", "2", "--listen-metrics", harness.AnyPort)
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"assigner": p.Assigner.AwaitReady().Metrics}}
	harness.Eventually(t, "the pool survives a zone", func() error {
		said := harness.Command(t, "pool", "list", "--admin", p.Admin).Stdout
		if !regexp.MustCompile(`(?s)^the pool would survive the loss of any one zone\n.*\beast\b.*\bwest\b`).MatchString(said) {
			return fmt.Errorf("pool list says %q", said)
		}
		return harness.MetricIs(p.Assigner.AwaitReady().Metrics, "signpost_assigner_survives_zone_loss", 1)
	})
	o.untilHealthy()

	f := o.after(func() {
		moves.Kill()
		moves.Extra = stays.Extra
		moves.Restart()
	}, map[string]string{"assigner": "zone-at-risk"})
	f.fires(t, p.Dir, map[string][]string{"SignpostZoneAtRisk": {"assigner"}})
	if err := harness.MetricIs(p.Assigner.AwaitReady().Metrics, "signpost_assigner_survives_zone_loss", 0); err != nil {
		t.Error(err)
	}
}
