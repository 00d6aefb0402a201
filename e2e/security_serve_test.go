package e2e

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// The tests in this file check the rows of doc/engineers/threats.md under signpost serve. Their subtests share a few processes, and
// each can also run alone.

// threatPool is a pool of three machines. The last one runs no assigner, so it forwards announces and commands.
type threatPool struct {
	dir                       string
	primary, standby, forward *harness.Served
	content                   *harness.Ledger
}

func TestServePool(t *testing.T) {
	t.Parallel()
	p := &threatPool{dir: harness.WorkDir(t)}
	p.primary = p.start(t, "primary", "--allow-private")
	p.standby = p.start(t, "standby", p.primary.JoinFlags()...)
	p.primary.AwaitOutput(t, "pool list", p.standby.Pool, "  standby")
	p.forward = p.start(t, "forward", p.primary.JoinFlags()...)
	p.content = publishAndFind(t, p.forward.HTTP, "content")
	p.primary.AwaitOutput(t, "health", "the pool would survive")

	t.Run("private-routes", p.testPrivateRoutes)
	t.Run("certificates", p.testCertificates)
	t.Run("other-pages", p.testOtherPages)
	t.Run("refused-features", p.testRefusedFeatures)
	t.Run("audit", p.testAudit)
	t.Run("log-limit", p.testLogLimit)
	t.Run("false-member", p.testFalseMember)
	t.Run("request-limits", p.testRequestLimits)
	t.Run("long-polls", p.testLongPolls)
	t.Run("hung-member", p.testHungMember)
	t.Run("third-party", p.testThirdParty)
	t.Run("forged-addresses", p.testForgedAddresses)
	t.Run("hostile-publishers", p.testHostilePublishers)
	t.Run("victim", p.testVictim) // from here on, new publishers on loopback have to wait
	t.Run("secrets", p.testSecrets)
}

// threatMachine is an index on one machine, which each subtest starts with its own flags.
type threatMachine struct {
	dir      string
	content  *harness.Ledger
	provider *countingServer // the address of the content's provider
}

func TestServeAlone(t *testing.T) {
	t.Parallel()
	m := &threatMachine{dir: harness.WorkDir(t), content: harness.NewLedger(t, "content"), provider: newCountingServer(t)}
	b, mhs := m.content, harness.Multihashes("content", 100)
	ad := b.Ad("content", b.Entries(mhs, len(mhs))[0])
	ad.Addresses, ad.Metadata = []string{harness.AddrOf(t, m.provider.URL).String()}, harness.BitswapGateway
	b.Ads = append(b.Ads, harness.LedgerAd{CID: b.Push(ad), Name: "content", Multihashes: mhs})
	b.Want.With(harness.NewHolding(b.ID, ad.ContextID, ad.Metadata), mhs)
	s := m.start(t)
	b.Announce(s.HTTP)
	harness.UntilIndexed(t, s.HTTP, b.Head)
	s.Stop()

	t.Run("client-rate", m.testClientRate)
	t.Run("provider-checks", m.testProviderChecks)
	t.Run("false-expectation", m.testFalseExpectation)
	t.Run("index-secret", m.testIndexSecret)
	t.Run("corruption", m.testCorruption)
	t.Run("disconnects", m.testDisconnects)
	t.Run("follow", m.testFollow)
	t.Run("private-addresses", m.testPrivateAddresses)
	t.Run("announce-quota", m.testAnnounceQuota) // leaves the indexer frozen
}

// TestServeRevokesALeakedKey follows the procedure in doc/manual/security.md.
func TestServeRevokesALeakedKey(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	leaked := harness.StartServed(t, dir, "leaked", "--allow-private")
	other := harness.StartServed(t, dir, "other", leaked.JoinFlags()...)
	b := publishAndFind(t, other.HTTP, "content")
	copied := t.TempDir()
	run(t, "cp", filepath.Join(leaked.Dir, "identity.key"), filepath.Join(leaked.Dir, "members.json"), copied)
	withCopy, node := memberHTTP(t, copied), "https://"+other.Pool+"/signpost/v1/node"

	if out := harness.CommandOK(t, "pool", "rotate-token", "--data", other.Dir).Stdout; !strings.Contains(out, "identity.key still works") {
		t.Errorf("rotate-token prints %q, want a warning about copies of keys", out)
	}
	wantStatus(t, withCopy, http.MethodGet, node, http.StatusOK)
	run(t, "cp", other.TokenFile(), copied) // the key is enough to get it

	replacement := harness.StartServed(t, dir, "replacement", other.JoinFlags()...)
	replacer := strings.NewReplacer("signpost pool", harness.Binary+" pool", "/var/lib/signpost", other.Dir, "LEAKED:3002", leaked.Pool,
		"sleep 10", "sleep 1")
	script := replacer.Replace(blocksFor(t, "../doc/manual/security.md", t.Name())[0])
	ctx, cancel := context.WithTimeout(t.Context(), 2*harness.Patience)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "sh", "-euc", script).CombinedOutput(); err != nil {
		t.Fatalf("the procedure: %v\n%s", err, out)
	}

	wantStatus(t, withCopy, http.MethodGet, node, http.StatusGone) // on the open connection
	wantStatus(t, withCopy, http.MethodGet, node, http.StatusGone) // on a new one
	wantFailure(t, "newer join token",
		harness.ServeArgs(t, filepath.Join(dir, "new"), "--join", other.Pool, "--token-file", filepath.Join(copied, "join-token"))...)
	harness.Eventually(t, "the removed machine exits", func() error {
		if leaked.Running() {
			return errors.New("it is running")
		}
		return nil
	})
	wantFailure(t, "was removed from the pool", leaked.Args...)
	harness.Eventually(t, "the content is still found", func() error { return b.Want.Check(replacement.HTTP) })
}

func TestServeLocksOutAReplacedMachine(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first := harness.StartServed(t, dir, "first")
	token := filepath.Join(dir, "token")
	run(t, "cp", first.TokenFile(), token)
	flags := []string{"--join", first.Pool, "--token-file", token}
	replaced := harness.StartServed(t, dir, "replaced", flags...)
	replaced.Kill()
	replacement := harness.StartServed(t, dir, "replacement", append(flags, "--listen-pool", replaced.Pool)...)
	first.AwaitOutput(t, "pool list --json", replacement.ID)
	harness.CommandOK(t, "pool", "rotate-token", "--data", first.Dir)

	wantFailure(t, "join with the current token", harness.ServeArgs(t, replaced.Dir, flags...)...)
	if fileText(t, replaced.TokenFile()) == fileText(t, first.TokenFile()) {
		t.Error("the replaced machine has received the new token")
	}
}

func (p *threatPool) start(t *testing.T, name string, flags ...string) *harness.Served {
	t.Helper()
	return harness.StartServed(t, p.dir, name,
		append(flags, "--listen-metrics", harness.AnyPort, "--log-level", "debug", "--audit-log", filepath.Join(p.dir, name+".audit"))...)
}

func (p *threatPool) machines() []*harness.Served {
	return []*harness.Served{p.primary, p.standby, p.forward}
}

func (m *threatMachine) start(t *testing.T, flags ...string) *harness.Served {
	t.Helper()
	return harness.StartServed(t, m.dir, "data", append([]string{"--allow-private"}, flags...)...)
}

// memberHTTP returns a client with the credentials in a data directory.
func memberHTTP(t *testing.T, dir string) *http.Client {
	t.Helper()
	member, err := membership.NewClient(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(member.HTTP.CloseIdleConnections)
	return member.HTTP
}

func wantStatus(t *testing.T, c *http.Client, method, url string, want int) {
	t.Helper()
	if status, body, err := ask(c, method, url, ""); err != nil || status != want {
		t.Errorf("%s %s: got status %d, %.200q and error %v, want status %d", method, url, status, body, err, want)
	}
}

// wantFailure runs signpost, which must fail with the given text. It returns the output.
func wantFailure(t *testing.T, text string, args ...string) string {
	t.Helper()
	r := harness.Command(t, args...)
	if r.Code == 0 || !strings.Contains(r.Stderr, text) {
		t.Errorf("%q: got exit code %d and %q, want a failure with %q", args, r.Code, r.Stderr, text)
	}
	return r.Stdout + r.Stderr
}

func fileText(t *testing.T, path ...string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// countingServer counts its requests, and responds to all with 404.
type countingServer struct {
	*httptest.Server
	requests atomic.Int64
}

func newCountingServer(t *testing.T) *countingServer {
	s := new(countingServer)
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		http.NotFound(w, r)
	}))
	t.Cleanup(s.Close)
	return s
}
