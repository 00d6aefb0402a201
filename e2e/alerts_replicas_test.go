package e2e

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// TestAlertsWhenAReplicaStaysBehind gives each of two indexers a different branch of a chain, and then shuts the publisher down. The pool
// cannot repair this difference, so the assigner must report that a replica is behind.
func TestAlertsWhenAReplicaStaysBehind(t *testing.T) {
	if protocol.Segments {
		t.Skip("the replicas of two branches become the union of their logs, so none stays behind")
	}
	t.Parallel()
	p := harness.StartPool(t, harness.WorkDir(t), 2, "--replication", "2", "--listen-metrics", harness.AnyPort)
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"assigner": p.Assigner.AwaitReady().Metrics}}
	ahead, behind := p.Indexers[0], p.Indexers[1]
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
		ahead.Kill()
		publisher.Add("abandoned", harness.Multihashes("on one", 10))
		publisher.Announce(behind.Ingest)
		harness.UntilDone(t, behind.Ingest, publisher.Chain)
		behind.Kill()
		publisher.leave()

		ahead.Restart()
		restored := newLeaver(t, "goes away")
		restored.Add("first", harness.Multihashes("on both", 10))
		restored.Add("second", harness.Multihashes("on the other", 10))
		restored.Add("third", harness.Multihashes("also on the other", 10))
		restored.Announce(p.Announce)
		harness.UntilDone(t, ahead.Ingest, restored.Chain)
		restored.leave()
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
