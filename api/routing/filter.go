package routing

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

// filter selects records as specified by IPIP-484. addrs lists multiaddr protocols that an address should have or,
// if prefixed with "!", must not have. protocols lists transfer protocols. An empty list matches everything.
type filter struct{ addrs, protocols []string }

// parseFilter parses the filter-addrs and filter-protocols parameters. Each may occur at most once.
func parseFilter(query url.Values) (f filter, err error) {
	if f.addrs, err = filterNames(query["filter-addrs"]); err == nil {
		f.protocols, err = filterNames(query["filter-protocols"])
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
		if name = strings.ToLower(strings.TrimSpace(name)); name != "" {
			names = append(names, name)
		}
	}
	return names, nil
}

// all returns the matching records, each with only its matching addresses. It overwrites records.
func (f *filter) all(records []record) []record {
	kept := records[:0]
	for _, r := range records {
		if f.address(&r) && f.protocol(&r) {
			kept = append(kept, r)
		}
	}
	return kept
}

// address removes the addresses of r that do not match, and reports whether to keep r. A peer that had no addresses
// is kept only if the filter is empty or includes "unknown". A peer whose addresses were all removed is never kept.
func (f *filter) address(r *record) bool {
	if len(f.addrs) == 0 || len(r.addrs) == 0 {
		return len(f.addrs) == 0 || slices.Contains(f.addrs, unknownName)
	}
	r.addrs = slices.DeleteFunc(slices.Clone(r.addrs), func(a multiaddr.Multiaddr) bool { return !f.wants(a.Protocols()) })
	return len(r.addrs) > 0
}

// wants reports whether an address with the given protocols matches. It must have none of the negated protocols
// and, if the filter lists any others, at least one of those. A /dnsaddr matches every name that is not negated,
// because its target is not known. A filter of only "unknown" matches no address.
func (f *filter) wants(spoken []multiaddr.Protocol) bool {
	var wanted, unwanted, ok bool
	for _, name := range f.addrs {
		name, not := strings.CutPrefix(name, "!")
		speaks := slices.ContainsFunc(spoken, func(p multiaddr.Protocol) bool { return p.Name == name || !not && p.Code == multiaddr.P_DNSADDR })
		switch {
		case not && speaks:
			return false
		case not:
			unwanted = true
		case name != unknownName:
			wanted, ok = true, ok || speaks
		}
	}
	return ok || unwanted && !wanted
}

// protocol reports whether r has one of the requested transfer protocols. A record without protocols matches
// "unknown".
func (f *filter) protocol(r *record) bool {
	if len(f.protocols) == 0 || len(r.protocols) == 0 {
		return len(f.protocols) == 0 || slices.Contains(f.protocols, unknownName)
	}
	return slices.ContainsFunc(r.protocols, func(p metadata.Record) bool { return slices.Contains(f.protocols, strings.ToLower(p.Code.String())) })
}
