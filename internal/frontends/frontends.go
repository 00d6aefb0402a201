// Package frontends keeps what frontends report about themselves when they ask the assigner
// for the pool.
package frontends

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/health"
)

// Header is sent by a frontend when it asks for the pool. It has the port at which
// the frontend answers lookups, and the codes of its health conditions, with spaces
// between them: "3000 backend-down". The word "lookups=12.5/0.042" says how many lookups it answers a
// second, and within how many seconds it answers 99 of 100.
const Header = "X-Signpost-Frontend"

const (
	// validFor is how long a report counts. Frontends repeat it every ten seconds.
	validFor = 35 * time.Second
	// maxKnown is how many frontends with a condition are known.
	maxKnown = 100
)

// Reports are the health conditions and lookups that frontends report. Any client can send such a report,
// so the assigner takes only codes that are defined, takes none for critical, and shows them to operators
// alone. The zero value is empty. Reports are safe for concurrent use.
type Reports struct {
	mu    sync.Mutex
	known map[string]report // by host:port; those that report nothing are left out
}

type report struct {
	at               time.Time
	conditions       map[health.Code]health.Condition
	lookups, seconds float64
}

// Add takes the report of a request, if it has one.
func (rs *Reports) Add(r *http.Request, now time.Time) {
	fields := strings.Fields(r.Header.Get(Header))
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil || len(fields) == 0 {
		return
	}
	port, err := strconv.ParseUint(fields[0], 10, 16)
	if err != nil {
		return
	}
	name := net.JoinHostPort(host, strconv.FormatUint(port, 10))
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.forget(now)
	old, was := rs.known[name]
	said := report{at: now, conditions: make(map[health.Code]health.Condition)}
	for _, f := range fields[1:min(len(fields), 20)] {
		var lookups, seconds float64
		if n, _ := fmt.Sscanf(f, "lookups=%g/%g", &lookups, &seconds); n == 2 && lookups >= 0 && lookups < 1e9 && seconds >= 0 && seconds < 1e9 {
			said.lookups, said.seconds = lookups, seconds
		}
		code := health.Code(f)
		d, ok := health.Of(code)
		if !ok || !strings.Contains(d.Roles, "frontend") || code == health.AssignerSilent { // the frontend has just reached the assigner
			continue
		}
		c := code.Since(cmp.Or(old.conditions[code].Since, now))
		if c.From = "frontend " + name; c.Severity == health.Critical {
			c.Severity = health.Warning // any client can send a report
		}
		said.conditions[code] = c
	}
	if len(said.conditions) == 0 && said.lookups == 0 {
		delete(rs.known, name)
		return
	}
	if was || len(rs.known) < maxKnown {
		if rs.known == nil {
			rs.known = make(map[string]report)
		}
		rs.known[name] = said
	}
}

func (rs *Reports) forget(now time.Time) {
	maps.DeleteFunc(rs.known, func(_ string, r report) bool { return now.Sub(r.at) > validFor })
}

// Conditions are those of all frontends, warnings at most.
func (rs *Reports) Conditions(now time.Time) (all []health.Condition) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.forget(now)
	for _, name := range slices.Sorted(maps.Keys(rs.known)) {
		all = slices.AppendSeq(all, maps.Values(rs.known[name].conditions))
	}
	return all
}

// Lookups are those of all frontends a second, and the time within which the slowest answers 99 of 100.
func (rs *Reports) Lookups(now time.Time) (perSecond, seconds float64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.forget(now)
	for _, r := range rs.known {
		perSecond, seconds = perSecond+r.lookups, max(seconds, r.seconds)
	}
	return perSecond, seconds
}
