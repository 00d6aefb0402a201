package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

// startServePool starts three machines of signpost serve on loopback, with data in dir/m1 to dir/m3. Each gets the flags. It waits until
// all are active.
func startServePool(t testing.TB, dir string, flags ...string) []*served {
	t.Helper()
	flags = slices.Concat(flags, []string{"--allow-private", "--store-memory", "64MiB", "--ingest-memory", "64MiB"})
	machines := []*served{startServed(t, dir, "m1", flags...)}
	for _, name := range []string{"m2", "m3"} {
		machines = append(machines, startServed(t, dir, name, slices.Concat(flags, machines[0].joinFlags())...))
	}
	t.Cleanup(func() {
		for _, m := range machines {
			if m.running() {
				m.kill() // an orderly shutdown would wait for the other replicas
			}
		}
	})
	machines[0].awaitActive(t, len(machines))
	return machines
}

// run runs a command with the machine's --data.
func (s *served) run(t testing.TB, args ...string) result {
	t.Helper()
	return command(t, slices.Concat(args, []string{"--data", s.dir})...)
}

// awaitActive waits until the machine's pool has the given number of active indexers.
func (s *served) awaitActive(t testing.TB, want int) {
	t.Helper()
	eventually(t, "all machines are active", func() error {
		r := s.run(t, "pool", "list", "--json")
		var list struct {
			Pool struct{ Members []struct{ State string } }
		}
		if err := json.Unmarshal([]byte(r.stdout), &list); err != nil {
			return fmt.Errorf("%w: %s", err, r.stderr)
		}
		active := slices.DeleteFunc(list.Pool.Members, func(m struct{ State string }) bool { return m.State != "active" })
		if len(active) != want {
			return fmt.Errorf("got %d, want %d: %s", len(active), want, r.stdout)
		}
		return nil
	})
}
