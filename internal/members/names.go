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

// Names finds the members that pool lines name. It remembers the addresses of host names: an indexer
// whose address has vanished from DNS may only be down. It is safe for concurrent use.
type Names struct {
	Ask Resolver
	// Keep reports whether a member stays after its address was missing in answers for so long. It
	// must not call Names.
	Keep func(m admin.PoolMember, gone time.Duration) bool
	// Note is called when the members of a name change, and when its look-ups begin to fail.
	Note     func(text string, err error)
	Failures prometheus.Counter // look-ups that failed; may be nil

	mu      sync.Mutex                        // guards what is below
	known   map[string]map[endpoint]time.Time // by name, since when each of its endpoints is missing in answers; the zero time: it is not
	hosts   map[string][]endpoint             // of the newest answers, by the hosts of lines with URLs
	failing map[string]bool                   // names
	crowded bool                              // there are more than maxAddresses
}

// LookUp asks for the host names in lines, for LookUpTimeout at most, and forgets all others. It returns
// the errors by name. After an error, the endpoints of a name stay as they were.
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
			if hosts[host] = fresh.hosts[host]; hosts[host] == nil {
				hosts[host] = n.hosts[host]
			}
			continue
		}
		if err := errs[name]; err != nil {
			if n.Failures != nil {
				n.Failures.Inc()
			}
			if failing[name] = true; !n.failing[name] {
				n.Note(name+" cannot be looked up; its last addresses stay in force", err)
			}
			known[name] = n.known[name]
			continue
		}
		if n.failing[name] {
			n.Note(name+" is looked up again", nil)
		}
		known[name] = n.endpoints(l, fresh.names[name], time.Now())
	}
	n.known, n.hosts, n.failing = known, hosts, failing
	return errs
}

// endpoints are those of a line's name: the ones found now, and missing ones that stay.
func (n *Names) endpoints(l admin.PoolLine, found []endpoint, now time.Time) map[endpoint]time.Time {
	all := make(map[endpoint]time.Time)
	for e, since := range n.known[l.Name()] {
		if slices.Contains(found, e) {
			continue
		}
		if since.IsZero() {
			since = now
			n.Note(fmt.Sprintf("%s is no longer an address of %s; its indexer stays in the pool", shown(e), l.Name()), nil)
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

// Members returns the members that lines name, as far as names were looked up: one for a line with
// URLs, and one for each address of a host name. All names together have at most 1,000 addresses.
// Missing ones are left out first.
func (n *Names) Members(lines []admin.PoolLine) []admin.PoolMember {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := answers{names: make(map[string][]endpoint), hosts: n.hosts}
	room := maxAddresses
	for _, l := range lines {
		known := n.known[l.Name()]
		over := len(known) - room
		if over > 0 && !n.crowded {
			n.crowded = true
			n.Note(fmt.Sprintf("the names of the pool have more than %d addresses; the rest is left out", maxAddresses), nil)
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

// Unanswered counts the host names in lines that have had no answer yet.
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
