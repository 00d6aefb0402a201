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

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
)

// awaitFound waits until the index at base returns one result for the first multihash that is derived from seed.
func awaitFound(t *testing.T, base, seed string) {
	t.Helper()
	eventually(t, base+" finds "+seed, func() error {
		got, err := findJSON(base, raw(multihashes(seed, 1)[0]))
		if err == nil && len(got) != 1 {
			err = fmt.Errorf("got %d results, want 1", len(got))
		}
		return err
	})
}

func TestDevAndAStandbyFollow(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	followed := startIndexer(t, dir, "followed")
	publish := func(name string) {
		c := newChain(t, name)
		c.add(name, multihashes(name, 10))
		c.announce(followed.Ingest)
	}
	publish("before the failover")

	follow := []string{"--follow", followed.Find, "--allow-private"}
	dev := spawn(t, dir, "dev", append([]string{
		"dev", "--data", filepath.Join(dir, "dev-data"), "--listen", anyPort, "--listen-announce", anyPort, "--listen-p2p", "none",
	}, follow...)...).ready()
	member := startIndexer(t, dir, "member", "--assigned-only")
	primary, standby := startPrimaryAndStandby(t, dir, []*indexer{member}, follow...)
	awaitFound(t, dev.Frontend.HTTP, "before the failover")
	awaitFound(t, member.Find, "before the failover")
	eventually(t, "the passive standby does not follow", func() error {
		if list := standby.run("list"); strings.Contains(list, "following ") {
			return fmt.Errorf("got %s", list)
		}
		return nil
	})

	primary.kill()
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
		c := &chain{t: t, key: keyOf(t, name), codec: schema.DagJSON}
		c.mem = ipnisync.NewMemory(c.key, announce.DefaultTopic)
		c.id = c.mem.ID()
		c.add(name, multihashes(name, 1))
		server, prefix := host, fmt.Sprint("/p", n)
		switch n % 6 {
		case 0:
			server = unresponsive
		case 3: // register no handler, so that the server responds with 404
		default:
			mux.Handle(prefix+"/", http.StripPrefix(prefix, ipnisync.NewHandler(c.mem)))
			live++
		}
		listed = append(listed, find.ProviderInfo{
			AddrInfo:          peer.AddrInfo{ID: c.id},
			LastAdvertisement: c.head,
			Publisher:         &peer.AddrInfo{ID: c.id, Addrs: []multiaddr.Multiaddr{addrOf(t, server.URL+prefix)}},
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
	if soak() {
		publishers = 3000
	}
	for name, start := range map[string]func(t *testing.T, followed string) (findURL string){
		"indexer": func(t *testing.T, followed string) string {
			return startIndexer(t, workDir(t), "indexer", "--follow", followed).Find
		},
		"pool": func(t *testing.T, followed string) string {
			return startPool(t, workDir(t), 1, "--follow", followed, "--allow-private").frontend
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			followed, live := listManyPublishers(t, publishers)
			findURL := start(t, followed)
			began := time.Now()
			eventually(t, "all live publishers are indexed", func() error {
				var providers []json.RawMessage
				err := json.Unmarshal(mustGet(t, findURL+"/providers", "").body, &providers)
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
