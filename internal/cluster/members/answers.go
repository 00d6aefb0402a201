package members

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
)

// maxAddresses is the maximum total number of addresses for the DNS names of a pool, including addresses that are
// retained after disappearing from DNS.
const maxAddresses = 1000

// endpoint is an IP address and a port. The port is 0 unless it comes from an SRV record.
type endpoint = netip.AddrPort

// answers holds the results of resolving the DNS names in the lines of a pool file.
type answers struct {
	// names maps each DNS or SRV name in the pool file to the endpoints of the members that it resolves to.
	names map[string][]endpoint
	// hosts maps each host in the pool file's explicit URLs to its addresses. It is used to detect a member that is
	// listed explicitly and is also discovered through a DNS name.
	hosts map[string][]endpoint
}

// identifyingURL returns the URL by which duplicates of a member are detected. This is the member's admin URL, or its
// find URL if a frontend's pool file lists no admin URL.
func identifyingURL(m admin.PoolMember) string { return cmp.Or(m.Admin, m.Find) }

// resolve returns the members of the pool, in the order of the pool file's lines. A line with URLs yields one member,
// and a line with a DNS name yields one member per endpoint.
//
// Members are duplicates if their identifying URLs lead to the same address and port. Among duplicates, resolve keeps
// the member from the first line with URLs. If there is no such line, it keeps the member from the first DNS name.
func resolve(lines []admin.PoolLine, a answers) []admin.PoolMember {
	// To detect duplicates, remember the URL and each host:port of every member that is accepted.
	seen := make(map[string]bool)
	own := make([]bool, len(lines))
	for i, l := range lines {
		id := identifyingURL(l.PoolMember)
		if l.Name() != "" || seen[id] {
			continue
		}
		own[i], seen[id] = true, true
		host, port := AdminHost(id), adminPort(id)
		seen[net.JoinHostPort(host, port)] = true
		for _, e := range a.hosts[host] {
			seen[net.JoinHostPort(e.Addr().String(), port)] = true
		}
	}
	var members []admin.PoolMember
	for i, l := range lines {
		if own[i] {
			members = append(members, l.PoolMember)
		}
		for _, e := range a.names[l.Name()] { // empty for a line with URLs
			m := memberAt(l, e)
			at := net.JoinHostPort(e.Addr().String(), adminPort(identifyingURL(m)))
			if !seen[at] {
				seen[at] = true
				members = append(members, m)
			}
		}
	}
	return members
}

// memberAt returns the pool member for one endpoint of a DNS or SRV name. The pool file line with that name supplies
// the ports and options. If the port of an API is unknown, the member has no URL for that API.
func memberAt(line admin.PoolLine, e endpoint) admin.PoolMember {
	m := line.PoolMember
	at := func(port uint16) string {
		if port == 0 {
			return ""
		}
		return "http://" + netip.AddrPortFrom(e.Addr(), port).String()
	}
	m.Find, m.Ingest, m.Admin = at(line.FindPort), at(line.IngestPort), at(cmp.Or(line.AdminPort, e.Port()))
	return m
}

// AdminHost returns the host of an admin URL, or "" if the URL is invalid.
func AdminHost(base string) string {
	u, err := api.ParseBaseURL(base)
	if err != nil {
		return ""
	}
	if addr, err := netip.ParseAddr(u.Hostname()); err == nil {
		return addr.Unmap().String()
	}
	return u.Hostname()
}

func adminPort(base string) string {
	u, err := api.ParseBaseURL(base)
	switch {
	case err != nil:
		return ""
	case u.Port() != "":
		return u.Port()
	case u.Scheme == "https":
		return "443"
	}
	return "80"
}

// usableAddrs normalizes, sorts and deduplicates addrs, with IPv4 first. It drops invalid, unspecified and multicast
// addresses.
func usableAddrs(addrs []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, a := range addrs {
		a = a.Unmap().WithZone("")
		if a.IsValid() && !a.IsUnspecified() && !a.IsMulticast() {
			out = append(out, a)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// formatEndpoint formats an endpoint for messages.
func formatEndpoint(e endpoint) string {
	if e.Port() == 0 {
		return e.Addr().String()
	}
	return fmt.Sprintf("%s port %d", e.Addr(), e.Port())
}
