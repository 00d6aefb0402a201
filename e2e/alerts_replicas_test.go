package e2e

import (
	"fmt"
	"regexp"
	"testing"
)

// TestAlertsWhenAReplicaStaysBehind shows each indexer another branch of a chain, whose publisher then goes away. Nothing can
// repair that difference.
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
