// Package discovery lets the daemons of a pool discover its assigners.
//
// Assigners share no secret with each other or with frontends, but each of them has admin rights at the indexers.
// The indexers therefore act as the directory:
//
//	assigner ── heartbeat (admin port, authenticated) ──► indexer: Registry
//	assigner ◄─ all assigners that sent heartbeats ────── indexer
//	frontend ◄─ the same list (find port, read-only) ──── indexer or assigner
//
// A frontend can read the list (see admin.PoolOnly), but cannot add to it. The list is kept in memory only, because
// running assigners restore it with their next heartbeat.
package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

const (
	// Path is the URL path at which an indexer lists the assigners, on both its find port and its admin port.
	Path = "/signpost/v1/assigners"
	// Header is the HTTP header that turns a request for Path at the admin port into a heartbeat. Its value is an
	// Assigner in JSON. A heartbeat is a GET request so that it does not fill the audit log.
	Header = "X-Signpost-Assigner"

	// HeartbeatInterval is the time between two heartbeats of an assigner.
	HeartbeatInterval = 2 * time.Second
	// downAfter is how long an assigner may send no heartbeat before it is considered down.
	downAfter = 4 * HeartbeatInterval
	// downRetention and stoppedRetention are how long an assigner stays listed after its last heartbeat.
	// stoppedRetention applies after a clean shutdown, and downRetention otherwise.
	downRetention    = 24 * time.Hour
	stoppedRetention = 10 * time.Minute

	// Max is the maximum length of a list of assigners.
	Max       = 8
	maxURL    = 512
	maxAnswer = 64 << 10
)

// Roles of an assigner.
const (
	Primary = "primary"
	Standby = "standby"
)

// States of an assigner.
const (
	Active  = "active"  // it manages the pool
	Passive = "passive" // it is a standby whose primary responds
	Stopped = "stopped" // it shut down cleanly
	Down    = "down"    // it is dead, hung or cut off from the indexers
)

// Assigner is one assigner of a pool.
type Assigner struct {
	ID    peer.ID `json:",omitempty"` // empty for a primary that is known only from --standby-for
	URL   string  // base URL of its announce port
	Role  string  // "primary" or "standby"
	State string  // "active", "passive", "stopped" or "down"
	// SilentSeconds is the time since an indexer last received a heartbeat from this assigner.
	SilentSeconds float64 `json:",omitzero"`
}

// Identity returns a string that identifies the assigner. It includes the role, because a primary and a standby may
// have the same key. It is empty if the ID is not known.
func (a Assigner) Identity() string {
	if a.ID == "" {
		return ""
	}
	return a.Role + " " + a.ID.String()
}

// Is reports whether two assigners have the same Identity. It is much faster than comparing those.
func (a Assigner) Is(other Assigner) bool {
	return a.ID == other.ID && (a.ID == "" || a.Role == other.Role)
}

// Running reports whether the assigner is active or passive.
func (a Assigner) Running() bool { return a.State == Active || a.State == Passive }

// SharesPort reports whether an assigner is served below an indexer's admin URL, as on a machine of signpost serve.
func SharesPort(a Assigner, adminURL string) bool { return strings.HasPrefix(a.URL, adminURL+"/") }

// Valid reports whether all fields have acceptable values.
func (a Assigner) Valid() bool {
	u, err := url.Parse(a.URL)
	if err != nil || len(a.URL) > maxURL || u.Host == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
		return false
	}
	knownRole := a.Role == Primary || a.Role == Standby
	knownState := a.Running() || a.State == Stopped || a.State == Down
	return knownRole && knownState && a.SilentSeconds >= 0
}

// hasLoopbackURL reports whether the URL's host is a loopback IP address, which other machines cannot use.
func (a Assigner) hasLoopbackURL() bool {
	u, err := url.Parse(a.URL)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(u.Hostname())
	return err == nil && ip.IsLoopback()
}

// Merge combines the assigner lists of several indexers, and returns the primaries first. The newest heartbeat of an
// assigner decides its state. An assigner that is not running is omitted if a running assigner with the same role has
// replaced it.
func Merge(lists ...[]Assigner) []Assigner {
	all := slices.DeleteFunc(slices.Concat(lists...), func(a Assigner) bool { return !a.Valid() })
	slices.SortStableFunc(all, func(a, b Assigner) int { return cmp.Compare(a.SilentSeconds, b.SilentSeconds) })
	var merged []Assigner
	for _, a := range all {
		n := slices.IndexFunc(merged, func(m Assigner) bool { return m.Is(a) })
		recent := a.SilentSeconds <= downAfter.Seconds()
		switch {
		case n < 0:
			if !recent && a.State != Stopped {
				a.State = Down
			}
			merged = append(merged, a)
		case recent && preferURL(a, merged[n]):
			merged[n].URL = a.URL
		}
	}
	running := make(map[string]bool) // by role
	for _, a := range merged {
		running[a.Role] = running[a.Role] || a.Running()
	}
	merged = slices.DeleteFunc(merged, func(a Assigner) bool {
		expired := a.SilentSeconds > downRetention.Seconds() || a.State == Stopped && a.SilentSeconds > stoppedRetention.Seconds()
		return expired || !a.Running() && running[a.Role]
	})
	merged = merged[:min(len(merged), Max)]
	slices.SortFunc(merged, func(a, b Assigner) int { return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.URL, b.URL)) })
	return merged
}

// preferURL reports whether the first assigner's URL is preferable to the second's. Indexers on different networks see
// one assigner at different addresses. A fixed preference keeps the chosen URL from depending on which indexer received
// the last heartbeat.
func preferURL(a, b Assigner) bool {
	if a.hasLoopbackURL() != b.hasLoopbackURL() {
		return b.hasLoopbackURL()
	}
	return a.URL < b.URL
}

// List returns the assigners that an indexer knows.
func List(ctx context.Context, indexer *fetch.Server) ([]Assigner, error) {
	return get(ctx, indexer, nil)
}

// Heartbeat registers the assigner self at the admin port of an indexer, and returns the assigners that the indexer
// knows. If the host in self.URL is an unspecified address, the indexer replaces it with the connection's source
// address.
func Heartbeat(ctx context.Context, indexer *fetch.Server, self Assigner) ([]Assigner, error) {
	value, err := json.Marshal(self)
	if err != nil {
		return nil, err
	}
	return get(ctx, indexer, http.Header{Header: {string(value)}})
}

func get(ctx context.Context, indexer *fetch.Server, header http.Header) ([]Assigner, error) {
	var list []Assigner
	_, err := indexer.Do(ctx, fetch.Ask{Path: Path, Header: header, Limit: maxAnswer}, &list)
	return list[:min(len(list), Max)], err
}
