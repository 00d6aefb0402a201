// Package checkin defines the report that a frontend sends when it polls an assigner, and keeps these reports
// at the assigner.
package checkin

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/network/mount"
)

const (
	// downAfter is how long a frontend may send no report before it is considered down. It reports every second.
	downAfter = 8 * time.Second
	// downRetention and stoppedRetention are how long a frontend stays listed after its last report. stoppedRetention
	// applies after a clean shutdown, and downRetention otherwise.
	downRetention    = time.Hour
	stoppedRetention = time.Minute
	// maxKnown is the maximum number of listed frontends.
	maxKnown = 100
)

// States of a frontend.
const (
	Up      = "up"
	Stopped = "stopped" // it shut down cleanly
	Down    = "down"    // it is dead, hung or cut off from this assigner
)

// Frontend is an assigner's view of one frontend. Only a frontend that is up has measurements and health conditions.
type Frontend struct {
	Address       string  // host and port at which it serves lookups
	State         string  // "up", "stopped" or "down"
	SilentSeconds float64 // time since its last report
	// Machine is the address of the pool port of the machine that runs it. It is empty for a separate frontend.
	Machine string `json:",omitempty"`
	// PerSecond and Seconds99 are the rate and the p99 latency of its lookups in the last minute.
	PerSecond, Seconds99 float64
	// FailedShare and PartialShare are the fractions, from 0 to 1, of the frontend's lookups in the last 15 seconds
	// that failed or were partial.
	FailedShare, PartialShare float64
	Conditions                []health.Condition `json:",omitempty"`
	// LocalHits and FallbackHits count the lookups of the last 30 to 60 minutes that the pool itself and its fallback index
	// answered. Both are zero without a fallback.
	LocalHits, FallbackHits uint64 `json:",omitzero"`
	// Indexers holds the frontend's measurements of the pool members that its lookups needed, or that it cannot reach.
	Indexers []Indexer `json:",omitempty"`
}

// Reports holds the last report of each frontend. Reports are unauthenticated, so their health conditions are
// downgraded to warnings at most, and the assigner shows them only to operators. The zero value is empty. It is safe
// for concurrent use.
type Reports struct {
	mu    sync.Mutex
	known map[string]entry // by host:port of the machine, or else of the frontend
}

type entry struct {
	Report
	address, machine string                    // see Frontend
	first, last      time.Time                 // when the first report was sent, and when the last one arrived
	since            map[health.Code]time.Time // when each health code in the report appeared
}

func (e entry) state(now time.Time) string {
	switch {
	case e.Stopped:
		return Stopped
	case now.Sub(e.last) > downAfter:
		return Down
	}
	return Up
}

// Add stores the frontend report in the request's header, if there is one.
func (rs *Reports) Add(r *http.Request, now time.Time) {
	report, ok := parseReport(r.Header.Get(Header))
	machine := mount.Machine(r.Context())
	host, _, err := net.SplitHostPort(cmp.Or(machine, r.RemoteAddr))
	if err != nil || !ok || report.ID == "" {
		return
	}
	address := net.JoinHostPort(host, report.Port)
	key := cmp.Or(machine, address)
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.prune(now)
	old, was := rs.known[key]
	for other, e := range rs.known {
		if e.ID == report.ID { // the same process, possibly at another of its addresses
			if e.Stopped { // this report was sent before the shutdown but arrived after it
				return
			}
			old, was = e, true
			delete(rs.known, other)
		}
	}
	if !was && !rs.makeRoom(now) {
		return
	}
	e := entry{Report: report, first: cmp.Or(old.first, now.Add(-report.Age)), last: now, since: make(map[health.Code]time.Time)}
	e.address, e.machine = address, machine
	for _, code := range report.Codes {
		e.since[code] = cmp.Or(old.since[code], now)
	}
	if rs.known == nil {
		rs.known = make(map[string]entry)
	}
	rs.known[key] = e
}

// Forget drops the reports from a host. A frontend that still runs there is listed again with its next report.
func (rs *Reports) Forget(host string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	maps.DeleteFunc(rs.known, func(address string, _ entry) bool { return strings.HasPrefix(address, net.JoinHostPort(host, "")) })
}

// makeRoom reports whether a new frontend fits in the table. If the table is full, it tries to evict a frontend that is
// stopped or down.
func (rs *Reports) makeRoom(now time.Time) bool {
	if len(rs.known) < maxKnown {
		return true
	}
	for address, e := range rs.known {
		if e.state(now) != Up {
			delete(rs.known, address)
			return true
		}
	}
	return false
}

// prune drops expired entries. It also drops a dead frontend that has been replaced, as when Kubernetes starts a pod
// at a new address.
//
// A running frontend is considered the replacement if it began to report after the dead frontend's last report, and was
// still reporting more than downAfter after that last report. Each frontend replaces at most one other. The arrival of the
// first report would not do, because all frontends are new to an assigner that has just started.
func (rs *Reports) prune(now time.Time) {
	for address, e := range rs.known {
		silent := now.Sub(e.last)
		if e.Stopped && silent > stoppedRetention || silent > downRetention {
			delete(rs.known, address)
			continue
		}
		if e.state(now) != Down {
			continue
		}
		for other, successor := range rs.known {
			outlived := successor.last.Sub(e.last) > downAfter
			if successor.state(now) == Up && successor.first.After(e.last) && outlived {
				successor.first = e.first
				rs.known[other] = successor
				delete(rs.known, address)
				break
			}
		}
	}
}

// List returns the frontends, sorted by address. memberURLs holds the find URLs of the pool's members. Measurements of
// other indexers are omitted.
func (rs *Reports) List(now time.Time, memberURLs []string) []Frontend {
	byHash := make(map[string]string, len(memberURLs))
	for _, find := range memberURLs {
		byHash[hashOf(find)] = find
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.prune(now)
	var all []Frontend
	for _, key := range slices.Sorted(maps.Keys(rs.known)) {
		e := rs.known[key]
		silent := max(now.Sub(e.last), 0).Round(time.Millisecond)
		f := Frontend{Address: e.address, Machine: e.machine, State: e.state(now), SilentSeconds: silent.Seconds()}
		if f.State == Up {
			e.fill(&f, byHash)
		}
		all = append(all, f)
	}
	return all
}

// fill copies the measurements and health conditions from the frontend's last report to f.
func (e entry) fill(f *Frontend, byHash map[string]string) {
	f.PerSecond, f.Seconds99 = e.PerSecond, e.Seconds99
	f.FailedShare, f.PartialShare = e.FailedShare, e.PartialShare
	f.LocalHits, f.FallbackHits = e.LocalHits, e.FallbackHits
	for _, code := range e.Codes {
		c := code.Since(e.since[code])
		c.From = "frontend " + f.Address
		if code == health.FallbackFailing && e.machine != "" && e.Fallback != FallbackOK {
			c.Detail = e.Fallback
		}
		if c.Severity == health.Critical {
			c.Severity = health.Warning
		}
		f.Conditions = append(f.Conditions, c)
	}
	for _, ix := range e.Indexers {
		ix.Find = byHash[ix.Find]
		if ix.Find != "" {
			f.Indexers = append(f.Indexers, ix)
		}
	}
}

// Denylists returns the addresses of the running frontends, by the DenylistID that they report.
func (rs *Reports) Denylists(now time.Time) map[string][]string {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	addresses := make(map[string][]string)
	for address, e := range rs.known {
		if e.Denylist != "" && e.state(now) == Up {
			addresses[e.Denylist] = append(addresses[e.Denylist], address)
		}
	}
	return addresses
}

// Fallback reports whether there are running frontends and all have a fallback, and whether it works at all of them.
func (rs *Reports) Fallback(now time.Time) (exists, works bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	fails := false
	for _, e := range rs.known {
		if e.state(now) != Up {
			continue
		}
		if e.Fallback == "" {
			return false, false
		}
		exists, fails = true, fails || e.Fallback != FallbackOK
	}
	return exists, exists && !fails
}

// Check returns the check for health.FrontendDown.
func (rs *Reports) Check() health.Check {
	return health.Check{Code: health.FrontendDown, Look: func(now time.Time) string {
		var down []string
		for _, f := range rs.List(now, nil) {
			if f.State == Down {
				down = append(down, fmt.Sprintf("%s has not reported for %s", f.Address, text.Seconds(f.SilentSeconds)))
			}
		}
		return text.Some(down, maxNamedIndexers, "; ")
	}}
}

// Worst returns the worst measurement that any frontend has made of the indexer with the given find URL, and that
// frontend's address. The address is empty if there is no measurement.
func Worst(all []Frontend, find string) (worst Indexer, address string) {
	for _, f := range all {
		for _, ix := range f.Indexers {
			if ix.Find == find && (address == "" || CompareIndexers(ix, worst) < 0) {
				worst, address = ix, f.Address
			}
		}
	}
	return worst, address
}
