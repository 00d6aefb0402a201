package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestAnnounceProbeReportsProblems runs "signpost announce --probe" as a provider's operator would.
func TestAnnounceProbeReportsProblems(t *testing.T) {
	t.Parallel()
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer")
	c := harness.NewChain(t, "probed")
	c.Add("a", harness.Multihashes("a", 20))
	args := []string{"announce", "--probe", "--to", ix.Ingest, "--publisher", c.ID.String(), "--addr"}
	if r := harness.CommandOK(t, append(args, c.Addr.String())...); !strings.Contains(r.Stdout, "ok") || !strings.Contains(r.Stdout, ix.Ingest) {
		t.Errorf("probe of a good publisher says:\n%s", r.Stdout)
	}
	harness.UntilDone(t, ix.Ingest, c) // the probe also acts as an announce
	other := harness.NewChain(t, "other")
	other.Add("b", harness.Multihashes("b", 20))
	for _, bad := range []struct{ name, addr, head, want string }{
		{"another's chain", other.Addr.String(), "", other.ID.String()},
		{"nobody there", "/ip4/127.0.0.1/tcp/1/http", c.Head.String(), "refuses"},
		{"no HTTP", "/ip4/127.0.0.1/tcp/1/ws", c.Head.String(), "address"},
	} {
		a := append(args, bad.addr)
		if bad.head != "" {
			a = append(a, "--head", bad.head)
		}
		r := harness.Command(t, a...)
		if r.Code != 1 || !strings.Contains(r.Stdout, bad.want) {
			t.Errorf("%s: status %d, want 1 and %q in:\n%s%s", bad.name, r.Code, bad.want, r.Stdout, r.Stderr)
		}
	}
}

// TestOperatorSeesAndResolvesPendingAds creates a chain in which one ad is missing, and another ad's entries are missing. "status"
// must report both ads, and "ad skip" must abandon them. Once the entries are available again, "ad requeue" must apply their ad.
func TestOperatorSeesAndResolvesPendingAds(t *testing.T) {
	t.Parallel()
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer")
	c := harness.NewChain(t, "in trouble")
	mhs := harness.Multihashes("late", 20)
	missing := c.Add("missing", harness.Multihashes("missing", 20))
	entries := c.Entries(mhs, 20)[0]
	late := c.Push(c.Ad("late", entries))
	c.Add("fine", harness.Multihashes("fine", 20))
	ad, err := c.Mem.Block(t.Context(), missing)
	if err != nil {
		t.Fatal(err)
	}
	chunk, err := c.Mem.Block(t.Context(), entries)
	if err != nil {
		t.Fatal(err)
	}
	c.Mem.Delete(missing)
	c.Mem.Delete(entries)
	c.Announce(ix.Ingest)
	harness.UntilIndexed(t, ix.Ingest, c.Head)
	status := func() (p admin.Progress) {
		t.Helper()
		r := harness.CommandOK(t, "status", "--json", "--publisher", c.ID.String(), "--admin", ix.Admin)
		if err := json.Unmarshal([]byte(r.Stdout), &p); err != nil {
			t.Fatal(err)
		}
		return p
	}
	harness.Eventually(t, "status names both", func() error {
		p := status()
		if len(p.Gaps) != 1 || p.Gaps[0].Ad != missing.String() || len(p.Delayed) != 1 || p.Delayed[0].Ad != late.String() {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
	story := harness.CommandOK(t, "status", "--publisher", c.ID.String(), "--admin", ix.Admin).Stdout
	for _, want := range []string{"1 ads are waiting", "breaks off at " + missing.String(), late.String(), "404"} {
		if !strings.Contains(story, want) {
			t.Errorf("the story does not say %q:\n%s", want, story)
		}
	}
	for _, link := range []string{missing.String(), late.String()} {
		harness.CommandOK(t, "ad", "skip", "--publisher", c.ID.String(), "--reason", "disk died", "--admin", ix.Admin, link)
	}
	harness.Eventually(t, "nothing waits", func() error {
		if p := status(); p.Mark != c.Head.String() || p.Pending != 0 || len(p.Gaps) != 0 {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
	if st, err := harness.GetAdStatus(ix.Ingest, late); err != nil || st.Verdict != "rejected" || !strings.Contains(st.Reason, "disk died") {
		t.Errorf("skipped ad: %+v, %v", st, err)
	}
	c.Mem.PutCID(missing, ad)
	c.Mem.PutCID(entries, chunk)
	harness.CommandOK(t, "ad", "requeue", "--admin", ix.Admin, late.String())
	harness.UntilIndexed(t, ix.Ingest, late)
	want := make(harness.Index)
	want.With(harness.NewHolding(c.ID, []byte("late"), harness.Bitswap), mhs)
	want.MustFind(t, ix.Find, "after the requeue")
	if r := harness.Command(t, "ad", "requeue", "--admin", ix.Admin, late.String()); r.Code != 1 || !strings.Contains(r.Stderr, "not rejected") {
		t.Errorf("requeue of what is applied: status %d, %s", r.Code, r.Stderr)
	}
	harness.CommandOK(t, "ad", "resync", "--admin", ix.Admin, c.ID.String())
}

// TestPublishExplainsWhyContentIsNotIndexed covers a common first attempt: a publisher on the same machine as an indexer that fetches
// only from public addresses. The publish command must name the remedy, --allow-private.
func TestPublishExplainsWhyContentIsNotIndexed(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer", "--allow-private=false")
	content := filepath.Join(dir, "hello.txt")
	if err := os.WriteFile(content, []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := harness.PublishArgs(filepath.Join(dir, "publisher"), harness.AnyPort, ix.Ingest, ix.Find, "--wait", content)
	p := harness.Spawn(t, dir, "publisher", args...)
	told := p.Event("trouble")
	if text := fmt.Sprint(told["error"]); !strings.Contains(text, "--allow-private") {
		t.Errorf("told %q, want the remedy", text)
	}
	p.Kill()

	// Once the indexer allows private addresses, the content is indexed, and the command reports that it has stopped serving.
	ix.Stop()
	ix.Extra = nil
	ix.Restart()
	p = harness.Spawn(t, dir, "publisher", args...)
	p.Event("indexed")
	p.Event("ended")
	p.Succeeds()
}

// TestHealthLocalFindsDaemons checks that "signpost health" finds local daemons on any ports, without a URL.
func TestHealthLocalFindsDaemons(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	// Give the command a substitute for /proc that lists only this daemon, so that it does not find the daemons of other tests.
	pid, proc := ix.Daemon.PID(), filepath.Join(dir, "proc")
	if err := errors.Join(os.Mkdir(proc, 0o755), os.Symlink(fmt.Sprint("/proc/", pid), filepath.Join(proc, strconv.Itoa(pid)))); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), harness.Binary, "health", "--json")
	cmd.Env = append(harness.CleanEnv(), "HOST_PROC="+proc)
	out, err := cmd.Output()
	var daemons []struct {
		Role, URL, Error string
		PID              int
	}
	if err := errors.Join(err, json.Unmarshal(out, &daemons)); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if len(daemons) != 1 || daemons[0].PID != pid || daemons[0].Role != "indexer" || daemons[0].URL != ix.Admin || daemons[0].Error != "" {
		t.Errorf("%+v, want the indexer at %s, process %d", daemons, ix.Admin, pid)
	}
}

// mustFail runs a command that must exit with code 1, and print all the given texts on stderr.
func mustFail(t *testing.T, args []string, texts ...string) {
	t.Helper()
	r := harness.Command(t, args...)
	for _, text := range texts {
		if r.Code != 1 || !strings.Contains(r.Stderr, text) {
			t.Errorf("signpost %s: got exit code %d, want 1 and %q in:\n%s", strings.Join(args, " "), r.Code, text, r.Stderr)
		}
	}
}

// TestPoolCommandsReportTheirOutcome checks exit codes and messages. Package sim tests the effects on the pool.
func TestPoolCommandsReportTheirOutcome(t *testing.T) {
	t.Parallel()
	p, c := harness.StartPool(t, harness.WorkDir(t), 1), harness.NewChain(t, "in a pool")
	ix, mhs := p.Indexers[0], harness.Multihashes("in a pool", 1)
	c.Add("context", mhs)
	c.Announce(p.Announce)
	harness.UntilDone(t, ix.Ingest, c)
	awaitState(t, p, c.ID, "indexed", "Clients find all of its content.")
	if err := containsText(harness.CommandOK(t, "pool", "explain", c.ID.String(), "--admin", p.Admin).Stdout, "owner"); err != nil {
		t.Error(err)
	}
	mustFail(t, []string{"pool", "remove", ix.ID, "--admin", p.Admin}, "drain it first", c.ID.String())
	harness.CommandOK(t, "pool", "clean", "--admin", p.Admin)
	ix.Kill()
	mustFail(t, []string{"find", harness.Raw(mhs[0]).String(), "--find", p.Frontend}, "inconclusive")
}

func TestUnfreezeCommandSucceedsUnlessTheIndexerIsFull(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	isFrozen := func(ix *harness.Indexer, want bool) error {
		if node, err := ix.API().Node(t.Context()); err != nil || node.Frozen != want {
			return fmt.Errorf("got %+v, %v; want frozen: %v", node, err, want)
		}
		return nil
	}
	ix := harness.StartIndexer(t, dir, "indexer")
	for _, verb := range []string{"freeze", "unfreeze"} {
		harness.CommandOK(t, verb, "--admin", ix.Admin)
		if err := isFrozen(ix, verb == "freeze"); err != nil {
			t.Error(err)
		}
	}
	full := harness.StartIndexer(t, dir, "full", "--disk-quota", "1", "--freeze-at", "90")
	harness.Eventually(t, "the indexer freezes", func() error { return isFrozen(full, true) })
	mustFail(t, []string{"unfreeze", "--admin", full.Admin}, "the limit is 90 %", "--disk-quota")
}

func TestAnyPublisherFlagAcceptsAdsForOtherProviders(t *testing.T) {
	t.Parallel()
	ix, agent := harness.StartIndexer(t, harness.WorkDir(t), "indexer", "--any-publisher"), harness.NewChain(t, "agent")
	agent.AddFor(harness.NewChain(t, "customer").ID, "for the customer")
	agent.Announce(ix.Ingest)
	awaitFound(t, ix.Find, "for the customer")
}
