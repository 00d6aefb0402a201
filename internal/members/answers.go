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

// resolve returns the members of the pool, in the order of lines: each line with URLs, and
// for each other line a member for each endpoint of its name. Of members with one
// admin URL, or with one address and port of the admin API, there is one: that of
// the first line with URLs, or else of the first name.
func resolve(lines []admin.PoolLine, a answers) []admin.PoolMember {
	taken := make(map[string]bool) // admin URLs, and host:port of addresses
	own := make([]bool, len(lines))
	for i, l := range lines {
		if l.Name() != "" || taken[l.Admin] {
			continue
		}
		own[i], taken[l.Admin] = true, true
		host, port := AdminHost(l.Admin), adminPort(l.Admin)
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
			at := net.JoinHostPort(e.Addr().String(), adminPort(m.Admin))
			if !taken[at] {
				taken[at] = true
				members = append(members, m)
			}
		}
	}
	return members
}

// memberAt is the member of a line with a name that is reached at e.
func memberAt(l admin.PoolLine, e endpoint) admin.PoolMember {
	m := l.PoolMember
	at := func(port uint16) string { return "http://" + netip.AddrPortFrom(e.Addr(), port).String() }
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
