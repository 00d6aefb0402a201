package e2e

import (
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// awaitState waits until the provider page and the output of "signpost status" contain the given sentence, and the assigner lists the
// peer in the given state.
func awaitState(t *testing.T, p *harness.Pool, id peer.ID, state, sentence string) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%s is %s", id, state), func() error {
		page, err := harness.Get(p.Frontend+"/provider/"+id.String(), "text/html")
		return errors.Join(err, containsText(html.UnescapeString(string(page.Body)), sentence),
			containsText(harness.Command(t, "status", "--find", p.Frontend, id.String()).Stdout, sentence),
			containsText(harness.Command(t, "status", "--admin", p.Admin, "--state", state, "--wide").Stdout, id.String()))
	})
}

func containsText(text, want string) error {
	if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
		return fmt.Errorf("no %q in %s", want, text[max(len(text)-2500, 0):])
	}
	return nil
}

func TestStatesOfAFollowingPool(t *testing.T) {
	t.Parallel()
	healthy, agent, dead := harness.NewChain(t, "healthy"), harness.NewChain(t, "agent"), harness.NewChain(t, "dead")
	customer, denied, chainless := harness.NewChain(t, "customer").ID, harness.NewChain(t, "denied").ID, harness.NewChain(t, "chainless").ID
	healthy.Add("healthy", harness.Multihashes("healthy", 1))
	agent.AddFor(customer, "for the customer")
	dead.Add("dead", harness.Multihashes("dead", 1))
	dead.Addr = dead.Serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	list := fmt.Sprintf(`[{"AddrInfo":{"ID":%q}}`, chainless)
	for provider, c := range map[peer.ID]*harness.Chain{healthy.ID: healthy, customer: agent, dead.ID: dead} {
		list += fmt.Sprintf(`,{"AddrInfo":{"ID":%q},"LastAdvertisement":{"/":%q},"Publisher":{"ID":%q,"Addrs":[%q]}}`,
			provider, c.Head, c.ID, c.Addr)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/providers", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, list, "]") })
	followed := httptest.NewServer(mux)
	t.Cleanup(followed.Close)
	p := harness.StartPool(t, harness.WorkDir(t), 1, "--follow", followed.URL, "--allow-private")
	p.Frontend = harness.Spawn(t, p.Dir, "frontend with assigner", "frontend", "--assigner", p.Announce,
		"--listen", harness.AnyPort).AwaitReady().HTTP
	harness.CommandOK(t, "pool", "deny", denied.String(), "--admin", p.Admin)

	const excluded = "policy excludes it. This index itself serves none of its content."
	awaitState(t, p, healthy.ID, "indexed", "Clients find all of its content.")
	awaitState(t, p, agent.ID, "excluded", excluded)
	awaitState(t, p, denied, "excluded", excluded)
	awaitState(t, p, dead.ID, "unreachable", "is unreachable. This index itself serves none of its content.")
	awaitState(t, p, chainless, "no-publisher", "names no publisher")
	harness.Eventually(t, "the follower agrees", func() error {
		return containsText(p.Command(t, "list").Stdout,
			"1 caught up, 0 behind, 1 unreachable, 1 excluded by the policy, 1 without a publisher")
	})
	harness.CommandOK(t, "status", "--find", p.Frontend, harness.Multihashes("healthy", 1)[0].B58String())

	harness.CommandOK(t, "policy", "block", healthy.ID.String(), "--admin", p.Indexers[0].Admin)
	awaitState(t, p, healthy.ID, "excluded", excluded)
	if err := containsText(harness.CommandOK(t, "status", "--find", p.Frontend).Stdout, "excluded"); err != nil {
		t.Error(err)
	}
	harness.CommandOK(t, "policy", "publish", customer.String(), agent.ID.String(), "--admin", p.Indexers[0].Admin)
	awaitState(t, p, agent.ID, "indexed", "Clients find all of its content.")
	awaitFound(t, p.Frontend, "for the customer")
}

func TestRejectionsMoveWithTheirPublisher(t *testing.T) {
	t.Parallel()
	p, agent, customer := harness.StartPool(t, harness.WorkDir(t), 2), harness.NewChain(t, "agent"), harness.NewChain(t, "customer").ID
	agent.AddFor(customer, "first")
	agent.Add("own", harness.Multihashes("own", 1))
	agent.AddFor(customer, "last")
	agent.Announce(p.Announce)
	awaitState(t, p, agent.ID, "partial", "This index itself serves some of its content.")
	old := p.Owner(t, agent.ID)
	harness.CommandOK(t, "pool", "drain", old.ID, "--admin", p.Admin)
	harness.Eventually(t, "the drain ends", func() error { return containsText(p.Command(t, "list").Stdout, " drained ") })
	awaitState(t, p, agent.ID, "partial", "refused 2 advertisements")
	for _, ix := range p.Indexers {
		harness.CommandOK(t, "policy", "publish", customer.String(), agent.ID.String(), "--admin", ix.Admin)
	}
	awaitState(t, p, agent.ID, "indexed", "Clients find all of its content.")
	awaitFound(t, p.Frontend, "first")
	awaitFound(t, p.Frontend, "last")
}

func TestAllowedPublisherNeedNotAnnounceAgain(t *testing.T) {
	t.Parallel()
	p, c := harness.StartPool(t, harness.WorkDir(t), 1), harness.NewChain(t, "denied")
	c.Add("denied", harness.Multihashes("denied", 1))
	harness.CommandOK(t, "pool", "deny", "all", "--admin", p.Admin)
	if err := message.NewSender(harness.Client).Send(t.Context(), p.Announce, c.Announced()); err == nil {
		t.Fatal("the announce was accepted, want it refused")
	}
	if err := containsText(harness.CommandOK(t, "status", "--admin", p.Admin, "--state", "excluded").Stdout, "1 excluded"); err != nil {
		t.Error(err)
	}
	harness.CommandOK(t, "pool", "allow", c.ID.String(), "--admin", p.Admin)
	awaitFound(t, p.Frontend, "denied")
}
