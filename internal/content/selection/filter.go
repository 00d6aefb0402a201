package selection

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/metadata"
)

// maxFilterNames is the maximum number of names in one filter parameter. There are about forty multiaddr protocols.
const maxFilterNames = 64

// unknownName is the filter name that matches records without addresses or without protocols.
const unknownName = "unknown"

var (
	errBadFilter  = errors.New("invalid filter query parameter")
	errLongFilter = errors.New("invalid filter query parameter: too many names")
)

// Filter selects records as specified by IPIP-484. An empty list matches everything.
type Filter struct {
	// Addrs lists multiaddr protocols that an address should have or, if prefixed with "!", must not have.
	Addrs []string
	// Protocols lists transfer protocols.
	Protocols []string
}

// ParseFilter parses the filter-addrs and filter-protocols parameters. Each may occur at most once.
func ParseFilter(query url.Values) (f Filter, err error) {
	if f.Addrs, err = filterNames(query["filter-addrs"]); err == nil {
		f.Protocols, err = filterNames(query["filter-protocols"])
	}
	return f, err
}

// filterNames splits the value of a parameter into lower-case names.
func filterNames(values []string) (names []string, err error) {
	if len(values) == 0 {
		return nil, nil
	}
	if len(values) > 1 {
		return nil, errBadFilter
	}
	if strings.Count(values[0], ",") >= maxFilterNames {
		return nil, errLongFilter
	}
	for name := range strings.SplitSeq(values[0], ",") {
		name = strings.ToLower(strings.TrimSpace(name))
		if name != "" {
			names = append(names, name)
		}
	}
	return names, nil
}

// WantsAddrs reports whether a peer with the given addresses matches. A peer without addresses matches only if the
// filter is empty or includes "unknown".
func (f *Filter) WantsAddrs(addrs []multiaddr.Multiaddr) bool {
	if len(f.Addrs) == 0 || len(addrs) == 0 {
		return len(f.Addrs) == 0 || slices.Contains(f.Addrs, unknownName)
	}
	return slices.ContainsFunc(addrs, f.wantsAddr)
}

// MatchingAddrs returns the addresses that match. It does not modify addrs.
func (f *Filter) MatchingAddrs(addrs []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	if len(f.Addrs) == 0 {
		return addrs
	}
	return slices.DeleteFunc(slices.Clone(addrs), func(a multiaddr.Multiaddr) bool { return !f.wantsAddr(a) })
}

// wantsAddr reports whether an address matches the filter. The address must have none of the negated protocols. If the
// filter also lists protocols that are not negated, the address must have at least one of them. A /dnsaddr address
// matches every protocol that is not negated, because its target is not known. A filter that lists only "unknown"
// matches no address.
func (f *Filter) wantsAddr(addr multiaddr.Multiaddr) bool {
	var wanted, unwanted, ok bool
	for _, name := range f.Addrs {
		name, not := strings.CutPrefix(name, "!")
		speaks := slices.ContainsFunc(addr, func(c multiaddr.Component) bool {
			return c.Protocol().Name == name || !not && c.Code() == multiaddr.P_DNSADDR
		})
		switch {
		case not && speaks:
			return false
		case not:
			unwanted = true
		case name != unknownName:
			wanted = true
			ok = ok || speaks
		}
	}
	return ok || unwanted && !wanted
}

// WantsMetadata reports whether md has one of the requested transfer protocols.
func (f *Filter) WantsMetadata(md []byte) bool {
	if len(f.Protocols) == 0 {
		return true
	}
	readable := false
	for r := range metadata.Records(md) {
		if f.wantsProtocol(r) {
			return true
		}
		readable = true
	}
	return !readable && slices.Contains(f.Protocols, unknownName)
}

// WantsProtocols is like WantsMetadata for parsed metadata. An empty list matches "unknown".
func (f *Filter) WantsProtocols(protocols []metadata.Record) bool {
	if len(f.Protocols) == 0 || len(protocols) == 0 {
		return len(f.Protocols) == 0 || slices.Contains(f.Protocols, unknownName)
	}
	return slices.ContainsFunc(protocols, f.wantsProtocol)
}

func (f *Filter) wantsProtocol(r metadata.Record) bool {
	name := r.Code.String()
	return slices.ContainsFunc(f.Protocols, func(wanted string) bool { return strings.EqualFold(wanted, name) })
}
