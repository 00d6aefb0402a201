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

// maxAddresses is how many addresses the names of a pool may have together,
// those that have vanished included.
const maxAddresses = 1000

// endpoint is an address, and the port of an SRV record or 0.
type endpoint = netip.AddrPort

// answers are what names in pool lines stand for.
type answers struct {
	// names are the members of each name of a line.
	names map[string][]endpoint
	// hosts are the addresses of the hosts in lines with URLs, by which a member
	// is known again that has a line and is among the addresses of a name.
	hosts map[string][]endpoint
}

// identifyingURL returns the URL by which duplicates of a member are recognized: its admin URL, or its
// find URL if the pool file of a frontend gives no other.
func identifyingURL(m admin.PoolMember) string { return cmp.Or(m.Admin, m.Find) }

// resolve returns the members of the pool in the order of lines: one for each line with URLs, and one for
// each endpoint of a line's name. Members whose identifying URLs lead to the same address and port are
// duplicates. Of those, resolve keeps the first line with URLs, or else the first name.
func resolve(lines []admin.PoolLine, a answers) []admin.PoolMember {
	taken := make(map[string]bool) // identifying URLs, and host:port of addresses
	own := make([]bool, len(lines))
	for i, l := range lines {
		id := identifyingURL(l.PoolMember)
		if l.Name() != "" || taken[id] {
			continue
		}
		own[i], taken[id] = true, true
		host, port := AdminHost(id), adminPort(id)
		taken[net.JoinHostPort(host, port)] = true
		for _, e := range a.hosts[host] {
			taken[net.JoinHostPort(e.Addr().String(), port)] = true
		}
	}
	var members []admin.PoolMember
	for i, l := range lines {
		if own[i] {
			members = append(members, l.PoolMember)
		}
		for _, e := range a.names[l.Name()] { // none for a line with URLs
			m := memberAt(l, e)
			at := net.JoinHostPort(e.Addr().String(), adminPort(identifyingURL(m)))
			if !taken[at] {
				taken[at] = true
				members = append(members, m)
			}
		}
	}
	return members
}

// memberAt returns the member that a line with a name has at e. An API without a port gets no URL.
func memberAt(l admin.PoolLine, e endpoint) admin.PoolMember {
	m := l.PoolMember
	at := func(port uint16) string {
		if port == 0 {
			return ""
		}
		return "http://" + netip.AddrPortFrom(e.Addr(), port).String()
	}
	m.Find, m.Ingest, m.Admin = at(l.FindPort), at(l.IngestPort), at(cmp.Or(l.AdminPort, e.Port()))
	return m
}

// AdminHost is the host of an admin URL; empty if the URL is none.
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

// usable returns addrs in one form each, without those that cannot be reached, IPv4 first.
func usable(addrs []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, a := range addrs {
		if a = a.Unmap().WithZone(""); a.IsValid() && !a.IsUnspecified() && !a.IsMulticast() {
			out = append(out, a)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// shown is an endpoint as a note has it.
func shown(e endpoint) string {
	if e.Port() == 0 {
		return e.Addr().String()
	}
	return fmt.Sprintf("%s port %d", e.Addr(), e.Port())
}
