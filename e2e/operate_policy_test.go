package e2e

import (
	"fmt"
	"net/http"
	"testing"
)

func TestPolicyCommandsApplyToAllMachines(t *testing.T) {
	t.Parallel()
	machines := startServePool(t, workDir(t))
	agent, customer := newChain(t, "agent"), newChain(t, "customer").id
	agent.addFor(customer, "delegated")
	run := func(machine int, want string, args ...string) {
		t.Helper()
		r := commandOK(t, append(args, "--data", machines[machine].dir)...)
		if err := containsText(r.stdout+r.stderr, want); err != nil {
			t.Error(err)
		}
	}
	allAnswer := func(status int) {
		t.Helper()
		for _, m := range machines {
			awaitLookupStatus(t, m.HTTP, "delegated", status)
		}
	}
	run(0, "whole pool", "policy", "publish", customer.String(), agent.id.String())
	agent.announce(machines[0].HTTP)
	allAnswer(http.StatusOK)

	run(2, "whole pool", "policy", "block", customer.String())
	allAnswer(http.StatusNotFound)
	machines[1].awaitOutput(t, "pool list", "blocked    "+customer.String(), "replication 2", "denylist none")
	machines[1].awaitOutput(t, "policy show --json", `"AllowExcept":["`+customer.String())
	run(1, "whole pool", "policy", "allow", customer.String())
	allAnswer(http.StatusOK)

	run(2, "deletes", "store", "remove-provider", customer.String(), "--whole-pool")
	allAnswer(http.StatusNotFound)
	for _, m := range machines {
		m.awaitOutput(t, "store status --json", `"Records":0`)
	}
}

// awaitLookupStatus waits until a lookup of the named content gets the given status.
func awaitLookupStatus(t *testing.T, base, name string, want int) {
	t.Helper()
	eventually(t, "the lookup has the right status", func() error {
		resp, err := client.Get(base + "/multihash/" + multihashes(name, 1)[0].B58String())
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
