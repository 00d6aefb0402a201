package harness

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Served is a daemon on loopback that belongs to a pool with a join token.
type Served struct {
	*Process
	ReadyLine
	Dir string
	// Client is the binary with which Run runs commands. It is empty for the current one.
	Client string
}

// ServeArgs returns the arguments of signpost serve with free ports.
func ServeArgs(t testing.TB, dir string, flags ...string) []string {
	return append([]string{"serve", "--data", dir, "--listen", FreeAddr(t), "--listen-pool", FreeAddr(t)}, flags...)
}

// StartServed starts signpost serve, and waits until it is ready.
func StartServed(t testing.TB, dir, name string, flags ...string) *Served {
	t.Helper()
	s := &Served{Dir: filepath.Join(dir, name)}
	s.Process = Spawn(t, dir, name, ServeArgs(t, s.Dir, append(flags, "--away-for", "0")...)...)
	s.ReadyLine = s.AwaitReady()
	return s
}

// TokenFile returns the path of the machine's join token.
func (s *Served) TokenFile() string { return filepath.Join(s.Dir, "join-token") }

// JoinFlags returns the flags that make another daemon join the pool through s.
func (s *Served) JoinFlags() []string {
	return []string{"--join", s.Pool, "--token-file", s.TokenFile()}
}

// AwaitOutput repeatedly runs the signpost command in line with this member's --data, until the output contains all of the texts.
func (s *Served) AwaitOutput(t testing.TB, line string, texts ...string) {
	t.Helper()
	Eventually(t, "the output of "+line, func() error {
		r := s.Run(t, strings.Fields(line)...)
		for _, text := range texts {
			if !strings.Contains(r.Stdout, text) {
				return fmt.Errorf("it does not contain %q:\n%s%s", text, r.Stdout, r.Stderr)
			}
		}
		return nil
	})
}

// StartServePool starts three machines of signpost serve on loopback, with data in dir/m1 to dir/m3. Each gets the flags. It waits until
// all are active.
func StartServePool(t testing.TB, dir string, flags ...string) []*Served {
	t.Helper()
	flags = slices.Concat(flags, []string{"--allow-private", "--store-memory", "64MiB", "--ingest-memory", "64MiB"})
	machines := []*Served{StartServed(t, dir, "m1", flags...)}
	for _, name := range []string{"m2", "m3"} {
		machines = append(machines, StartServed(t, dir, name, slices.Concat(flags, machines[0].JoinFlags())...))
	}
	t.Cleanup(func() {
		for _, m := range machines {
			if m.Running() {
				m.Kill() // an orderly shutdown would wait for the other replicas
			}
		}
	})
	machines[0].AwaitActive(t, len(machines))
	return machines
}

// Run runs a command with the machine's --data.
func (s *Served) Run(t testing.TB, args ...string) Result {
	t.Helper()
	return commandOf(t, cmp.Or(s.Client, Binary), slices.Concat(args, []string{"--data", s.Dir})...)
}

// AwaitActive waits until the machine's pool has the given number of active indexers.
func (s *Served) AwaitActive(t testing.TB, want int) {
	t.Helper()
	Eventually(t, "all machines are active", func() error {
		r := s.Run(t, "pool", "list", "--json")
		var list struct {
			Pool struct{ Members []struct{ State string } }
		}
		if err := json.Unmarshal([]byte(r.Stdout), &list); err != nil {
			return fmt.Errorf("%w: %s", err, r.Stderr)
		}
		active := slices.DeleteFunc(list.Pool.Members, func(m struct{ State string }) bool { return m.State != "active" })
		if len(active) != want {
			return fmt.Errorf("got %d, want %d: %s", len(active), want, r.Stdout)
		}
		return nil
	})
}

// Expect runs a command with the machine's --data, and checks its exit code and that its output contains the texts.
func (s *Served) Expect(t *testing.T, line string, code int, texts ...string) {
	t.Helper()
	r := s.Run(t, strings.Fields(line)...)
	out := r.Stdout + r.Stderr
	if r.Code != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		t.Errorf("%s on %s: got exit code %d, want %d and %q in:\n%s", line, s.Name, r.Code, code, texts, out)
	}
}

// AwaitIdle waits until no owner is syncing a chain.
func (s *Served) AwaitIdle(t *testing.T, c *Chain) {
	t.Helper()
	Eventually(t, "the syncs have ended", func() error {
		if out := s.Run(t, "status", "--publisher", c.ID.String()).Stdout; strings.Contains(out, "working") {
			return fmt.Errorf("got:\n%s", out)
		}
		return nil
	})
}
