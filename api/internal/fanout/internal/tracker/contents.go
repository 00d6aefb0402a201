package tracker

import (
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// contents describes what the backends store of the publishers of one shard. It is immutable apart from its cache, and safe for
// concurrent use.
type contents struct {
	// supply lists, for each publisher, the content that each backend stores. It includes only backends whose reports
	// are recent.
	supply map[peer.ID][]holding
	// frozen and replicated list, by backend name, the content that other backends must have for the corresponding
	// requirement in Coverage.
	frozen, replicated map[string][]holdings.Replica
	// lags lists the replicas that have applied less of a log than others. See stale.go.
	lags map[replicaKey]lag
	// distrusted lists the stale replicas whose results lookups drop.
	distrusted map[replicaKey]*Distrusted
	// hidesLive is true if one backend hides the content of a publisher that another can reach.
	hidesLive bool

	mu       sync.Mutex
	verdicts map[question]bool // caches the results of covers
}

// question asks whether the responding backends have the content of an unresponsive one.
type question struct {
	unresponsive string // identifies the list of all unresponsive backends
	backend      string
	// scope is ReportedContent for the backend's requirement in Coverage.frozen, and ConfirmedContent for that in Coverage.replicated.
	scope holdings.Scope
}

// maxVerdicts limits the size of contents.verdicts.
const maxVerdicts = 1024

// newContents evaluates shard n of the reports. before is the previous result for that shard, or nil. The result is nil if the
// shard has no publishers.
func newContents(reports []Holdings, n int, before *contents, now time.Time) *contents {
	var all []Holdings
	for _, h := range reports {
		if len(h.shards[n].list()) > 0 || len(h.baseline().shards[n].list()) > 0 {
			all = append(all, h.inShard(n))
		}
	}
	if len(all) == 0 {
		return nil
	}
	c := &contents{
		supply:     make(map[peer.ID][]holding),
		frozen:     make(map[string][]holdings.Replica),
		replicated: make(map[string][]holdings.Replica),
		verdicts:   make(map[question]bool),
	}
	for _, h := range all {
		if h.Coverage.Replicas > 1 {
			c.replicated[h.Backend] = h.baseline().content()
		}
		if h.expired {
			continue
		}
		content := h.content()
		if h.Coverage.Frozen {
			c.frozen[h.Backend] = content
		}
		for _, p := range content {
			c.supply[p.Publisher] = append(c.supply[p.Publisher], holding{h.Backend, h.Coverage.Incomplete, p})
		}
	}
	for _, replicas := range c.supply {
		hidden := slices.ContainsFunc(replicas, func(h holding) bool { return h.Hidden })
		reached := slices.ContainsFunc(replicas, func(h holding) bool { return !h.Hidden && !h.Unreachable })
		c.hidesLive = c.hidesLive || hidden && reached
	}
	var earlierLags map[replicaKey]lag
	if before != nil {
		earlierLags = before.lags
	}
	c.lags = findLags(all, earlierLags, now)
	c.distrusted = findDistrusted(all, c.lags, c.supply)
	return c
}

// covers answers a question for the publishers of this shard.
func (c *contents) covers(q question, unresponsive []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if covered, known := c.verdicts[q]; known {
		return covered
	}
	content := c.replicated[q.backend]
	if q.scope == holdings.ReportedContent {
		content = c.frozen[q.backend]
	}
	if len(c.verdicts) == maxVerdicts {
		clear(c.verdicts)
	}
	c.verdicts[q] = c.isCovered(content, unresponsive, q.scope)
	return c.verdicts[q]
}

// isCovered reports whether the responding backends have all of the given content.
func (c *contents) isCovered(content []holdings.Replica, unresponsive []string, scope holdings.Scope) bool {
	var responding []holdings.Replica
	for _, needed := range content {
		if c.isHiddenEverywhere(needed) {
			continue
		}
		responding = slices.Grow(responding[:0], len(c.supply[needed.Publisher]))
		for _, h := range c.supply[needed.Publisher] {
			if !h.incomplete && !slices.Contains(unresponsive, h.backend) {
				responding = append(responding, h.Replica)
			}
		}
		if !holdings.Compare(responding, needed, scope, 1).Enough() {
			return false
		}
	}
	return true
}

// isHiddenEverywhere reports whether the backend of a replica hides its publisher as dead, and so do all others that report the
// publisher. No lookup then depends on the replica. It could not be compared anyway: each backend stops reporting the publisher when it
// has expired there, but an unresponsive backend keeps its last report.
func (c *contents) isHiddenEverywhere(r holdings.Replica) bool {
	return r.Hidden && !slices.ContainsFunc(c.supply[r.Publisher], func(h holding) bool { return !h.Hidden })
}
