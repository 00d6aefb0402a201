package assigner

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

const (
	// heartbeatTimeout bounds one round of heartbeats, so that a hung indexer does not delay the next one.
	heartbeatTimeout = discovery.HeartbeatInterval
	// goodbyeTimeout bounds the final round of heartbeats, which delays the shutdown.
	goodbyeTimeout = 500 * time.Millisecond
)

// peers holds what the indexers have reported about the pool's assigners.
type peers struct {
	mu    sync.Mutex
	known []discovery.Assigner
}

// self returns the description of this assigner that its heartbeats carry.
func (a *Assigner) self() discovery.Assigner {
	self := discovery.Assigner{ID: a.id, URL: a.advertisedURL(), Role: discovery.Primary, State: discovery.Active}
	if a.cfg.Announces.StandbyFor != "" {
		self.Role = discovery.Standby
	}
	if !a.active() {
		self.State = discovery.Passive
	}
	return self
}

// advertisedURL returns the assigner's URL for use in heartbeats. The host may be an unspecified address such as
// 0.0.0.0, which indexers replace with the heartbeat's source address.
func (a *Assigner) advertisedURL() string {
	listener := a.URL()
	if api.IsTLS(a.cfg.Listener) {
		listener = "https://" + a.cfg.Listener.Addr().String()
	}
	return publicURL(cmp.Or(a.cfg.AdvertiseURL, listener))
}

// publicURL returns a validated base URL without credentials.
func publicURL(base string) string {
	u, err := api.ParseBaseURL(base)
	if err != nil {
		return ""
	}
	u.User = nil
	return strings.TrimRight(u.String(), "/")
}

// runHeartbeats registers this assigner at the indexers until ctx ends, and then reports a clean shutdown.
func (a *Assigner) runHeartbeats(ctx context.Context) error {
	if a.id == "" || a.http == nil {
		return nil
	}
	a.pool.AwaitFirstPlan()
	for range wait.Ticks(ctx, discovery.HeartbeatInterval) {
		a.peers.update(a.sendHeartbeats(ctx, a.self(), heartbeatTimeout))
	}
	last := a.self()
	last.State = discovery.Stopped
	a.sendHeartbeats(context.WithoutCancel(ctx), last, goodbyeTimeout)
	return nil
}

// sendHeartbeats sends one round of heartbeats, and returns the list of assigners from each indexer that responded.
// Failures are not logged, because the pool's own polling reports unresponsive indexers.
func (a *Assigner) sendHeartbeats(ctx context.Context, self discovery.Assigner, timeout time.Duration) [][]discovery.Assigner {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	members := slices.DeleteFunc(a.pool.Registry.Members(time.Now()), func(m pool.Seen) bool { return !m.Up || m.Facts.Plain })
	tokens := make(map[string]string) // tokens by the path of their file
	for _, m := range members {
		if _, read := tokens[m.TokenFile]; !read && m.TokenFile != "" {
			// Ignore a read error. The token is then empty, and the indexer refuses the heartbeat.
			tokens[m.TokenFile], _ = a.cfg.ReadToken(m.TokenFile)
		}
	}
	lists, _ := fetch.All(members, len(members), func(m pool.Seen) ([]discovery.Assigner, error) {
		indexer, err := fetch.At(m.Admin, a.http, tokens[m.TokenFile])
		if err != nil {
			return nil, err
		}
		return discovery.Heartbeat(ctx, indexer, self)
	})
	return slices.DeleteFunc(lists, func(list []discovery.Assigner) bool { return len(list) == 0 })
}

// update merges the lists of assigners that the indexers returned in one round of heartbeats. Indexers forget their
// lists when they restart, so a known assigner is kept even if no list contains it. Its SilentSeconds then keeps
// growing. If no indexer returned a list, update does nothing.
func (p *peers) update(lists [][]discovery.Assigner) {
	if len(lists) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	reported := slices.Concat(lists...)
	for _, old := range p.known {
		if !slices.ContainsFunc(reported, func(r discovery.Assigner) bool { return r.Is(old) || r.URL == old.URL }) {
			old.SilentSeconds += discovery.HeartbeatInterval.Seconds()
			reported = append(reported, old)
		}
	}
	p.known = discovery.Merge(reported)
}

// assigners returns this assigner, followed by the other assigners of the pool.
func (a *Assigner) assigners() []discovery.Assigner {
	a.peers.mu.Lock()
	known := a.peers.known
	a.peers.mu.Unlock()
	all := []discovery.Assigner{a.self()}
	for _, other := range known {
		if other.Is(all[0]) {
			all[0].URL = other.URL // use the URL from the indexers, which have filled in an unspecified host
		} else if directory := a.cfg.Operating.Directory; directory == nil || directory.RunsAssigner(other.ID) {
			all = append(all, other)
		}
	}
	if all[0].Role == discovery.Standby && !slices.ContainsFunc(all, isPrimary) {
		primary := discovery.Assigner{URL: publicURL(a.cfg.Announces.StandbyFor), Role: discovery.Primary, State: discovery.Active}
		if all[0].State == discovery.Active {
			primary.State = discovery.Down
		}
		all = append(all, primary)
	}
	return all
}

func isPrimary(a discovery.Assigner) bool { return a.Role == discovery.Primary }

// peerChecks returns the checks for failed assigners and frontends, and for two active assigners.
func (a *Assigner) peerChecks() []health.Check {
	return []health.Check{{Code: health.AssignerDown, Look: a.peerTrouble}, a.frontends.Check(), a.bothActiveCheck()}
}

// peerTrouble names the other assigners that have failed.
func (a *Assigner) peerTrouble(time.Time) string {
	all := a.assigners()
	tookOver := all[0].Role == discovery.Standby && all[0].State == discovery.Active
	var details []string
	for _, other := range all[1:] {
		name := "the " + other.Role + " at " + other.URL
		switch {
		case tookOver && isPrimary(other) && other.State == discovery.Stopped:
			details = append(details, name+" was stopped, and this standby has taken over")
		case tookOver && isPrimary(other):
			details = append(details, name+" does not respond, and this standby has taken over")
		case other.State == discovery.Down:
			silent := time.Duration(other.SilentSeconds) * time.Second
			details = append(details, fmt.Sprintf("%s has not contacted any indexer for %s", name, silent))
		}
	}
	return strings.Join(details, "; ")
}

// forgetFrontendsOutside forgets the frontends on the machines that are about to leave the pool, so that they are not reported as down.
func (a *Assigner) forgetFrontendsOutside(members []admin.PoolMember) {
	for _, line := range a.controller.Roster.Lines() {
		stays := slices.ContainsFunc(members, func(m admin.PoolMember) bool { return m.Admin == line.Admin })
		if u, err := api.ParseBaseURL(line.Admin); err == nil && !stays {
			a.frontends.Forget(u.Hostname())
		}
	}
}
