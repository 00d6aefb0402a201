// Package publisher implements signpost publish on top of package publish. It applies the changes that a command line
// requests, announces them, and waits until they are indexed.
//
// Only one process can hold the lock on a data directory. That process runs a [Server], and other runs of the command
// forward their [Order] to it over a Unix socket in the directory.
package publisher

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/text"
)

// Server executes orders in the process that holds the lock on the data directory: the order of its own command line, and
// those that later runs of the command forward to it. Its fields must not change after Prepare is called.
type Server struct {
	Publisher *publish.Publisher
	Own       Order                 // the order of this process's command line
	Addrs     []multiaddr.Multiaddr // where the chain is served
	AutoAddrs bool                  // --publisher-addr is AutoAddr
	Guess     *Guess                // nil unless Addrs are derived from the listener
	HTTP      *http.Client
	Reporter  *Reporter
	Gossip    *gossip.Node // nil if gossip is disabled
	// Settings holds the values of the flags that take effect only when a publisher starts, by flag name.
	Settings map[string]string
	// LocalReceivers are the URLs at which to look for an index if --announce is not set. The first is the one in Own.Announce.
	LocalReceivers []string

	memory        memory
	lastAddOrder  atomic.Pointer[Order]       // the latest order with paths or a list of CIDs
	newestEntries atomic.Pointer[lastEntries] // caches the result of lastEntriesOf
	waiting       atomic.Int32                // the number of running orders that wait until their head is indexed

	extending sync.Mutex // serializes the orders that add to stdinList

	answers sync.Map // maps each announce receiver to the last head that it accepted, or to its latest error text
}

// Prepare completes Own for a process that serves the chain. It must be called once, after Addrs and Gossip are set.
func (s *Server) Prepare() {
	if s.Gossip != nil {
		s.Own.Announce = append(s.Own.Announce, toGossip)
	}
	s.Own.isOwn, s.Own.stays = true, !s.Own.Wait
	if s.providerAddrs(s.Own) == nil {
		for _, a := range s.Addrs {
			if _, err := a.ValueForProtocol(multiaddr.P_HTTP_PATH); err == nil {
				s.Reporter.event("trouble", map[string]any{"error": "path in the provider's address"},
					"clients drop the path of %s, and will not find the content there: make your server also forward /ipfs/, "+
						"and give its address without a path as --%s", a, cliflag.ProviderAddr)
			}
		}
	}
}

// List prints the published content. It needs no call of Prepare.
func (s *Server) List(ctx context.Context) error { return s.execute(ctx, s.Own, s.Reporter) }

// Work makes the changes that were given on this process's command line, as opposed to changes that other processes
// forward to it. It then tells the user whether the process continues to serve.
func (s *Server) Work(ctx context.Context) error {
	serving := map[string]any{"id": s.Publisher.ID().String(), "addrs": text.All(s.Addrs)}
	if s.Gossip != nil && len(s.Gossip.Addrs()) > 0 {
		serving["p2p"] = text.All(s.Gossip.Addrs())
	}
	s.Reporter.event("serving", serving, "publisher %s serves at %s", s.Publisher.ID(), text.All(s.Addrs)[0])
	if err := s.execute(ctx, s.Own, s.Reporter); err != nil {
		return err
	}
	if err := s.checkChain(ctx); err != nil {
		s.Reporter.trouble(err)
	}
	damage := s.Publisher.Damage(ctx)
	for _, c := range s.Publisher.Contents() {
		if err := damage[string(c.ContextID)]; err != nil {
			s.Reporter.trouble(fmt.Errorf("%s: %s", contentName(c), damageText(err)))
		}
		if isCIDList(c) && s.providerAddrs(Order{}) == nil {
			s.Reporter.event("trouble", map[string]any{"error": "no provider address for a list of CIDs"},
				"clients cannot fetch the CIDs listed in %s, because this publisher is now advertised as their address; "+
					"restart it with --%s, or withdraw the list with --%s", contentName(c), cliflag.ProviderAddr, cliflag.Remove)
		}
		if len(c.Problems) < len(c.Paths) {
			continue // another path serves the same content
		}
		for n, problem := range c.Problems {
			s.Reporter.event("trouble", map[string]any{"error": problem},
				"clients cannot fetch the content published from %s: %s; publish it again from its current location, "+
					"or withdraw it with --%s",
				text.Name(c.Paths[n]), problem, cliflag.Remove)
		}
	}
	if s.Own.Wait {
		s.Reporter.event("ended", nil,
			"this command has stopped serving: run it without --%s to let clients fetch the content from here", cliflag.Wait)
		return nil
	}
	s.Reporter.event("waiting", nil, "serving until interrupted (Ctrl-C)")
	return nil
}

// damageText explains an error from publish.Publisher.Damage.
func damageText(err error) string {
	return fmt.Sprintf("new indexes cannot fetch its entries, because %v; publish it again to repair them", err)
}

// checkSettings returns an error if another run of the command asks for settings that this process does not have.
func (s *Server) checkSettings(wanted map[string]string) error {
	for _, flag := range slices.Sorted(maps.Keys(wanted)) {
		if flag == cliflag.Listen && strings.HasSuffix(wanted[flag], ":0") {
			continue // any port will do
		}
		if wanted[flag] != s.Settings[flag] {
			return settings.Misused("--%s %s: the running publisher (process %d) uses %q, so nothing was changed; "+
				"restart it with the new value, or omit the flag", flag, text.Name(wanted[flag]), os.Getpid(), s.Settings[flag])
		}
	}
	return nil
}
