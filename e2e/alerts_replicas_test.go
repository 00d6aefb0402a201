package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// TestAlertsWhenAReplicaStaysBehind has one indexer miss the last advertisement of a publisher that then goes away. The other
// indexer loses its recent blocks, so nothing can repair the difference.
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
		behind.kill()
		publisher.add("second", multihashes("on one", 10))
		publisher.announce(p.announce)
		untilDone(t, ahead.Ingest, publisher.chain)
		publisher.leave()
		ahead.kill()
		if err := os.RemoveAll(filepath.Join(ahead.dir, "recent")); err != nil {
			t.Fatal(err)
		}
		ahead.restart()
		behind.restart()
	}, map[string]string{"assigner": "replica-behind"})
	f.fires(t, p.dir, map[string][]string{"SignpostReplicaBehind": {"assigner"}})
}
