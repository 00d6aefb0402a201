package indexer

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// nodes is a standalone indexer, or the members of a pool.
type nodes []*node

func (s nodes) finds(content string) bool {
	return slices.ContainsFunc(s, func(n *node) bool {
		status, _, _ := n.call(http.MethodGet, n.find+"/multihash/"+mhsOf(content)[0].B58String(), "")
		return status == http.StatusOK
	})
}

// says returns the explanation that signpost status and the provider page show for a query.
func (s nodes) says(query fmt.Stringer) string {
	pool := adstatus.NewPool(func() (all []adstatus.Indexer) {
		for _, n := range s {
			all = append(all, adstatus.Indexer{Find: n.find})
		}
		return all
	}, http.DefaultClient)
	report, _ := adstatus.Explain(s[0].t.Context(), s[0].ix.Finder(), pool, query.String())
	return strings.Join(report.Lines, " ")
}

// await waits until check returns "". On timeout, it fails the test with the last result of check.
func (s nodes) await(check func() string) {
	s[0].t.Helper()
	deadline := time.Now().Add(testWait)
	for problem := check(); problem != ""; problem = check() {
		if time.Now().After(deadline) {
			s[0].t.Fatal(problem)
		}
		<-time.After(20 * time.Millisecond)
	}
}

func (s nodes) awaitText(query fmt.Stringer, want string) {
	s[0].t.Helper()
	s.await(func() string {
		if got := s.says(query); !strings.Contains(got, want) {
			return fmt.Sprintf("the status of %s is %q, want %q", query, got, want)
		}
		return ""
	})
}

func (s nodes) setPolicy(p admin.Policy) {
	for _, n := range s {
		succeed(n.t, n.ix.Registry().SetPolicy(n.t.Context(), p))
	}
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newPeer(t *testing.T) peer.ID {
	id, err := peer.IDFromPrivateKey(newKey(t))
	succeed(t, err)
	return id
}

type adFault int

const (
	intact adFault = iota
	badSignature
	lostEntries
	lostAd
)

// modelAd is an advertisement. It is a removal if it has no content.
type modelAd struct {
	provider         peer.ID
	context, content string
	fault            adFault
}

func (m modelAd) String() string {
	return fmt.Sprintf("{%s %s %q fault %d}", m.provider.ShortString(), m.context, m.content, m.fault)
}

// newPlainAuthor returns an author that does not serve Signpost's batch endpoints. Those endpoints would still return the blocks that
// a test has listed in author.lost.
func newPlainAuthor(t *testing.T) *author {
	a := &author{t: t, key: newKey(t)}
	a.mem = ipnihttp.NewMemory(a.key, gossip.DefaultTopic)
	chain := ipnihttp.NewHandler(a.mem)
	a.info = serveAs(t, a.mem, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, lost := a.lost.Load(path.Base(r.URL.Path))
		switch {
		case a.away.Load():
			panic(http.ErrAbortHandler)
		case lost, strings.HasPrefix(r.URL.Path, "/signpost/"):
			http.NotFound(w, r)
		default:
			chain.ServeHTTP(w, r)
		}
	}))
	return a
}

func (a *author) add(m modelAd) {
	ad := schema.Advertisement{
		Provider: m.provider.String(), Addresses: []string{"/ip4/192.0.2.1/tcp/4001"}, PreviousID: a.head,
		ContextID: []byte(m.context), Entries: schema.NoEntries, IsRm: m.content == "",
	}
	if !ad.IsRm {
		chunk, err := (&schema.EntryChunk{Entries: mhsOf(m.content)}).Encode(schema.DagJSON)
		succeed(a.t, err)
		ad.Entries, ad.Metadata = a.mem.Put(chunk, schema.DagJSON), []byte("metadata")
	}
	succeed(a.t, ad.Sign(a.key))
	if m.fault == badSignature {
		ad.Addresses = []string{"/ip4/192.0.2.2/tcp/4001"}
	}
	block, err := ad.Encode(schema.DagJSON)
	succeed(a.t, err)
	a.head = a.mem.Put(block, schema.DagJSON)
	switch m.fault {
	case lostEntries:
		a.lost.Store(ad.Entries.String(), true)
	case lostAd:
		a.lost.Store(a.head.String(), true)
	}
	succeed(a.t, a.mem.SetHead(a.head))
}

// modelChain is a random chain with advertisements for its publisher and for one other provider.
type modelChain struct {
	*author
	customer peer.ID
	model    []modelAd
}

func randomChain(t *testing.T, rng *rand.Rand, name int) *modelChain {
	c := &modelChain{author: newPlainAuthor(t), customer: newPeer(t)}
	customerShare, faultShare := rng.IntN(3), rng.IntN(3)
	for n := range 1 + rng.IntN(6) {
		ad := modelAd{provider: c.info.ID, context: fmt.Sprint(rng.IntN(2))}
		if rng.IntN(2) < customerShare {
			ad.provider = c.customer
		}
		if n == 0 || rng.IntN(4) > 0 {
			ad.content = fmt.Sprintf("%d/%d/", name, n)
		}
		if rng.IntN(5) < faultShare {
			ad.fault = adFault(1 + rng.IntN(3))
		}
		c.model = append(c.model, ad)
		c.add(ad)
	}
	c.away.Store(rng.IntN(8) == 0)
	return c
}

// disagreement describes the first mismatch between the lookups and the model, or between the status and the lookups. It returns "" if
// there is none. visible reports whether the policy lets clients find a provider's content.
func (c *modelChain) disagreement(s nodes, visible func(provider peer.ID) bool) string {
	// unusable counts the ads that the indexer could not apply, and whose content the publisher removed later. The indexer cannot know
	// about the removal, so the status may report that content as missing.
	var found, missing, unusable int
	gap := c.away.Load()
	removed := make(map[string]bool)
	for _, ad := range slices.Backward(c.model) {
		key := string(ad.provider) + ad.context
		gap = gap || ad.fault == lostAd
		if ad.content == "" {
			removed[key] = removed[key] || ad.fault != badSignature
			continue
		}
		usable := !gap && ad.fault == intact && visible(ad.provider)
		switch got := s.finds(ad.content); {
		case got != (usable && !removed[key]):
			return fmt.Sprintf("%s is found: %t, want the opposite; chain %v", ad.content, got, c.model)
		case got:
			found++
		case !removed[key]:
			missing++
		case !usable:
			unusable++
		}
	}
	said := s.says(c.info.ID)
	agrees := strings.Contains(said, "find all of") && missing == 0 ||
		strings.Contains(said, "serves some of") && found > 0 && missing+unusable > 0 ||
		strings.Contains(said, "serves none of") && found == 0
	unreachable := strings.Contains(said, "is unreachable")
	if !agrees || strings.Contains(said, "being indexed") || unreachable != c.away.Load() {
		return fmt.Sprintf("the status is %q, but lookups find %d and miss %d; down: %t; chain of %v: %v",
			said, found, missing, c.away.Load(), c.info.ID, c.model)
	}
	return ""
}

// serveList serves a provider list like that of an index that has ingested all the given chains.
func serveList(t *testing.T, chains []*modelChain) string {
	var records []string
	for _, c := range chains {
		records = append(records, fmt.Sprintf(
			`{"AddrInfo":{"ID":%q},"LastAdvertisement":{"/":%q},"Publisher":{"ID":%[1]q,"Addrs":[%[3]q]}}`,
			c.info.ID, c.head, c.info.Addrs[0]))
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/providers", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, "[%s]", strings.Join(records, ",")) })
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	return srv.URL
}

func TestStatusAgreesWithLookups(t *testing.T) {
	t.Parallel()
	for stream, kind := range []string{"standalone", "pool", "follower"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seedtest.Seed(t), uint64(stream)))
			var chains []*modelChain
			for n := range slowtest.Size(12, 40) {
				chains = append(chains, randomChain(t, rng, n))
			}
			s := startNodes(t, kind, chains)
			// Each member has its own policy. The random changes never revoke a permission to publish, but they both add and remove
			// blocks.
			policies := make([]admin.Policy, len(s))
			for range 4 {
				for _, c := range chains {
					visible := func(provider peer.ID) bool {
						return provider == c.info.ID || slices.ContainsFunc(policies, func(p admin.Policy) bool {
							return slices.Contains(p.PublishExcept, c.info.ID) && !slices.Contains(p.AllowExcept, provider)
						})
					}
					s.await(func() string { return c.disagreement(s, visible) })
				}
				for n := range policies {
					policies[n] = nextPolicy(rng, policies[n], chains)
					s[n : n+1].setPolicy(policies[n])
				}
			}
			s.setPolicy(admin.Policy{})
			for _, c := range chains {
				if !c.away.Load() {
					s.await(func() string { return c.disagreement(s, func(peer.ID) bool { return false }) })
				}
			}
			s.setPolicy(admin.Policy{Allow: true, Publish: true})
			for _, c := range chains {
				s.await(func() string { return c.disagreement(s, func(peer.ID) bool { return true }) })
			}
		})
	}
}

func nextPolicy(rng *rand.Rand, before admin.Policy, chains []*modelChain) admin.Policy {
	p := admin.Policy{Allow: true, PublishExcept: slices.Clone(before.PublishExcept)}
	for _, c := range chains {
		if rng.IntN(3) == 0 {
			p.PublishExcept = append(p.PublishExcept, c.info.ID)
		}
		if rng.IntN(3) == 0 {
			p.AllowExcept = append(p.AllowExcept, c.customer)
		}
	}
	return p
}

// startNodes starts a standalone indexer, a follower or a pool, depending on kind, and tells it about all chains.
func startNodes(t *testing.T, kind string, chains []*modelChain) (s nodes) {
	switch kind {
	case "follower":
		return nodes{startNode(t, func(c *Config) { c.Follow = []string{serveList(t, chains)} })}
	case "pool":
		member := func(c *Config) { c.AssignedOnly = true }
		s = nodes{startNode(t, member), startNode(t, member)}
	default:
		s = nodes{startNode(t, nil)}
	}
	for _, n := range s {
		for _, c := range chains {
			if kind == "pool" {
				_, err := n.ix.Roles().Open(t.Context(), []peer.ID{c.info.ID})
				succeed(t, err)
			}
			an := message.Announce{Head: c.head, Publisher: c.info}
			succeed(t, message.NewSender(http.DefaultClient).Send(t.Context(), n.ingest, an))
		}
	}
	return s
}

func TestStatusOfAProviderCoversOnlyItsOwnContent(t *testing.T) {
	t.Parallel()
	s, p, accepted, refused := nodes{startNode(t, nil)}, newAuthor(t), newPeer(t), newPeer(t)
	s.setPolicy(admin.Policy{Allow: true, Publish: true, Publishers: []admin.PublisherList{{Provider: refused}}})
	p.add(modelAd{provider: refused, content: "refused"})
	p.add(modelAd{provider: accepted, content: "accepted"})
	p.index(s...)
	s.awaitText(p.info.ID, "serves some of")
	s.awaitText(accepted, "find all of")
	s.awaitText(refused, "serves none of")
	s.awaitText(mhsText("accepted"), "Clients find it.")
	s.awaitText(mhsText("refused"), "No provider is known")

	stranger := newPeer(t)
	s.setPolicy(admin.Policy{Allow: true, AllowExcept: []peer.ID{accepted, stranger}})
	s.awaitText(accepted, "policy excludes it. This index itself serves none of")
	s.awaitText(stranger, "policy excludes it. This index itself serves none of")
	s.awaitText(p.head, "may not find its content")
}

// mhsText is a context name whose String method returns the context's first multihash. That string is both a valid version 0 CID and a
// valid peer ID.
type mhsText string

func (m mhsText) String() string { return mhsOf(string(m))[0].B58String() }

func TestStatusDoesNotPromiseDeletedContent(t *testing.T) {
	t.Parallel()
	s, p := nodes{startNode(t, nil)}, newAuthor(t)
	p.publish("deleted", "metadata")
	p.index(s...)
	succeed(t, s[0].ix.Operator().RemoveProvider(t.Context(), p.info.ID))
	s.awaitText(p.info.ID, "were deleted")
	s.awaitText(p.head, "may have been withdrawn, deleted")

	p.publish("later", "metadata")
	p.index(s...)
	s.awaitText(p.info.ID, "has deleted earlier content")
}

// TestAnnounceOfAnIndexedHeadEndsAWrongAnnounce lets the retry of a made-up announce find the next advertisement before that is announced.
func TestAnnounceOfAnIndexedHeadEndsAWrongAnnounce(t *testing.T) {
	t.Parallel()
	n, a := startNode(t, func(*Config) {}), newAuthor(t)
	hasFailed := func() bool {
		failure, _ := n.ix.store.PublisherError(a.info.ID)
		return failure != ""
	}
	a.publish("old", "metadata")
	a.index(n)
	if err := n.ix.ingester.Notify(a.info, cid.NewCidV1(cid.Raw, mhsOf("made up")[0])); err != nil {
		t.Fatal(err)
	}
	n.eventually("the wrong announce is reported", hasFailed)
	a.publish("new", "metadata")
	n.eventually("a retry finds the new head", func() bool { return n.ix.store.DurableProgressSummary(a.info.ID).Mark.Ad == a.head })
	a.index(n)
	n.eventually("the failure ends", func() bool { return !hasFailed() })
}
