package membership

import (
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// contacts tracks when the assigners last responded. Machines pass that on to each other, so that one with a bad link does not take
// the role of an assigner that the others reach. The zero value is ready for use, and is safe for concurrent use.
type contacts struct {
	mu      sync.Mutex
	reached map[peer.ID]time.Time // by any machine
	failing map[peer.ID]time.Time // when this machine's attempts began to fail
}

// note records the result of an exchange with a machine that began at the given time. The response is zero if it failed.
func (c *contacts) note(id peer.ID, resp response, start time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reached == nil {
		c.reached, c.failing = make(map[peer.ID]time.Time), make(map[peer.ID]time.Time)
	}
	if resp.ID == id {
		c.reached[id] = start
		delete(c.failing, id)
	} else if c.failing[id].IsZero() {
		c.failing[id] = start
	}
	for _, s := range resp.Silence {
		at := start.Add(-time.Duration(min(max(s.Seconds, 0), maxSilence.Seconds()) * float64(time.Second)))
		if !c.failing[s.ID].IsZero() && at.After(c.reached[s.ID]) {
			c.reached[s.ID] = at
		}
	}
}

// maxSilence limits the durations in a response.
const maxSilence = 24 * time.Hour

// isFailing reports whether this machine's last exchange with another has failed.
func (c *contacts) isFailing(id peer.ID) bool { return c.silentFor(id) > 0 }

// silentFor returns for how long this machine has failed to reach another, and has not heard that any machine did.
func (c *contacts) silentFor(id peer.ID) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failing[id].IsZero() {
		return 0
	}
	return min(time.Since(c.failing[id]), time.Since(c.reached[id]))
}

// silence returns the value of response.Silence.
func (c *contacts) silence(assigners Assigners) (all []silence) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range []peer.ID{assigners.Primary, assigners.Standby} {
		if at := c.reached[id]; id != "" && !at.IsZero() {
			all = append(all, silence{id, time.Since(at).Seconds()})
		}
	}
	return all
}
