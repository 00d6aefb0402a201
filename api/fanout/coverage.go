package fanout

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/coverage/branch"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// Coverage decides whether an answer is complete although some backends did not respond. Its invariant is that no
// content that the pool has reported as indexed is ever answered with "not found".
//
// The responding backends must have all the content in the unresponsive backend's report. That report is not current, so
// there must also be a reason why newer content does not matter. There are two:
//
//   - The backend is frozen, and has promised to stay so. It has no newer content.
//   - The backend is replicated (admin.Coverage.Replicas). The pool reports newer content as indexed only when enough
//     other indexers have it too (holdings.Confirmed). This holds while fewer backends than there are replicas have
//     failed recently, and responding backends continue to ingest their publishers.
//
// Replicas ingest independently, so at any moment one is slightly ahead of another. A replicated backend's report from
// the previous polling round is therefore compared with the current reports of the others. As a result, no lookup fails
// when a backend crashes during continuous ingest.

// coverage is an immutable view of the backends' holdings. It is safe for concurrent use.
type coverage struct {
	// moved is the set of former addresses: the indexer has since responded at another address, as happens in
	// Kubernetes.
	moved map[string]bool
	// versions identify each backend's roles and ranges.
	versions map[string]string
	// supply lists, by publisher, the content of the backends whose reports are recent.
	supply map[peer.ID][]*holding
	// frozen and replicated map a backend's name to the content that other backends must have to replace it.
	frozen, replicated map[string]requirement
	// verdicts caches a verdict for each set of unresponsive backends.
	verdicts sync.Map
}

// requirement is the content of one backend that others must have.
type requirement struct {
	content []holding
	until   time.Time // after this time the backend cannot be replaced
	// replicas is the pool's number of replicas if the backend may have newer content than its report, and otherwise 0.
	replicas int
}

// verdict records, for each backend in a set of unresponsive ones, which of its requirements the other backends meet.
type verdict []struct{ frozen, replicated bool }

// holding is the content that one backend has of one publisher.
type holding struct {
	backend string
	rough   bool
	frozen  bool
	part    holdings.Part
	end     branch.End
	known   branch.Known
	*admin.CoveredPublisher
}

// content returns the backend's holding for each publisher.
func (h Holdings) content() []holding {
	content := make([]holding, len(h.Coverage.Publishers))
	for i := range content {
		p := &h.Coverage.Publishers[i]
		part := holdings.Part{Ranges: p.Ranges, Height: p.Height, Empty: p.Mark == "" && max(p.Height, p.Top) == 0, Leans: len(p.Lacks) > 0}
		content[i] = holding{h.Backend, h.Rough, h.Coverage.Frozen, part, h.end(p), h.known, p}
	}
	return content
}

// newCoverage computes the coverage of the given holdings at time now.
func newCoverage(all []Holdings, now time.Time) *coverage {
	c := &coverage{
		versions: make(map[string]string), supply: make(map[peer.ID][]*holding),
		frozen: make(map[string]requirement), replicated: make(map[string]requirement),
	}
	for _, h := range all {
		if n := h.Coverage.Replicas; n > 1 {
			if now.Sub(h.AsOf) > holdings.RelayedAfter {
				// Even the assigner has not reached the backend for a minute. Stop counting it as a recent failure, or
				// it would remain one until an operator removes it.
				n = 0
			}
			// The expiry protects against a polling loop that has stalled, as in a process that was suspended.
			c.replicated[h.Backend] = requirement{h.baseline().content(), now.Add(ConfirmedFor), n}
		}
		if now.After(h.until()) {
			continue
		}
		content := h.content()
		c.versions[h.Backend] = h.Coverage.Version
		if h.Coverage.Frozen {
			c.frozen[h.Backend] = requirement{content: content, until: h.until()}
		}
		for i, p := range content {
			c.supply[p.Publisher] = append(c.supply[p.Publisher], &content[i])
		}
	}
	return c
}

// dispensable reports whether an answer is complete without the unresponsive backends, which must be sorted.
func (c *coverage) dispensable(unresponsive []string, now time.Time) bool {
	unresponsive = slices.DeleteFunc(unresponsive, func(name string) bool { return c.moved[name] })
	if len(unresponsive) == 0 {
		return true
	}
	for _, name := range unresponsive {
		if now.After(c.frozen[name].until) && now.After(c.replicated[name].until) {
			return false
		}
	}
	var replicas []int // of the backends that may have newer content
	for i, met := range c.verdictOn(unresponsive) {
		frozen, replicated := c.frozen[unresponsive[i]], c.replicated[unresponsive[i]]
		switch {
		case met.frozen && !now.After(frozen.until):
		case met.replicated && !now.After(replicated.until):
			if replicated.replicas > 0 {
				replicas = append(replicas, replicated.replicas)
			}
		default:
			return false
		}
	}
	return len(replicas) == 0 || len(replicas) < slices.Min(replicas)
}

// verdictOn compares the requirements of the unresponsive backends with what the others have. Concurrent lookups share
// the work, which is linear in the number of publishers.
func (c *coverage) verdictOn(unresponsive []string) verdict {
	key := strings.Join(unresponsive, "\n")
	compute, known := c.verdicts.Load(key)
	if !known {
		names := slices.Clone(unresponsive)
		compute, _ = c.verdicts.LoadOrStore(key, sync.OnceValue(func() verdict {
			v := make(verdict, len(names))
			for i, name := range names {
				v[i].frozen = c.meets(c.frozen, name, names, replacesFrozen)
				v[i].replicated = c.meets(c.replicated, name, names, replacesReplica)
			}
			return v
		}))
	}
	return compute.(func() verdict)()
}

// meets reports whether the named backend has a requirement in kind, and the responding backends meet it.
func (c *coverage) meets(kind map[string]requirement, name string, unresponsive []string, replaces func([]holding, holding) bool) bool {
	r, exists := kind[name]
	var responding []holding
	for _, needed := range r.content {
		responding = responding[:0]
		for _, h := range c.supply[needed.Publisher] {
			if !slices.Contains(unresponsive, h.backend) {
				responding = append(responding, *h)
			}
		}
		if !replaces(responding, needed) {
			return false
		}
	}
	return exists
}

// replacesFrozen reports whether the responding backends have all that a frozen backend has of a publisher.
func replacesFrozen(responding []holding, needed holding) bool {
	// Content above an owner's checkpoint cannot be compared exactly: another backend may have only some of it.
	if needed.Role == admin.RoleOwner && (needed.More || len(needed.Gaps) > 0) {
		return false
	}
	return contains(responding, needed)
}

// replacesReplica reports whether the responding backends have what a replicated backend has of a publisher, and, if that
// backend is an owner, one of them continues to ingest the publisher.
//
// In a large pool some owner always has a backlog. Advertisements above the checkpoint are compared by their number,
// because all owners apply them in the same order.
func replacesReplica(responding []holding, needed holding) bool {
	continues := func(h holding) bool {
		applied := h.Height
		if !h.Unsure {
			applied += h.Above
		}
		return h.Role == admin.RoleOwner && !h.frozen && applied >= progress(needed.CoveredPublisher)
	}
	if needed.Role == admin.RoleOwner && !slices.ContainsFunc(responding, continues) {
		return false
	}
	return contains(responding, needed)
}

// progress returns an upper bound of the number of a chain's advertisements that an indexer has applied.
func progress(p *admin.CoveredPublisher) uint64 { return max(p.Height+p.Above, p.Top) }

// contains reports whether the responding backends have a holding's content up to its checkpoint: either the complete
// chain, on the same branch and at least to the same height, or each of its ranges.
func contains(responding []holding, needed holding) bool {
	var parts []holdings.Part
	var offChain []string
	for _, h := range responding {
		h.part.Empty = h.part.Empty || !h.known.Has(h.end, needed.end)
		parts = append(parts, h.part)
		offChain = append(offChain, h.OffChainParts...)
	}
	has := func(stretch admin.Range, height uint64) bool { return holdings.Copies(parts, stretch, height, 1) > 0 }
	switch {
	case needed.OffChain && !holdings.OffChainCovered(needed.OffChainParts, offChain):
		return false
	case needed.Role == admin.RoleOwner && needed.part.Empty, has(admin.Range{}, max(needed.Height, needed.Top)):
		return true
	case needed.rough || len(needed.Also) > 0 || needed.Top > 0:
		return false
	}
	return !slices.ContainsFunc(needed.Ranges, func(r admin.Range) bool { return !has(r, needed.Height) })
}
