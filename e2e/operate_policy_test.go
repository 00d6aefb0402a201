package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

func TestPolicyCommandsApplyToAllMachines(t *testing.T) {
	t.Parallel()
	machines := harness.StartServePool(t, harness.WorkDir(t))
	agent, customer := harness.NewChain(t, "agent"), harness.NewChain(t, "customer").ID
	agent.AddFor(customer, "delegated")
	run := func(machine int, want string, args ...string) {
		t.Helper()
		r := harness.CommandOK(t, append(args, "--data", machines[machine].Dir)...)
		if err := containsText(r.Stdout+r.Stderr, want); err != nil {
			t.Error(err)
		}
	}
	allAnswer := func(status int) {
		t.Helper()
		for _, m := range machines {
			awaitLookupStatus(t, m.HTTP, "delegated", status)
		}
	}
	run(0, "whole pool", "policy", "publish", customer.String(), agent.ID.String())
	agent.Announce(machines[0].HTTP)
	allAnswer(http.StatusOK)

	run(2, "whole pool", "policy", "block", customer.String())
	allAnswer(http.StatusNotFound)
	machines[1].AwaitOutput(t, "pool list", "blocked    "+customer.String(), "replication 2", "denylist none")
	machines[1].AwaitOutput(t, "policy show --json", `"AllowExcept":["`+customer.String())
	run(1, "whole pool", "policy", "allow", customer.String())
	allAnswer(http.StatusOK)

	run(2, "deletes", "store", "remove-provider", customer.String(), "--whole-pool")
	allAnswer(http.StatusNotFound)
	for _, m := range machines {
		m.AwaitOutput(t, "store status --json", `"Records":0`)
	}
}

func TestProviderIsDeletedAtAFormerOwner(t *testing.T) {
	t.Parallel()
	machines := harness.StartServePool(t, harness.WorkDir(t), "--replication", "1", "--rebalance-moves", "0")
	b := publishAndFind(t, machines[0].HTTP, "former owner")
	id := b.ID.String()
	former := machineWithRecord(t, machines)
	former.Expect(t, "freeze", 0)
	former.AwaitOutput(t, "pool explain "+id, "holder "+former.ID)

	former.Expect(t, "store remove-provider "+id, 1, "--whole-pool")
	former.Expect(t, "store remove-provider "+id+" --admin "+former.Pool, 1, "--whole-pool")
	former.Expect(t, "store remove-provider "+id+" --whole-pool", 0)
	former.AwaitOutput(t, "store status --json", `"Records":0,`)
	former.Expect(t, "policy allow "+id, 0)
	former.Expect(t, "ad resync "+id, 0)
	harness.Eventually(t, "the resync has restored the content", func() error { return b.Want.Check(former.HTTP) })
}

// machineWithRecord returns the first machine that stores exactly one record.
func machineWithRecord(t *testing.T, machines []*harness.Served) *harness.Served {
	t.Helper()
	for _, m := range machines {
		if strings.Contains(m.Run(t, "store", "status", "--json").Stdout, `"Records":1,`) {
			return m
		}
	}
	t.Fatal("no machine has exactly one record")
	return nil
}

// awaitLookupStatus waits until a lookup of the named content gets the given status.
func awaitLookupStatus(t *testing.T, base, name string, want int) {
	t.Helper()
	harness.Eventually(t, "the lookup has the right status", func() error {
		resp, err := harness.Client.Get(base + "/multihash/" + harness.Multihashes(name, 1)[0].B58String())
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != want {
			return fmt.Errorf("%s: got %d, want %d", base, resp.StatusCode, want)
		}
		return nil
	})
}

func TestPolicyShowListsDeniedAndAllowedPublishers(t *testing.T) {
	t.Parallel()
	s := harness.StartServed(t, harness.WorkDir(t), "m")
	id := harness.FloodPeer(t, "named").String()
	allShow := func(texts ...string) {
		t.Helper()
		for _, line := range []string{"policy show", "policy show --admin " + s.Pool, "pool list"} {
			s.AwaitOutput(t, line, texts...)
		}
	}
	s.AwaitActive(t, 1)
	s.Expect(t, "pool deny "+id, 0)
	allShow("denied     publisher " + id)
	s.AwaitOutput(t, "policy show", id+"  not as a publisher")
	s.AwaitOutput(t, "policy show --json", `"Admission":{"Except":["`+id)

	s.Expect(t, "pool deny all", 0)
	s.Expect(t, "pool allow "+id, 0)
	allShow("denied     all publishers", "allowed    publisher "+id)
	s.AwaitOutput(t, "policy show", id+"  yes", "not as a publisher")
}
