// Package members finds the members that a pool file names. File reads it again when it changes,
// and Names asks the DNS server for the host names in it.
package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/fetch"
)

const (
	// LookUpTimeout bounds one look-up of all names of a pool.
	LookUpTimeout = 5 * time.Second
	// LookUpEvery is the time between two of them.
	LookUpEvery = 10 * time.Second
	// lookUpsAtOnce is how many names are asked for at once.
	lookUpsAtOnce = 16
)

// Resolver is what of a [net.Resolver] is used.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// NewResolver asks the DNS server at addr, host:port, or with addr empty those
// of the system.
func NewResolver(addr string) (Resolver, error) {
	if addr == "" {
		return net.DefaultResolver, nil
	}
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return nil, fmt.Errorf("resolver %q: want host:port of a DNS server: %w", addr, err)
	}
	return &serverResolver{addr: addr, r: &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, network, addr)
	}}}, nil
}

// serverResolver asks one DNS server. Its errors name that server, where package net
// would name the system's.
type serverResolver struct {
	addr string
	r    *net.Resolver
}

func (s *serverResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	addrs, err := s.r.LookupNetIP(ctx, network, host)
	return addrs, s.named(err)
}

func (s *serverResolver) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	cname, records, err := s.r.LookupSRV(ctx, service, proto, name)
	return cname, records, s.named(err)
}

func (s *serverResolver) named(err error) error {
	var e *net.DNSError
	if !errors.As(err, &e) {
		return err
	}
	own := *e // concurrent look-ups of the name share the error
	own.Server = s.addr
	return &own
}

// lookUp asks for every name of lines, and for the hosts of the others if there
// is a name, for up to five seconds. A name whose look-up failed is left out of
// the answers, and its error is among errs.
func lookUp(ctx context.Context, r Resolver, lines []admin.PoolLine) (a answers, errs map[string]error) {
	ctx, cancel := context.WithTimeout(ctx, LookUpTimeout)
	defer cancel()
	a, errs = answers{names: make(map[string][]endpoint), hosts: make(map[string][]endpoint)}, make(map[string]error)
	if !slices.ContainsFunc(lines, func(l admin.PoolLine) bool { return l.Name() != "" }) {
		return a, errs
	}
	asked := make(map[[2]string]bool)
	lines = slices.DeleteFunc(slices.Clone(lines), func(l admin.PoolLine) (again bool) {
		key := [2]string{l.Name(), AdminHost(identifyingURL(l.PoolMember))}
		again, asked[key] = asked[key], true
		return again
	})
	found, failed := fetch.All(lines, lookUpsAtOnce, func(l admin.PoolLine) ([]endpoint, error) {
		if l.SRV != "" {
			return targets(ctx, r, l.SRV)
		}
		return addresses(ctx, r, cmp.Or(l.DNS, AdminHost(identifyingURL(l.PoolMember))), 0)
	})
	for i, l := range lines {
		switch name := l.Name(); {
		case name == "": // after an error the host is only not known again
			a.hosts[AdminHost(identifyingURL(l.PoolMember))] = found[i]
		case failed[i] != nil:
			errs[name] = failed[i]
		default:
			a.names[name] = found[i]
		}
	}
	return a, errs
}

// addresses returns at least one address, and at most maxAddresses, in order and each with the port.
func addresses(ctx context.Context, r Resolver, host string, port uint16) (es []endpoint, err error) {
	if addr, err := netip.ParseAddr(host); err == nil {
		return []endpoint{netip.AddrPortFrom(addr, port)}, nil
	}
	addrs, err := r.LookupNetIP(ctx, "ip", host)
	if addrs = usable(addrs); err != nil || len(addrs) == 0 {
		return nil, cmp.Or(err, errors.New("no address"))
	}
	for _, addr := range addrs[:min(len(addrs), maxAddresses)] {
		es = append(es, netip.AddrPortFrom(addr, port))
	}
	return es, nil
}

// targets returns an endpoint for each target of the SRV records of name. One
// target that cannot be resolved costs the others nothing; if none can, that is
// an error.
func targets(ctx context.Context, r Resolver, name string) ([]endpoint, error) {
	_, records, err := r.LookupSRV(ctx, "", "", name)
	if len(records) == 0 {
		return nil, errors.Join(err, fmt.Errorf("no SRV record of %s", name))
	}
	found, failed := fetch.All(records[:min(len(records), maxAddresses)], lookUpsAtOnce, func(rec *net.SRV) (endpoint, error) {
		es, err := addresses(ctx, r, rec.Target, rec.Port) // absolute, by its dot
		if err != nil {
			return endpoint{}, err
		}
		return es[0], nil // one target is one indexer, whatever number of addresses it has
	})
	found = slices.DeleteFunc(found, func(e endpoint) bool { return e.Port() == 0 })
	if len(found) == 0 {
		return nil, errors.Join(append(failed, fmt.Errorf("no target of %s has an address", name))...)
	}
	slices.SortFunc(found, endpoint.Compare)
	return slices.Compact(found), nil
}
