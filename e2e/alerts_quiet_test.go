package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// This file checks that no alert fires in the unusual states that signpost health calls ok.

// normalState describes how to observe such a state.
type normalState struct {
	metrics map[string]string // base URLs by instance name
	health  []string          // the arguments of signpost health
	says    string            // a text in its output that proves that the state has been reached
	traffic func() error      // may be nil
}

// stateOfMachines returns the normalState of a pool of signpost serve.
func stateOfMachines(says string, machines ...*harness.Served) normalState {
	s := normalState{metrics: make(map[string]string), health: []string{"--data", machines[0].Dir}, says: says}
	for _, m := range machines {
		s.metrics[m.Name] = m.Metrics
	}
	return s
}

// staysQuiet waits until the state is reached, and checks that no alert would fire if it lasted. The daemons notice a change at different
// times, so it also waits for their metrics to agree.
func (s normalState) staysQuiet(t *testing.T, dir string) {
	t.Helper()
	checkHealth := func() error {
		r := harness.Command(t, append([]string{"health"}, s.health...)...)
		if r.Code != 0 || !strings.Contains(r.Stdout, s.says) {
			return fmt.Errorf("health: got exit code %d, want 0 and %q in:\n%s%s", r.Code, s.says, r.Stdout, r.Stderr)
		}
		return nil
	}
	harness.Eventually(t, "health is ok and no alert fires", func() error {
		if err := checkHealth(); err != nil {
			return err
		}
		before := scrape(t, s.metrics)
		if s.traffic != nil {
			if err := s.traffic(); err != nil {
				return err
			}
		}
		after := scrape(t, s.metrics)
		if err := checkHealth(); err != nil {
			return err
		}
		return checkNoAlert(t, dir, before, after)
	})
}

var quietFlags = []string{"--allow-private", "--listen-metrics", harness.AnyPort, "--store-memory", "64MiB", "--ingest-memory", "32MiB"}

func TestAlertsAreQuietWithADistantFallback(t *testing.T) {
	t.Parallel()
	distant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/multihash/0") {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		wait.For(r.Context(), 600*time.Millisecond)
		w.WriteHeader(http.StatusNotFound)
	}))
	t.Cleanup(distant.Close)
	dir := harness.WorkDir(t)
	m := harness.StartServed(t, dir, "m", slices.Concat(quietFlags, []string{"--fallback", distant.URL, "--fallback-merge"})...)
	c, mhs := harness.NewChain(t, "local"), harness.Multihashes("local", 1000)
	c.Add("all", mhs)
	c.Announce(m.HTTP)
	harness.UntilIndexed(t, m.HTTP, c.Head)

	s, asked := stateOfMachines("ok", m), 0
	s.traffic = func() error {
		for _, route := range []string{"/cid/", "/routing/v1/providers/"} {
			asked++ // the response of the fallback is cached for each key
			a, err := harness.Get(m.HTTP+route+harness.Raw(mhs[asked%len(mhs)]).String(), harness.AsJSON)
			if err != nil || a.Status != http.StatusOK || a.Header.Get("X-Signpost-Partial") != "fallback" {
				return fmt.Errorf("%s: got %d %v, %v; want a hit without the fallback", route, a.Status, a.Header, err)
			}
		}
		return nil
	}
	s.staysQuiet(t, dir)
	const counted = `signpost_routing_answers_total{daemon="frontend",outcome="fallback-partial"}`
	if body := string(harness.MustGet(t, m.Metrics+"/metrics", "").Body); !strings.Contains(body, counted) {
		t.Errorf("the metrics lack %s", counted)
	}
}

func TestAlertsAreQuietWhileAFollowerFillsAsPlanned(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	other := harness.StartIndexer(t, dir, "other")
	follow := func(name string) *harness.Chain {
		c := harness.NewChain(t, name)
		c.Add("all", harness.Multihashes(name, 10))
		c.Announce(other.Ingest)
		harness.UntilDone(t, other.Ingest, c)
		return c
	}
	early := follow("followed early")
	const quota = 1 << 30
	flags := []string{"--follow", other.Find, "--follow-interval", "1s", "--fallback", other.Find, "--disk-quota", fmt.Sprint(quota),
		"--freeze-at", "90"}
	// fill resizes a sparse file, which stands in for content, to the given percentage of the quota.
	fill := func(data string, percent int64) {
		f, err := os.OpenFile(filepath.Join(data, "ballast"), os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(f.Truncate(percent*quota/100), f.Close()); err != nil {
			t.Fatal(err)
		}
	}

	ix := harness.StartIndexer(t, dir, "standalone", flags...)
	first := harness.StartServed(t, dir, "first", slices.Concat(quietFlags, flags)...)
	second := harness.StartServed(t, dir, "second", slices.Concat(quietFlags, flags, first.JoinFlags())...)
	harness.UntilDone(t, ix.Ingest, early)
	harness.UntilIndexed(t, first.HTTP, early.Head)
	first.AwaitOutput(t, "health", "would survive")
	allAreQuiet := func(says string) {
		t.Helper()
		normalState{metrics: map[string]string{"indexer": ix.Admin}, health: []string{ix.Admin}, says: says}.staysQuiet(t, dir)
		stateOfMachines(says, first, second).staysQuiet(t, dir)
	}
	for _, data := range []string{ix.Dir, first.Dir, second.Dir} {
		fill(data, 81)
	}
	allAreQuiet("disk-filling")

	// One machine is full before the other, so a new publisher has a single replica.
	fill(second.Dir, 92)
	second.AwaitOutput(t, "health", "frozen")
	follow("followed late")
	stateOfMachines("would not survive", first, second).staysQuiet(t, dir)

	fill(first.Dir, 92)
	fill(ix.Dir, 92)
	follow("never followed")
	first.AwaitOutput(t, "pool list", "no indexer can ingest")
	allAreQuiet("frozen")
}

func TestAlertsAreQuietAfterAnOperatorsChoices(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	machines := harness.StartServePool(t, dir, "--listen-metrics", harness.AnyPort)
	first := machines[0]
	publish := func(c *harness.Chain) {
		c.Add("all", harness.Multihashes(c.ID.String(), 10))
		c.Announce(first.HTTP)
		harness.UntilIndexed(t, first.HTTP, c.Head)
	}
	denied := harness.NewChain(t, "denied")
	publish(denied)
	first.AwaitOutput(t, "health", "would survive")
	first.Expect(t, "pool deny "+denied.ID.String(), 0)
	machines[2].Expect(t, "freeze", 0)
	stateOfMachines("frozen", machines...).staysQuiet(t, dir)

	single := harness.NewChain(t, "single")
	first.Expect(t, "pool replication "+single.ID.String()+" 1", 0)
	publish(single)
	stateOfMachines("is configured with one", machines...).staysQuiet(t, dir)
}
