package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestCrashLoopingNodeIsHandedOff repeatedly kills an indexer and restarts it, as a supervisor would, so that it is never down for the
// whole grace period. Once the assigner detects the crash loop, it must assign no new publishers to that indexer. After the grace
// period, the crashing indexer's publishers must move to another indexer, even if it is running at that moment. The status, events,
// health report and alert must all show this.
func TestCrashLoopingNodeIsHandedOff(t *testing.T) {
	t.Parallel()
	const noticed = "it has restarted 5 times within 10m0s"
	p := harness.StartPool(t, harness.WorkDir(t), 2, "--grace", "8s", "--listen-metrics", harness.AnyPort)
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"assigner": p.Assigner.AwaitReady().Metrics}}
	b := harness.NewLedger(t, "at a node that crashes")
	for range 3 {
		b.Publish(20)
	}
	b.Announce(p.Announce)
	bad := p.Owner(t, b.ID)
	good := p.Others(bad)
	harness.UntilDone(t, bad.Ingest, b.Chain)
	o.untilHealthy()

	f := o.after(func() {
		began, handed := time.Now(), false
		for n := 1; !handed; n++ {
			crashInPool(t, p, bad, n)
			owners, err := harness.OwnersOf(good, b.ID)
			if err != nil {
				t.Fatal(err)
			}
			handed = len(owners) == 1
			if handed && n < 5 || time.Since(began) > 2*harness.Patience {
				t.Fatalf("after %d crashes in %v: handed off %v", n, time.Since(began), handed)
			}
			if handed {
				t.Logf("handed off after %d crashes in %v", n, time.Since(began).Round(time.Millisecond))
			}
		}
	}, map[string]string{"assigner": "pool-node-silent"})
	f.fires(t, p.Dir, map[string][]string{"SignpostPoolNodeSilent": {"assigner"}, "SignpostAssignerNoRoom": nil})

	// The crashing indexer is running and has the lowest load, but must not get new publishers.
	newcomers(t, p, "beside a node that crashes", 2, bad)
	if err := stateIs(p, bad, assigner.StateLost); err != nil {
		t.Error(err)
	}
	for _, what := range []string{"list", "events"} {
		if r := p.Command(t, what); r.Code != 0 || !strings.Contains(r.Stdout, noticed) {
			t.Errorf("signpost pool %s does not say %q\n%s%s", what, noticed, r.Stdout, r.Stderr)
		}
	}
	if r := harness.Command(t, "health", "--admin", o.daemons["assigner"]); !strings.Contains(r.Stdout, bad.Admin+" is lost") {
		t.Errorf("signpost health does not name the node:\n%s", r.Stdout)
	}
	b.Publish(20)
	b.Announce(p.Announce)
	harness.UntilIndexed(t, good[0].Ingest, b.Head)
	b.Want.MustFind(t, p.Frontend, "with an ad that is new")
	// The checkpoint does not wait for the older items, which the new owner stores again in the background.
	harness.Eventually(t, "the new owner has all content", func() error { return b.Want.Check(good[0].Find) })
}

// crashInPool kills an indexer for the n-th time, restarts it, and waits until the assigner has recorded the restart.
func crashInPool(t *testing.T, p *harness.Pool, ix *harness.Indexer, n int) {
	t.Helper()
	ix.Kill()
	harness.Client.CloseIdleConnections()
	ix.Restart()
	harness.Eventually(t, fmt.Sprintf("restart %d of %s is seen", n, ix.Name), func() error {
		a, err := harness.Get(p.Admin+assigner.EventsPath, "")
		if err != nil {
			return err
		}
		var page assigner.EventPage
		if err := json.Unmarshal(a.Body, &page); err != nil {
			return fmt.Errorf("%w: %s", err, a.Body)
		}
		seen := 0
		for _, e := range page.Events {
			if e.Indexer.String() == ix.ID && e.Text == "restarted" {
				seen++
			}
		}
		if seen < n {
			return fmt.Errorf("%d are", seen)
		}
		return nil
	})
}
