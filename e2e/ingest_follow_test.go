package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// awaitFound waits until the index at base returns one result for the first multihash that is derived from seed.
func awaitFound(t *testing.T, base, seed string) {
	t.Helper()
	harness.Eventually(t, base+" finds "+seed, func() error {
		got, err := harness.FindJSON(base, harness.Raw(harness.Multihashes(seed, 1)[0]))
		if err == nil && len(got) != 1 {
			err = fmt.Errorf("got %d results, want 1", len(got))
		}
		return err
	})
}

func TestDevAndAStandbyFollow(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	followed := harness.StartIndexer(t, dir, "followed")
	publish := func(name string) {
		c := harness.NewChain(t, name)
		c.Add(name, harness.Multihashes(name, 10))
		c.Announce(followed.Ingest)
	}
	publish("before the failover")

	follow := []string{"--follow", followed.Find, "--allow-private"}
	dev := harness.Spawn(t, dir, "dev", append([]string{
		"dev", "--data", filepath.Join(dir, "dev-data"), "--listen", harness.AnyPort, "--listen-announce", harness.AnyPort, "--listen-p2p", "none",
	}, follow...)...).AwaitReady()
	member := harness.StartIndexer(t, dir, "member", "--assigned-only")
	primary, standby := startPrimaryAndStandby(t, dir, []*harness.Indexer{member}, follow...)
	awaitFound(t, dev.Frontend.HTTP, "before the failover")
	awaitFound(t, member.Find, "before the failover")
	harness.Eventually(t, "the passive standby does not follow", func() error {
		if list := standby.run("list"); strings.Contains(list, "following ") {
			return fmt.Errorf("got %s", list)
		}
		return nil
	})

	primary.Kill()
	publish("after the failover")
	awaitFound(t, dev.Frontend.HTTP, "after the failover")
	awaitFound(t, member.Find, "after the failover")
}

// listManyPublishers serves a provider list in which a third of the publishers are unresponsive or return 404. It returns the server's URL
// and the number of working publishers. All publishers have the same IP address, so they would share one rate limit if a follower mistook
// the failures for forged announces.
func listManyPublishers(t *testing.T, publishers int) (url string, live int) {
	t.Helper()
	mux := http.NewServeMux()
	host := httptest.NewServer(mux)
	t.Cleanup(host.Close)
	unresponsive := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(unresponsive.Close)
	var listed []find.ProviderInfo
	for n := range publishers {
		name := fmt.Sprint("listed ", n)
		c := &harness.Chain{T: t, Key: harness.KeyOf(t, name), Codec: schema.DagJSON}
		c.Mem = ipnihttp.NewMemory(c.Key, gossip.DefaultTopic)
		c.ID = c.Mem.ID()
		c.Add(name, harness.Multihashes(name, 1))
		server, prefix := host, fmt.Sprint("/p", n)
		switch n % 6 {
		case 0:
			server = unresponsive
		case 3: // register no handler, so that the server responds with 404
		default:
			mux.Handle(prefix+"/", http.StripPrefix(prefix, ipnihttp.NewHandler(c.Mem)))
			live++
		}
		listed = append(listed, find.ProviderInfo{
			AddrInfo:          peer.AddrInfo{ID: c.ID},
			LastAdvertisement: c.Head,
			Publisher:         &peer.AddrInfo{ID: c.ID, Addrs: []multiaddr.Multiaddr{harness.AddrOf(t, server.URL+prefix)}},
		})
	}
	mux.HandleFunc("/providers", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(listed) })
	return host.URL, live
}

// TestDeadPublishersDoNotHoldUpAFollower checks that dead publishers in a followed provider list do not delay the live ones. If the
// follower treated the dead ones as forged announces, it would limit their shared host to six attempts a minute. With SIGNPOST_SOAK=1,
// the list has 3,000 publishers.
func TestDeadPublishersDoNotHoldUpAFollower(t *testing.T) {
	t.Parallel()
	publishers := 90
	if harness.Soak() {
		publishers = 3000
	}
	for name, start := range map[string]func(t *testing.T, followed string) (findURL string){
		"indexer": func(t *testing.T, followed string) string {
			return harness.StartIndexer(t, harness.WorkDir(t), "indexer", "--follow", followed).Find
		},
		"pool": func(t *testing.T, followed string) string {
			return harness.StartPool(t, harness.WorkDir(t), 1, "--follow", followed, "--allow-private").Frontend
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			followed, live := listManyPublishers(t, publishers)
			findURL := start(t, followed)
			began := time.Now()
			harness.Eventually(t, "all live publishers are indexed", func() error {
				var providers []json.RawMessage
				err := json.Unmarshal(harness.MustGet(t, findURL+"/providers", "").Body, &providers)
				if err == nil && len(providers) != live {
					err = fmt.Errorf("got %d providers, want %d", len(providers), live)
				}
				return err
			})
			t.Logf("%d live publishers of %d were indexed in %v", live, publishers, time.Since(began).Round(time.Millisecond))
			awaitFound(t, findURL, fmt.Sprint("listed ", publishers-1))
		})
	}
}
