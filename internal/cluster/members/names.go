package members

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/admin"
)

// Names resolves the lines of a pool file to members. It remembers addresses that disappear from DNS, because the
// indexers at those addresses may be down only temporarily. It is safe for concurrent use.
type Names struct {
	Ask Resolver
	// Keep reports whether to retain a member whose address has been missing from DNS for the given duration. It must
	// not call methods of Names.
	Keep func(m admin.PoolMember, gone time.Duration) bool
	// Note is the callback for events: an address disappears, a name stops resolving, or a name resolves again.
	Note     func(text string, err error)
	Failures prometheus.Counter // counts failed DNS lookups; may be nil

	mu sync.Mutex // guards the fields below
	// known maps each name to its endpoints, and each endpoint to the time when it disappeared from DNS. The time is
	// zero for endpoints that are still listed.
	known         map[string]map[endpoint]time.Time
	hosts         map[string][]endpoint // latest addresses of the hosts in explicit URLs
	failing       map[string]bool       // names whose last lookup failed
	warnedOfLimit bool                  // the warning about exceeding maxAddresses has been issued
}

// LookUp resolves the DNS names in the given pool file lines, within LookUpTimeout, and forgets all other names. It
// returns the errors by name. A name that fails to resolve keeps its previous endpoints.
func (n *Names) LookUp(ctx context.Context, lines []admin.PoolLine) (errs map[string]error) {
	fresh, errs := lookUp(ctx, n.Ask, lines)
	if ctx.Err() != nil {
		return errs
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	known, hosts, failing := make(map[string]map[endpoint]time.Time), make(map[string][]endpoint), make(map[string]bool)
	for _, l := range lines {
		name := l.Name()
		if name == "" {
			host := AdminHost(identifyingURL(l.PoolMember))
			hosts[host] = fresh.hosts[host]
			if hosts[host] == nil {
				hosts[host] = n.hosts[host]
			}
			continue
		}
		if err := errs[name]; err != nil {
			if n.Failures != nil {
				n.Failures.Inc()
			}
			failing[name] = true
			if !n.failing[name] {
				n.Note(name+" cannot be resolved; its last known addresses remain in effect", err)
			}
			known[name] = n.known[name]
			continue
		}
		if n.failing[name] {
			n.Note(name+" resolves again", nil)
		}
		known[name] = n.mergeEndpoints(l, fresh.names[name], time.Now())
	}
	n.known, n.hosts, n.failing = known, hosts, failing
	return errs
}

// mergeEndpoints returns the updated endpoints of the DNS name in a pool file line. They are the endpoints that were
// just found, and those that have disappeared from DNS but that the Keep callback retains.
func (n *Names) mergeEndpoints(l admin.PoolLine, found []endpoint, now time.Time) map[endpoint]time.Time {
	all := make(map[endpoint]time.Time)
	for e, since := range n.known[l.Name()] {
		if slices.Contains(found, e) {
			continue
		}
		if since.IsZero() {
			since = now
			n.Note(fmt.Sprintf("%s is no longer an address of %s; its indexer stays in the pool", formatEndpoint(e), l.Name()), nil)
		}
		if n.Keep(memberAt(l, e), now.Sub(since)) {
			all[e] = since
		}
	}
	for _, e := range found {
		all[e] = time.Time{}
	}
	return all
}

// Members returns the members of the pool according to the last LookUp. A pool file line with URLs yields one member,
// and a line with a DNS name yields one member per address. All names together are limited to 1,000 addresses. Above
// that limit, addresses that have disappeared from DNS are dropped first.
func (n *Names) Members(lines []admin.PoolLine) []admin.PoolMember {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := answers{names: make(map[string][]endpoint), hosts: n.hosts}
	room := maxAddresses
	for _, l := range lines {
		known := n.known[l.Name()]
		over := len(known) - room
		if over > 0 && !n.warnedOfLimit {
			n.warnedOfLimit = true
			n.Note(fmt.Sprintf("the pool's DNS names have more than %d addresses; the rest are ignored", maxAddresses), nil)
		}
		es := slices.DeleteFunc(slices.SortedFunc(maps.Keys(known), endpoint.Compare), func(e endpoint) bool {
			drop := over > 0 && !known[e].IsZero()
			if drop {
				over--
			}
			return drop
		})
		es = es[:min(len(es), room)]
		all.names[l.Name()] = es
		room -= len(es)
	}
	return resolve(lines, all)
}

// Unanswered returns how many DNS names in the given pool file lines have never been resolved successfully.
func (n *Names) Unanswered(lines []admin.PoolLine) (count int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range lines {
		if l.Name() != "" && n.known[l.Name()] == nil {
			count++
		}
	}
	return count
}
