package e2e

import (
	"fmt"
	"regexp"
	"testing"
)

// TestAlertsWhenAReplicaStaysBehind gives each of two indexers a different branch of a chain, and then shuts the publisher down. The pool
// cannot repair this difference, so the assigner must report that a replica is behind.
func TestAlertsWhenAReplicaStaysBehind(t *testing.T) {
	t.Parallel()
	p := startPool(t, workDir(t), 2, "--replication", "2", "--listen-metrics", anyPort)
	o := &observed{t: t, dir: p.dir, daemons: map[string]string{"assigner": p.assigner.ready().Metrics}}
	ahead, behind := p.indexers[0], p.indexers[1]
	publisher := newLeaver(t, "goes away")
	publisher.add("first", multihashes("on both", 10))
	publisher.announce(p.announce)
	untilDone(t, ahead.Ingest, publisher.chain)
	untilDone(t, behind.Ingest, publisher.chain)
	eventually(t, "the pool is redundant", func() error {
		if said := command(t, "health", p.admin).stdout; !regexp.MustCompile(`^.*; the pool would survive`).MatchString(said) {
			return fmt.Errorf("health says %q", said)
		}
		return nil
	})
	o.untilHealthy()

	f := o.after(func() {
		ahead.kill()
		publisher.add("abandoned", multihashes("on one", 10))
		publisher.announce(behind.Ingest)
		untilDone(t, behind.Ingest, publisher.chain)
		behind.kill()
		publisher.leave()

		ahead.restart()
		restored := newLeaver(t, "goes away")
		restored.add("first", multihashes("on both", 10))
		restored.add("second", multihashes("on the other", 10))
		restored.add("third", multihashes("also on the other", 10))
		restored.announce(p.announce)
		untilDone(t, ahead.Ingest, restored.chain)
		restored.leave()
		behind.restart()
	}, map[string]string{"assigner": "replica-behind"})
	f.fires(t, p.dir, map[string][]string{"SignpostReplicaBehind": {"assigner"}})
}

// TestAlertsWhenAZoneIsAtRisk moves one of two indexers into the zone (failure domain) of the other. The assigner must report that the pool
// would no longer survive the loss of a zone.
func TestAlertsWhenAZoneIsAtRisk(t *testing.T) {
	t.Parallel()
	p := &pool{dir: workDir(t)}
	stays := startIndexer(t, p.dir, "stays", "--assigned-only", "--zone", "east")
	moves := startIndexer(t, p.dir, "moves", "--assigned-only", "--zone", "west")
	p.file = writePool(t, p.dir, stays, moves)
	p.startAssigner(t, anyPort, "--replication", "2", "--listen-metrics", anyPort)
	o := &observed{t: t, dir: p.dir, daemons: map[string]string{"assigner": p.assigner.ready().Metrics}}
	eventually(t, "the pool survives a zone", func() error {
		said := command(t, "pool", "list", "--admin", p.admin).stdout
		if !regexp.MustCompile(`(?s)^the pool would survive the loss of any one zone\n.*\beast\b.*\bwest\b`).MatchString(said) {
			return fmt.Errorf("pool list says %q", said)
		}
		return metricIs(p.assigner.ready().Metrics, "signpost_assigner_survives_zone_loss", 1)
	})
	o.untilHealthy()

	f := o.after(func() {
		moves.kill()
		moves.extra = stays.extra
		moves.restart()
	}, map[string]string{"assigner": "zone-at-risk"})
	f.fires(t, p.dir, map[string][]string{"SignpostZoneAtRisk": {"assigner"}})
	if err := metricIs(p.assigner.ready().Metrics, "signpost_assigner_survives_zone_loss", 0); err != nil {
		t.Error(err)
	}
}
