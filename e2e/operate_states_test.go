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

	"github.com/signpost-index/signpost/announce"
)

// awaitState waits until the provider page and the output of "signpost status" contain the given sentence, and the assigner lists the
// peer in the given state.
func (p *pool) awaitState(t *testing.T, id peer.ID, state, sentence string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s is %s", id, state), func() error {
		page, err := get(p.frontend+"/provider/"+id.String(), "text/html")
		return errors.Join(err, containsText(html.UnescapeString(string(page.body)), sentence),
			containsText(command(t, "status", "--find", p.frontend, id.String()).stdout, sentence),
			containsText(command(t, "status", "--admin", p.admin, "--state", state, "--wide").stdout, id.String()))
	})
}

func containsText(text, want string) error {
	if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
		return fmt.Errorf("no %q in %s", want, text[max(len(text)-2500, 0):])
	}
	return nil
}

// addFor appends an ad to c that names another peer as its provider. The ad has one multihash, which is derived from seed.
func (c *chain) addFor(provider peer.ID, seed string) {
	ad := c.ad(seed, c.entries(multihashes(seed, 1), 1)[0])
	ad.Provider = provider.String()
	c.push(ad)
}

func TestStatesOfAFollowingPool(t *testing.T) {
	t.Parallel()
	healthy, agent, dead := newChain(t, "healthy"), newChain(t, "agent"), newChain(t, "dead")
	customer, denied, chainless := newChain(t, "customer").id, newChain(t, "denied").id, newChain(t, "chainless").id
	healthy.add("healthy", multihashes("healthy", 1))
	agent.addFor(customer, "for the customer")
	dead.add("dead", multihashes("dead", 1))
	dead.addr = dead.serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	list := fmt.Sprintf(`[{"AddrInfo":{"ID":%q}}`, chainless)
	for provider, c := range map[peer.ID]*chain{healthy.id: healthy, customer: agent, dead.id: dead} {
		list += fmt.Sprintf(`,{"AddrInfo":{"ID":%q},"LastAdvertisement":{"/":%q},"Publisher":{"ID":%q,"Addrs":[%q]}}`,
			provider, c.head, c.id, c.addr)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/providers", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, list, "]") })
	followed := httptest.NewServer(mux)
	t.Cleanup(followed.Close)
	p := startPool(t, workDir(t), 1, "--follow", followed.URL, "--allow-private")
	p.frontend = spawn(t, p.dir, "frontend with assigner", "frontend", "--assigner", p.announce, "--listen", anyPort).ready().HTTP
	commandOK(t, "pool", "deny", denied.String(), "--admin", p.admin)

	const excluded = "policy excludes it. This index itself serves none of its content."
	p.awaitState(t, healthy.id, "indexed", "Clients find all of its content.")
	p.awaitState(t, agent.id, "excluded", excluded)
	p.awaitState(t, denied, "excluded", excluded)
	p.awaitState(t, dead.id, "unreachable", "is unreachable. This index itself serves none of its content.")
	p.awaitState(t, chainless, "no-publisher", "names no publisher")
	eventually(t, "the follower agrees", func() error {
		return containsText(p.command(t, "list").stdout,
			"1 caught up, 0 behind, 1 unreachable, 1 excluded by the policy, 1 without a publisher")
	})
	commandOK(t, "status", "--find", p.frontend, multihashes("healthy", 1)[0].B58String())

	commandOK(t, "policy", "block", healthy.id.String(), "--admin", p.indexers[0].Admin)
	p.awaitState(t, healthy.id, "excluded", excluded)
	if err := containsText(commandOK(t, "status", "--find", p.frontend).stdout, "excluded"); err != nil {
		t.Error(err)
	}
	commandOK(t, "policy", "publish", customer.String(), agent.id.String(), "--admin", p.indexers[0].Admin)
	p.awaitState(t, agent.id, "indexed", "Clients find all of its content.")
	awaitFound(t, p.frontend, "for the customer")
}

func TestRejectionsMoveWithTheirPublisher(t *testing.T) {
	t.Parallel()
	p, agent, customer := startPool(t, workDir(t), 2), newChain(t, "agent"), newChain(t, "customer").id
	agent.addFor(customer, "first")
	agent.add("own", multihashes("own", 1))
	agent.addFor(customer, "last")
	agent.announce(p.announce)
	p.awaitState(t, agent.id, "partial", "This index itself serves some of its content.")
	old := p.owner(t, agent.id)
	commandOK(t, "pool", "drain", old.ID, "--admin", p.admin)
	eventually(t, "the drain ends", func() error { return containsText(p.command(t, "list").stdout, " drained ") })
	p.awaitState(t, agent.id, "partial", "refused 2 advertisements")
	for _, ix := range p.indexers {
		commandOK(t, "policy", "publish", customer.String(), agent.id.String(), "--admin", ix.Admin)
	}
	p.awaitState(t, agent.id, "indexed", "Clients find all of its content.")
	awaitFound(t, p.frontend, "first")
	awaitFound(t, p.frontend, "last")
}

func TestAllowedPublisherNeedNotAnnounceAgain(t *testing.T) {
	t.Parallel()
	p, c := startPool(t, workDir(t), 1), newChain(t, "denied")
	c.add("denied", multihashes("denied", 1))
	commandOK(t, "pool", "deny", "all", "--admin", p.admin)
	if err := announce.NewSender(client).Send(t.Context(), p.announce, c.announced()); err == nil {
		t.Fatal("the announce was accepted, want it refused")
	}
	if err := containsText(commandOK(t, "status", "--admin", p.admin, "--state", "excluded").stdout, "1 excluded"); err != nil {
		t.Error(err)
	}
	commandOK(t, "pool", "allow", c.id.String(), "--admin", p.admin)
	awaitFound(t, p.frontend, "denied")
}
