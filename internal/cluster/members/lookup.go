// Package members determines the members of a pool from its pool file. [File] reloads the file when it changes, and
// [Names] resolves the DNS names in it.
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
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

const (
	// LookUpTimeout is the timeout for resolving all names of a pool.
	LookUpTimeout = 5 * time.Second
	// LookUpEvery is the interval at which the names are resolved again.
	LookUpEvery = 10 * time.Second
	// maxConcurrentLookups is the number of names that are resolved concurrently.
	maxConcurrentLookups = 16
)

// Resolver is the subset of [net.Resolver] that this package uses.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// NewResolver returns a Resolver that queries the DNS server at addr (host:port). If addr is empty, it returns the
// fallback, or the system's resolver if that is nil.
func NewResolver(addr string, fallback Resolver) (Resolver, error) {
	if addr == "" {
		return cmp.Or[Resolver](fallback, net.DefaultResolver), nil
	}
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return nil, fmt.Errorf("resolver %q: want host:port of a DNS server: %w", addr, err)
	}
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, network, addr)
	}
	return &serverResolver{addr: addr, r: &net.Resolver{PreferGo: true, Dial: dial}}, nil
}

// serverResolver queries one DNS server. It corrects the server address in its errors, because package net would report
// the system's default server there.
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
	own := *e // copy, because concurrent lookups of a name share the error
	own.Server = s.addr
	return &own
}

// lookUp resolves the DNS names in the lines of a pool file, within LookUpTimeout. If there are any such names, it also
// resolves the hosts in explicit URLs, to detect duplicates. A name that fails to resolve has an entry in errs and none
// in the answers.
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
	found, failed := fetch.All(lines, maxConcurrentLookups, func(l admin.PoolLine) ([]endpoint, error) {
		if l.SRV != "" {
			return resolveSRV(ctx, r, l.SRV)
		}
		return resolveHost(ctx, r, cmp.Or(l.DNS, AdminHost(identifyingURL(l.PoolMember))), 0)
	})
	for i, l := range lines {
		switch name := l.Name(); {
		case name == "": // a host from an explicit URL: ignore errors, which affect only duplicate detection
			a.hosts[AdminHost(identifyingURL(l.PoolMember))] = found[i]
		case failed[i] != nil:
			errs[name] = failed[i]
		default:
			a.names[name] = found[i]
		}
	}
	return a, errs
}

// resolveHost resolves host to a sorted list of 1 to maxAddresses endpoints with the given port.
func resolveHost(ctx context.Context, r Resolver, host string, port uint16) (es []endpoint, err error) {
	if addr, err := netip.ParseAddr(host); err == nil {
		return []endpoint{netip.AddrPortFrom(addr, port)}, nil
	}
	addrs, err := r.LookupNetIP(ctx, "ip", host)
	addrs = usableAddrs(addrs)
	if err != nil || len(addrs) == 0 {
		return nil, cmp.Or(err, errors.New("no address"))
	}
	for _, addr := range addrs[:min(len(addrs), maxAddresses)] {
		es = append(es, netip.AddrPortFrom(addr, port))
	}
	return es, nil
}

// resolveSRV returns one endpoint for each target in the SRV records of name. It skips targets that cannot be resolved,
// and returns an error if none can.
func resolveSRV(ctx context.Context, r Resolver, name string) ([]endpoint, error) {
	_, records, err := r.LookupSRV(ctx, "", "", name)
	if len(records) == 0 {
		return nil, errors.Join(err, fmt.Errorf("no SRV record of %s", name))
	}
	found, failed := fetch.All(records[:min(len(records), maxAddresses)], maxConcurrentLookups, func(rec *net.SRV) (endpoint, error) {
		es, err := resolveHost(ctx, r, rec.Target, rec.Port) // the target is fully qualified, so no search domains apply
		if err != nil {
			return endpoint{}, err
		}
		return es[0], nil // an SRV target is one indexer, even if it has several addresses
	})
	found = slices.DeleteFunc(found, func(e endpoint) bool { return e.Port() == 0 })
	if len(found) == 0 {
		return nil, errors.Join(append(failed, fmt.Errorf("no target of %s has an address", name))...)
	}
	slices.SortFunc(found, endpoint.Compare)
	return slices.Compact(found), nil
}
