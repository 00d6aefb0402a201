package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

func TestAlertsIgnoreBrokenPublisherInPool(t *testing.T) {
	t.Parallel()
	p := harness.StartPool(t, harness.WorkDir(t), 2, "--replication", "2", "--listen-metrics", harness.AnyPort)
	metrics := p.Assigner.AwaitReady().Metrics
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"assigner": metrics, "indexer": p.Indexers[0].Admin}}
	o.untilHealthy()

	broken := harness.NewChain(t, "has a gap in a pool")
	missing, err := cid.NewPrefixV1(cid.DagJSON, multihash.SHA2_256).Sum([]byte("an ad that was lost"))
	if err != nil {
		t.Fatal(err)
	}
	broken.Head = missing
	broken.Add("above", harness.Multihashes("above the gap", 10))
	f := o.after(func() {
		broken.Announce(p.Announce)
		harness.Eventually(t, "the assigner blames the publisher", func() error {
			const want = `signpost_assigner_publisher_fault{code="publisher-gap"} 1`
			if !strings.Contains(string(harness.MustGet(t, metrics+"/metrics", "").Body), want) {
				return fmt.Errorf("its metrics lack %s", want)
			}
			return nil
		})
	}, map[string]string{"indexer": "publisher-gap"})
	f.fires(t, p.Dir, map[string][]string{"SignpostPublisherGap": nil})
	normalState{metrics: o.daemons, health: []string{p.Admin}, says: "publisher-gap"}.staysQuiet(t, p.Dir)

	const survives = "the pool would survive the loss of any one indexer\n"
	if r := harness.Command(t, "health", p.Admin); r.Code != 0 || !strings.HasPrefix(r.Stdout, "ok; "+survives) {
		t.Errorf("health: got the exit code %d and\n%s\nwant a healthy pool", r.Code, r.Stdout)
	}
	if list := p.Command(t, "list").Stdout; !strings.HasPrefix(list, survives) || !strings.Contains(list, broken.ID.String()) {
		t.Errorf("pool list: got\n%s\nwant a healthy pool, and the broken publisher", list)
	}
}
