package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

func TestAlertsIgnoreBrokenPublisherInPool(t *testing.T) {
	t.Parallel()
	p := startPool(t, workDir(t), 2, "--replication", "2", "--listen-metrics", anyPort)
	metrics := p.assigner.ready().Metrics
	o := &observed{t: t, dir: p.dir, daemons: map[string]string{"assigner": metrics, "indexer": p.indexers[0].Admin}}
	o.untilHealthy()

	broken := newChain(t, "has a gap in a pool")
	missing, err := cid.NewPrefixV1(cid.DagJSON, multihash.SHA2_256).Sum([]byte("an ad that was lost"))
	if err != nil {
		t.Fatal(err)
	}
	broken.head = missing
	broken.add("above", multihashes("above the gap", 10))
	f := o.after(func() {
		broken.announce(p.announce)
		eventually(t, "the assigner blames the publisher", func() error {
			const want = `signpost_assigner_publisher_fault{code="publisher-gap"} 1`
			if !strings.Contains(string(mustGet(t, metrics+"/metrics", "").body), want) {
				return fmt.Errorf("its metrics lack %s", want)
			}
			return nil
		})
	}, map[string]string{"indexer": "publisher-gap"})
	f.fires(t, p.dir, map[string][]string{"SignpostPublisherGap": nil})

	const survives = "the pool would survive the loss of any one indexer\n"
	if r := command(t, "health", p.admin); r.code != 0 || !strings.HasPrefix(r.stdout, "ok; "+survives) {
		t.Errorf("health: got the exit code %d and\n%s\nwant a healthy pool", r.code, r.stdout)
	}
	if list := p.command(t, "list").stdout; !strings.HasPrefix(list, survives) || !strings.Contains(list, broken.id.String()) {
		t.Errorf("pool list: got\n%s\nwant a healthy pool, and the broken publisher", list)
	}
}
