package fallback

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// indexstar turns a 5xx of its backend into a 404 for every format. Only keys that it has found earlier reveal such an outage. They are
// the canaries. Content is also withdrawn in normal operation, so the index counts as failing only if it has lost all of them.

const (
	maxCanaries = 8
	// minCanaries is the number of lost canaries that indicates an outage.
	minCanaries = 3
	// withdrawalAfter limits such an outage if the canaries have fewer than minCanaries providers, which may have removed their content.
	withdrawalAfter = 10 * time.Minute
)

var errLostContent = errors.New("it responds with 404 for all keys that it has recently found, as indexstar does while its backend fails")

// finding is the outcome of the lookup of a canary.
type finding uint8

const (
	inconclusive finding = iota
	found
	missing
)

type canary struct {
	key      string
	provider peer.ID
	missing  bool
}

// canaries holds recently found keys, of as many providers as possible. It is safe for concurrent use.
type canaries struct {
	mu        sync.Mutex
	list      []canary // the oldest first
	turn      int
	lostSince time.Time // zero unless there is an outage
}

// add records a key that the other index has found. That does not end an outage, because the response may have come from a CDN's cache.
func (c *canaries) add(key string, provider peer.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = slices.DeleteFunc(c.list, func(old canary) bool { return old.key == key })
	c.list = append(c.list, canary{key: key, provider: provider})
	if len(c.list) > maxCanaries {
		counts := c.countByProvider()
		redundant := max(0, slices.IndexFunc(c.list, func(old canary) bool { return counts[old.provider] > 1 }))
		c.list = slices.Delete(c.list, redundant, redundant+1)
	}
}

// countByProvider returns the number of canaries of each provider. The caller must hold c.mu.
func (c *canaries) countByProvider() map[peer.ID]int {
	counts := make(map[peer.ID]int, maxCanaries)
	for _, each := range c.list {
		counts[each.provider]++
	}
	return counts
}

// failure returns an error during an outage.
func (c *canaries) failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lostSince.IsZero() {
		return nil
	}
	return errLostContent
}

// check looks up one canary. If that is missing, it also looks up those that are not known to be missing.
func (c *canaries) check(lookUp func(key string) finding) {
	keys, knownMissing := c.next()
	if len(keys) == 0 {
		return
	}
	findings := make([]finding, len(keys))
	findings[0] = lookUp(keys[0])
	if findings[0] == missing {
		var lookups sync.WaitGroup
		for n := 1; n < len(keys); n++ {
			lookups.Go(func() { findings[n] = lookUp(keys[n]) })
		}
		lookups.Wait()
	}
	c.record(keys, findings, knownMissing)
}

// next returns the canary whose turn it is, followed by all others that are not known to be missing. It also returns the number of
// the remaining ones.
func (c *canaries) next() (keys []string, knownMissing int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.list) == 0 {
		return nil, 0
	}
	c.turn = (c.turn + 1) % len(c.list)
	keys = []string{c.list[c.turn].key}
	for n, each := range c.list {
		if n != c.turn && !each.missing {
			keys = append(keys, each.key)
		}
	}
	return keys, len(c.list) - len(keys)
}

// record evaluates a check. Canaries that were added during the check do not count, because hits from a CDN's cache can replace all
// canaries faster than they are looked up.
func (c *canaries) record(keys []string, findings []finding, knownMissing int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isMissing := func(each canary) bool {
		n := slices.Index(keys, each.key)
		return n >= 0 && findings[n] == missing
	}
	if slices.Contains(findings, found) {
		c.list = slices.DeleteFunc(c.list, isMissing) // their content was withdrawn
		for n := range c.list {
			c.list[n].missing = false
		}
		c.lostSince = time.Time{}
		return
	}
	for n := range c.list {
		c.list[n].missing = c.list[n].missing || isMissing(c.list[n])
	}
	switch {
	case slices.Contains(findings, inconclusive) || len(keys)+knownMissing < minCanaries:
	case c.lostSince.IsZero():
		c.lostSince = time.Now()
	case time.Since(c.lostSince) >= withdrawalAfter && len(c.countByProvider()) < minCanaries:
		c.list, c.lostSince = nil, time.Time{}
	}
}
