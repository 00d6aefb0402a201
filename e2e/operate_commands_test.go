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
)

// TestAnnounceProbeReportsProblems runs "signpost announce --probe" as a provider's operator would.
func TestAnnounceProbeReportsProblems(t *testing.T) {
	t.Parallel()
	ix := startIndexer(t, workDir(t), "indexer")
	c := newChain(t, "probed")
	c.add("a", multihashes("a", 20))
	args := []string{"announce", "--probe", "--to", ix.Ingest, "--publisher", c.id.String(), "--addr"}
	if r := commandOK(t, append(args, c.addr.String())...); !strings.Contains(r.stdout, "ok") || !strings.Contains(r.stdout, ix.Ingest) {
		t.Errorf("probe of a good publisher says:\n%s", r.stdout)
	}
	untilDone(t, ix.Ingest, c) // the probe also acts as an announce
	other := newChain(t, "other")
	other.add("b", multihashes("b", 20))
	for _, bad := range []struct{ name, addr, head, want string }{
		{"another's chain", other.addr.String(), "", other.id.String()},
		{"nobody there", "/ip4/127.0.0.1/tcp/1/http", c.head.String(), "refuses"},
		{"no HTTP", "/ip4/127.0.0.1/tcp/1/ws", c.head.String(), "address"},
	} {
		a := append(args, bad.addr)
		if bad.head != "" {
			a = append(a, "--head", bad.head)
		}
		r := command(t, a...)
		if r.code != 1 || !strings.Contains(r.stdout, bad.want) {
			t.Errorf("%s: status %d, want 1 and %q in:\n%s%s", bad.name, r.code, bad.want, r.stdout, r.stderr)
		}
	}
}

// TestOperatorSeesAndResolvesPendingAds creates a chain in which one ad is missing, and another ad's entries are missing. "status"
// must report both ads, and "ad skip" must abandon them. Once the entries are available again, "ad requeue" must apply their ad.
func TestOperatorSeesAndResolvesPendingAds(t *testing.T) {
	t.Parallel()
	ix := startIndexer(t, workDir(t), "indexer")
	c := newChain(t, "in trouble")
	mhs := multihashes("late", 20)
	missing := c.add("missing", multihashes("missing", 20))
	entries := c.entries(mhs, 20)[0]
	late := c.push(c.ad("late", entries))
	c.add("fine", multihashes("fine", 20))
	ad, err := c.mem.Block(t.Context(), missing)
	if err != nil {
		t.Fatal(err)
	}
	chunk, err := c.mem.Block(t.Context(), entries)
	if err != nil {
		t.Fatal(err)
	}
	c.mem.Delete(missing)
	c.mem.Delete(entries)
	c.announce(ix.Ingest)
	untilIndexed(t, ix.Ingest, c.head)
	status := func() (p admin.Progress) {
		t.Helper()
		r := commandOK(t, "status", "--json", "--publisher", c.id.String(), "--admin", ix.Admin)
		if err := json.Unmarshal([]byte(r.stdout), &p); err != nil {
			t.Fatal(err)
		}
		return p
	}
	eventually(t, "status names both", func() error {
		p := status()
		if len(p.Gaps) != 1 || p.Gaps[0].Ad != missing.String() || len(p.Delayed) != 1 || p.Delayed[0].Ad != late.String() {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
	story := commandOK(t, "status", "--publisher", c.id.String(), "--admin", ix.Admin).stdout
	for _, want := range []string{"1 ads are waiting", "breaks off at " + missing.String(), late.String(), "404"} {
		if !strings.Contains(story, want) {
			t.Errorf("the story does not say %q:\n%s", want, story)
		}
	}
	for _, link := range []string{missing.String(), late.String()} {
		commandOK(t, "ad", "skip", "--publisher", c.id.String(), "--reason", "disk died", "--admin", ix.Admin, link)
	}
	eventually(t, "nothing waits", func() error {
		if p := status(); p.Mark != c.head.String() || p.Pending != 0 || len(p.Gaps) != 0 {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
	if st, err := getAdStatus(ix.Ingest, late); err != nil || st.Verdict != "rejected" || !strings.Contains(st.Reason, "disk died") {
		t.Errorf("skipped ad: %+v, %v", st, err)
	}
	c.mem.PutCID(missing, ad)
	c.mem.PutCID(entries, chunk)
	commandOK(t, "ad", "requeue", "--admin", ix.Admin, late.String())
	untilIndexed(t, ix.Ingest, late)
	want := make(index)
	want.with(newHolding(c.id, []byte("late"), bitswap), mhs)
	want.mustFind(t, ix.Find, "after the requeue")
	if r := command(t, "ad", "requeue", "--admin", ix.Admin, late.String()); r.code != 1 || !strings.Contains(r.stderr, "not rejected") {
		t.Errorf("requeue of what is applied: status %d, %s", r.code, r.stderr)
	}
	commandOK(t, "ad", "resync", "--admin", ix.Admin, c.id.String())
}

// TestPublishExplainsWhyContentIsNotIndexed covers a common first attempt: a publisher on the same machine as an indexer that fetches
// only from public addresses. The publish command must name the remedy, --allow-private.
func TestPublishExplainsWhyContentIsNotIndexed(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	ix := startIndexer(t, dir, "indexer", "--allow-private=false")
	content := filepath.Join(dir, "hello.txt")
	if err := os.WriteFile(content, []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := publishArgs(filepath.Join(dir, "publisher"), anyPort, ix.Ingest, ix.Find, "--wait", content)
	p := spawn(t, dir, "publisher", args...)
	told := p.event("trouble")
	if text := fmt.Sprint(told["error"]); !strings.Contains(text, "--allow-private") {
		t.Errorf("told %q, want the remedy", text)
	}
	p.kill()

	// Once the indexer allows private addresses, the content is indexed, and the command reports that it has stopped serving.
	ix.stop()
	ix.extra = nil
	ix.restart()
	p = spawn(t, dir, "publisher", args...)
	p.event("indexed")
	p.event("ended")
	p.succeeds()
}

// TestHealthLocalFindsDaemons checks that "signpost health --local" finds local daemons on any ports, without a URL.
func TestHealthLocalFindsDaemons(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	ix := startIndexer(t, dir, "indexer")
	// Give the command a substitute for /proc that lists only this daemon, so that it does not find the daemons of other tests.
	pid, proc := ix.daemon.PID(), filepath.Join(dir, "proc")
	if err := errors.Join(os.Mkdir(proc, 0o755), os.Symlink(fmt.Sprint("/proc/", pid), filepath.Join(proc, strconv.Itoa(pid)))); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), signpost, "health", "--local", "--json")
	cmd.Env = append(cleanEnv(), "HOST_PROC="+proc)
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
	r := command(t, args...)
	for _, text := range texts {
		if r.code != 1 || !strings.Contains(r.stderr, text) {
			t.Errorf("signpost %s: got exit code %d, want 1 and %q in:\n%s", strings.Join(args, " "), r.code, text, r.stderr)
		}
	}
}

// TestPoolCommandsReportTheirOutcome checks exit codes and messages. Package sim tests the effects on the pool.
func TestPoolCommandsReportTheirOutcome(t *testing.T) {
	t.Parallel()
	p, c := startPool(t, workDir(t), 1), newChain(t, "in a pool")
	ix, mhs := p.indexers[0], multihashes("in a pool", 1)
	c.add("context", mhs)
	c.announce(p.announce)
	untilDone(t, ix.Ingest, c)
	p.awaitState(t, c.id, "indexed", "Clients find all of its content.")
	if err := containsText(commandOK(t, "pool", "explain", c.id.String(), "--admin", p.admin).stdout, "owner"); err != nil {
		t.Error(err)
	}
	mustFail(t, []string{"pool", "remove", ix.ID, "--admin", p.admin}, "drain it first", c.id.String())
	commandOK(t, "pool", "clean", "--admin", p.admin)
	ix.kill()
	mustFail(t, []string{"find", raw(mhs[0]).String(), "--find", p.frontend}, "inconclusive")
}

func TestUnfreezeCommandSucceedsUnlessTheIndexerIsFull(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	isFrozen := func(ix *indexer, want bool) error {
		if node, err := ix.api().Node(t.Context()); err != nil || node.Frozen != want {
			return fmt.Errorf("got %+v, %v; want frozen: %v", node, err, want)
		}
		return nil
	}
	ix := startIndexer(t, dir, "indexer")
	for _, verb := range []string{"freeze", "unfreeze"} {
		commandOK(t, verb, "--admin", ix.Admin)
		if err := isFrozen(ix, verb == "freeze"); err != nil {
			t.Error(err)
		}
	}
	full := startIndexer(t, dir, "full", "--disk-quota", "1", "--freeze-at", "90")
	eventually(t, "the indexer freezes", func() error { return isFrozen(full, true) })
	mustFail(t, []string{"unfreeze", "--admin", full.Admin}, "the limit is 90 %", "--disk-quota")
}

func TestAnyPublisherFlagAcceptsAdsForOtherProviders(t *testing.T) {
	t.Parallel()
	ix, agent := startIndexer(t, workDir(t), "indexer", "--any-publisher"), newChain(t, "agent")
	agent.addFor(newChain(t, "customer").id, "for the customer")
	agent.announce(ix.Ingest)
	awaitFound(t, ix.Find, "for the customer")
}
