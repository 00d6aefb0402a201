package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/content/backupfile"
)

func TestDrainShowsItsProgressInBytes(t *testing.T) {
	t.Parallel()
	machines := harness.StartServePool(t, harness.WorkDir(t), "--rebalance-moves", "0")
	b := harness.NewLedger(t, "drained")
	b.Publish(20_000)
	b.Announce(machines[0].HTTP)
	owners, other := splitByOwnership(t, machines, b.Chain)
	other.AwaitOutput(t, "health", "would survive")

	// While the only target is frozen, nothing is done, and there is no estimate.
	other.Expect(t, "freeze", 0)
	other.Expect(t, "pool drain "+owners[0].Pool, 0)
	var total uint64
	awaitDrain := func(what string, check func(assigner.Progress) bool) {
		harness.Eventually(t, what, func() error {
			var list struct{ Pool assigner.PoolPage }
			if err := json.Unmarshal([]byte(other.Run(t, "pool", "list", "--json").Stdout), &list); err != nil {
				return err
			}
			if !slices.ContainsFunc(list.Pool.Members, func(m assigner.Member) bool { return m.Drain.Bytes > 0 && check(m.Drain) }) {
				return fmt.Errorf("got %+v", list.Pool.Members)
			}
			return nil
		})
	}
	awaitDrain("the drain shows its size", func(p assigner.Progress) bool {
		total = p.Bytes
		return p.DoneBytes == 0 && p.SecondsLeft == 0
	})
	if total < 20_000*4 || total > 20_000*64 {
		t.Errorf("the drain has %d bytes, want 4 to 64 for each of 20,000 multihashes", total)
	}
	other.Expect(t, "pool list", 0, "draining   "+owners[0].Pool+": other indexers have 0 B of")
	other.Expect(t, "pool tasks", 0, "other indexers have 0 B of")

	other.Expect(t, "unfreeze", 0)
	awaitDrain("the content has been copied", func(p assigner.Progress) bool { return p.DoneBytes == total && p.Bytes == total })
	other.Expect(t, "pool clean", 0, "has dropped its surplus")
	owners[0].AwaitOutput(t, "store status --json", `"Records":0`)
	other.AwaitOutput(t, "pool events --publisher "+b.ID.String(), "dropped ")
	if err := b.Want.Check(other.HTTP); err != nil {
		t.Error(err)
	}
}

func TestDiscardedReplicaIsCopiedAgain(t *testing.T) {
	t.Parallel()
	machines := harness.StartServePool(t, harness.WorkDir(t), "--rebalance-moves", "0")
	b := publishAndFind(t, machines[0].HTTP, "discarded")
	id := b.ID.String()
	owners, other := splitByOwnership(t, machines, b.Chain)
	other.AwaitOutput(t, "health", "would survive")
	b.Leave()

	other.Expect(t, "pool discard "+id+" "+other.Pool, 1, "has no segments")
	other.Expect(t, "pool discard "+id+" "+owners[0].Pool, 0)
	other.Expect(t, "pool discard "+id+" "+owners[1].Pool, 1, "must keep its replica")
	other.AwaitOutput(t, "pool events --publisher "+id, "dropped ")
	other.AwaitOutput(t, "pool explain "+id, "complete replicas of its chain: 2")
	owners[1].Kill()
	harness.Eventually(t, "the new replica answers", func() error { return b.Want.Check(other.HTTP) })
}

func TestOlderDiskDoesNotReviveExpiredContent(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	timers := []string{"--poll-interval", "1s", "--poll-retry", "1s", "--deactivate-after", "2s", "--remove-after", "4s"}
	// With one replica, no other store has voted, or can tell the restored one of the expiry.
	machines := harness.StartServePool(t, dir, append(timers, "--replication", "1", "--rebalance-moves", "0")...)
	dead := harness.NewChain(t, "dead")
	dead.Add("dead", harness.Multihashes("dead", 1))
	dead.Announce(machines[0].HTTP)
	awaitLookupStatus(t, machines[0].HTTP, "dead", http.StatusOK)
	restored, backup := machineWithRecord(t, machines), dir+"/backup"
	alive := publishAndFind(t, machines[0].HTTP, "alive")

	restored.Stop()
	if err := os.CopyFS(backup, os.DirFS(restored.Dir)); err != nil {
		t.Fatal(err)
	}
	restored.Launch()
	restored.AwaitReady()
	dead.Leave()
	restored.AwaitOutput(t, "pool events --publisher "+dead.ID.String(), "removed from")
	for _, m := range machines {
		harness.Eventually(t, m.Name+" has stored the expiry", func() error {
			intents, err := os.ReadFile(filepath.Join(m.Dir, backupfile.Intents))
			return errors.Join(err, containsText(string(intents), poolpolicy.ExpiredPrefix+dead.ID.String()))
		})
	}

	// With these timers, only the pool's memory of the expiry can delete the content again.
	restored.Kill()
	if err := os.RemoveAll(restored.Dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(backup, restored.Dir); err != nil {
		t.Fatal(err)
	}
	restored.Args = append(restored.Args, "--deactivate-after", "1h", "--remove-after", "2h")
	restored.Launch()
	restored.AwaitReady()
	for _, m := range machines {
		awaitLookupStatus(t, m.HTTP, "dead", http.StatusNotFound)
		harness.Eventually(t, "other content is found", func() error { return alive.Want.Check(m.HTTP) })
	}
}
