package publisher

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// The provider's addresses apply to all content of a chain. This file decides when a run may change them.

// AutoAddr is the value of --publisher-addr and --provider-addr that selects the default instead of the value of an earlier run.
const AutoAddr = "auto"

// A Guess describes a publisher address that was derived from the listener.
type Guess struct {
	// Temporary means that the user has not chosen the port, and that this process exits when its work is done.
	Temporary bool
	// Unrouted means that the listener accepts connections on all interfaces, and no --announce shows which of them an index uses.
	Unrouted bool
}

// providerAddrs returns the values of --provider-addr that apply to o, or nil if neither o nor an earlier run has any.
func (s *Server) providerAddrs(o Order) []string {
	switch {
	case o.AutoAddrs:
		return nil
	case len(o.Addrs) > 0:
		return o.Addrs
	}
	return s.memory.get().ProviderAddrs
}

// setAddrs remembers the addresses that o gives, and advertises the provider's addresses if they have changed.
func (s *Server) setAddrs(ctx context.Context, o Order, say *Reporter) error {
	chosen := s.providerAddrs(o)
	isGiven := len(o.Addrs) > 0 || o.AutoAddrs
	if !isGiven && !o.isOwn {
		return nil
	}
	err := s.memory.update(func(r *remembered) {
		r.ProviderAddrs, r.PublisherAddrs = chosen, nil
		if s.Guess == nil {
			r.PublisherAddrs = text.All(s.Addrs)
		}
	})
	if err != nil {
		return err
	}
	switch advertised := s.advertisedAddrs(ctx); {
	case chosen != nil && !isGiven:
		say.recalled(cliflag.ProviderAddr, chosen)
	case chosen != nil:
	case !isGiven && s.Guess != nil && s.Guess.isWorseThan(advertised):
		if kept := text.All(advertised); !slices.Equal(kept, text.All(s.Addrs)) {
			say.note("the provider's address stays %s; --%s changes it", strings.Join(kept, " "), cliflag.ProviderAddr)
		}
		return nil
	default:
		chosen = text.All(s.Addrs)
	}
	addrs, err := parseAddrs(chosen)
	if err != nil {
		return err
	}
	isRemoteHTTP := func(a multiaddr.Multiaddr) bool { return !isLoopback(a) && isHTTPAddr(a.String()) }
	host, _, _ := net.SplitHostPort(s.Settings[cliflag.Listen])
	if !o.isOwn && userinput.LocalHost(host) && slices.ContainsFunc(addrs, isRemoteHTTP) {
		say.note("the running publisher listens on loopback only; if clients connect to it directly, restart it")
	}
	ad, err := s.Publisher.SetAddrs(ctx, addrs)
	if ad.Defined() {
		say.event("addresses", map[string]any{"ad": ad.String()}, "addresses changed to %s (ad %s)", strings.Join(chosen, " "), ad)
	}
	return err
}

// isWorseThan reports whether clients are better off with the addresses that are already advertised.
func (g Guess) isWorseThan(advertised []multiaddr.Multiaddr) bool {
	isRemote := func(a multiaddr.Multiaddr) bool { return !isLoopback(a) }
	return len(advertised) > 0 && g.Temporary || g.Unrouted && slices.ContainsFunc(advertised, isRemote)
}

// OnlyLoopback returns the loopback address at which the process must serve, or nil if it will advertise an address at which other
// machines may look for it. guessed is the loopback address for a publisher without Addrs, and g describes it. OnlyLoopback must be
// called after Recall.
func (s *Server) OnlyLoopback(ctx context.Context, guessed net.IP, g Guess) net.IP {
	provider, _ := parseAddrs(s.providerAddrs(s.Own)) // setAddrs reports the error
	if advertised := s.advertisedAddrs(ctx); provider == nil && len(s.Addrs) == 0 && !s.Own.AutoAddrs && g.isWorseThan(advertised) {
		provider = advertised
	}
	// A provider address for another protocol belongs to another node.
	provider = slices.DeleteFunc(provider, func(a multiaddr.Multiaddr) bool { return !isHTTPAddr(a.String()) })
	if widestScope(slices.Concat(s.Addrs, provider)) > scopeMachine {
		return nil
	}
	for _, addr := range s.Addrs {
		if ip := net.ParseIP(addr[0].Value()); ip.IsLoopback() {
			return ip
		}
	}
	return guessed
}

// advertisedAddrs returns the addresses in the newest advertisement, or nil if there is none.
func (s *Server) advertisedAddrs(ctx context.Context) (addrs []multiaddr.Multiaddr) {
	_ = s.walkChain(ctx, func(ad chainAd) bool {
		addrs, _ = parseAddrs(ad.Addresses)
		return false
	})
	return addrs
}

// inferProviderAddrs returns the advertised addresses, unless the default of --provider-addr may have produced them.
func (s *Server) inferProviderAddrs(ctx context.Context) []string {
	advertised := s.advertisedAddrs(ctx)
	if len(advertised) == 0 {
		return nil
	}
	all := text.All(advertised)
	_, notIP := manet.ToIP(advertised[0])
	mayBeGuessed := len(advertised) == 1 && notIP == nil
	onlyHTTP := !slices.ContainsFunc(all, func(a string) bool { return !isHTTPAddr(a) })
	if onlyHTTP && (mayBeGuessed || len(s.Addrs) > 0) && !slices.ContainsFunc(s.Publisher.Contents(), isCIDList) {
		return nil
	}
	return all
}

func parseAddrs(texts []string) (addrs []multiaddr.Multiaddr, err error) {
	for _, text := range texts {
		addr, err := userinput.Multiaddr(text)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, addr)
	}
	return addrs, nil
}

// recalled reports that a flag has the value of an earlier run.
func (t *Reporter) recalled(flag string, addrs []string) {
	t.note("using --%s %s from an earlier run; --%[1]s %[3]s restores the default", flag, strings.Join(addrs, ","), AutoAddr)
}
