package e2e

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// handoffStep is a point in the move of a publisher. The target becomes an owner first, and the source then withdraws its log.
type handoffStep string

const (
	afterRequest    handoffStep = "after the request"
	afterTakeover   handoffStep = "after the takeover"
	afterWithdrawal handoffStep = "after the withdrawal"
)

// handoffKill describes which process is killed at which point of a handoff.
type handoffKill struct {
	victim string // assigner, source or target
	when   handoffStep
	after  time.Duration
}

// TestKillAtAnyStepOfAHandoff sends SIGKILL to the assigner, the source or the target of a handoff, while the publisher keeps publishing.
// Once all processes run again, the publisher must have one owner, and every multihash must be found and stored once.
func TestKillAtAnyStepOfAHandoff(t *testing.T) {
	t.Parallel()
	kills := []handoffKill{
		{victim: "source", when: afterRequest},
		{victim: "target", when: afterRequest},
		{victim: "source", when: afterTakeover},
		{victim: "target", when: afterTakeover},
		{victim: "assigner", when: afterTakeover},
		{victim: "source", when: afterWithdrawal},
		{victim: "target", when: afterWithdrawal},
	}
	seed := seedtest.Seed(t)
	if harness.Soak() {
		rng := rand.New(rand.NewPCG(seed, 2))
		for len(kills) < 40 {
			k := handoffKill{after: time.Duration(rng.Int64N(int64(40 * time.Millisecond)))}
			k.victim = []string{"assigner", "source", "target"}[rng.IntN(3)]
			k.when = []handoffStep{afterRequest, afterTakeover, afterWithdrawal}[rng.IntN(3)]
			kills = append(kills, k)
		}
	}
	dir := harness.WorkDir(t)
	p := harness.StartPool(t, dir, 2, "--intents", filepath.Join(dir, "intents.txt"),
		"--journal", filepath.Join(dir, "journal"))
	b := harness.NewLedger(t, "moved to and fro")
	b.Publish(10)
	b.Announce(p.Announce)
	source := p.Owner(t, b.ID)
	harness.UntilDone(t, source.Ingest, b.Chain)
	killed := make(map[*harness.Indexer]int) // kills per indexer since the assigner was last killed
	for n, k := range kills {
		target := p.Others(source)[0]
		victim := map[string]*harness.Indexer{"source": source, "target": target}[k.victim]
		if killed[victim] == 3 {
			// The assigner treats an indexer that restarts too often as crash-looping, which would disturb the handoff. Kill the
			// assigner instead. That also resets the restart counts, which it keeps in memory.
			k.victim, victim = "assigner", nil
		}
		if killed[victim]++; victim == nil {
			clear(killed)
		}
		started := time.Now()
		killAt(t, p, k, b, source, target)
		b.Publish(10)
		b.Announce(p.Announce)
		harness.Eventually(t, "the publisher is where it was to go", func() error {
			owners, err := harness.OwnersOf(p.Indexers, b.ID)
			if err == nil && (len(owners) != 1 || owners[0] != target) {
				err = fmt.Errorf("%d owners", len(owners))
			}
			return err
		})
		p.UntilSomewhere(t, b.Head) // the source may have indexed the head before the handoff took effect
		p.MustEnd(t, b)
		t.Logf("kill %d: %s, %s: whole again after %v", n+1, k.victim, k.when, time.Since(started).Round(time.Millisecond))
		if t.Failed() {
			return
		}
		source = target
	}
}

// killAt asks the assigner to move b's publisher from source to target. It kills k.victim at the point that k describes, and restarts it.
func killAt(t *testing.T, p *harness.Pool, k handoffKill, b *harness.Ledger, source, target *harness.Indexer) {
	t.Helper()
	for _, ix := range p.Indexers { // the assigner may not have polled a restarted indexer yet
		harness.Eventually(t, ix.Name+" is active to the assigner", func() error { return stateIs(p, ix, assigner.StateActive) })
	}
	for range 3 { // these ads are still being ingested when the handoff starts
		b.Publish(10)
	}
	b.Withdraw(len(b.Ads) - 4)
	b.WithdrawOldest()
	b.Announce(p.Announce)
	of := map[string]*harness.Process{"assigner": p.Assigner, "source": source.Process, "target": target.Process}
	victim := of[k.victim]
	moveInPool(t, p, b, source, target)
	switch k.when {
	case afterTakeover:
		awaitOwnership(t, target, b, true)
	case afterWithdrawal:
		awaitOwnership(t, source, b, false)
	}
	<-time.After(k.after)
	victim.Kill()
	harness.Client.CloseIdleConnections()
	switch k.victim {
	case "assigner":
		p.RestartAssigner(t)
	case "source":
		source.Restart()
	case "target":
		target.Restart()
	}
}

// awaitOwnership waits until an indexer promises to keep the log of the ledger's publisher, or no longer does.
func awaitOwnership(t *testing.T, ix *harness.Indexer, b *harness.Ledger, want bool) {
	t.Helper()
	owns := func(r admin.PublisherRole) bool { return r.Publisher == b.ID && r.Log.Role == segment.Owner }
	harness.Eventually(t, "the role of "+ix.Name+" has changed", func() error {
		if got := slices.ContainsFunc(ix.Roles(), owns); got != want {
			return fmt.Errorf("it promises the log: %t, want %t", got, want)
		}
		return nil
	})
}

// moveInPool asks the assigner to move the ledger's publisher.
func moveInPool(t *testing.T, p *harness.Pool, b *harness.Ledger, from, to *harness.Indexer) {
	t.Helper()
	q := url.Values{"publisher": {b.ID.String()}, "indexer": {to.ID}, "from": {from.ID}}
	req, err := http.NewRequest(http.MethodPut, p.Admin+"/signpost/v1/pool/pin?"+q.Encode(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if a, err := harness.Do(req); err != nil || a.Status != http.StatusOK {
		t.Fatalf("move: %d %s, %v", a.Status, a.Body, err)
	}
}
