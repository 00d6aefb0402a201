package fanout

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// Lookups cannot always leave out a stale backend (stale.go). They may need it for other publishers, and they learn only from its
// response that it has restarted, perhaps with an older disk. Such a backend is queried, but its suspect results are withheld until
// the others have answered. A suspect result is then:
//
//   - dropped, if the answer is complete without its backend, or if another backend has returned the same record;
//   - passed on, if the backends that answered do not have all of the same content, because a stale result is better than none.
//     That does not apply to a backend that has only just restarted: its content was unavailable anyway, and it soon catches up. One
//     that has merely reconnected may have served other frontends throughout, and may seem to lag only because its report is older;
//   - dropped otherwise, and the answer is partial. The result has probably been removed, but it may also be very new.
//
// A backend that responds for the first time may have missed removals too. Until the next polling round, it is treated as having
// just restarted, for every publisher that another backend has.
//
// Results do not name their publisher, so this works only for a provider that is its own publisher.

// withheld is a suspect result.
type withheld struct {
	backend string
	result  find.ProviderResult
}

// replacement is a stale replica, and the current replicas that together have its content and all removals.
type replacement struct {
	stale   holdings.Replica
	current []holding
	// catchingUp is true if the stale replica may have just restarted. It is then replaced even if the others have less content.
	catchingUp bool
}

// holdsWithout reports whether the stale replica can be replaced even without the named backends. The receiver may be nil.
func (r *replacement) holdsWithout(absent []string) bool {
	return r != nil && (r.catchingUp || r.isCompleteWithout(absent))
}

// isCompleteWithout reports whether the current replicas have all the content of the stale one, even without the named backends.
func (r *replacement) isCompleteWithout(absent []string) bool {
	var responding []holdings.Replica
	for _, h := range r.current {
		if !slices.Contains(absent, h.backend) {
			responding = append(responding, h.Replica)
		}
	}
	return len(responding) > 0 && holdings.Contains(responding, r.stale)
}

// findReplacements returns the replacement of each stale replica that has one.
func (c *contents) findReplacements(all []Holdings, now time.Time) map[lagKey]*replacement {
	if len(c.behind) == 0 {
		return nil
	}
	replacements := make(map[lagKey]*replacement)
	for _, h := range all {
		for _, needed := range h.content() {
			key := lagKey{h.Backend, needed.Publisher}
			if !c.behind[key] {
				continue
			}
			r := &replacement{stale: needed, catchingUp: c.lags[key].isCatchingUp(now) && !h.hasReconnected}
			for _, other := range c.supply[needed.Publisher] {
				if !c.behind[lagKey{other.backend, needed.Publisher}] && !other.incomplete {
					r.current = append(r.current, other)
				}
			}
			if r.holdsWithout(nil) {
				replacements[key] = r
			}
		}
	}
	return replacements
}

// isNeededAsReplacement reports whether lookups that leave out the absent backends would need the named one, which is among them, to
// decide about the suspect results of a backend that they do query.
func (c *coverage) isNeededAsReplacement(name string, absent []string) bool {
	isNamed := func(h holding) bool { return h.backend == name }
	for _, shard := range c.shards {
		if shard == nil {
			continue
		}
		for key, r := range shard.replacements {
			if !slices.Contains(absent, key.backend) && slices.ContainsFunc(r.current, isNamed) && !r.isCompleteWithout(absent) {
				return true
			}
		}
	}
	return false
}

// unknownBackends returns the value of coverage.unknown.
func unknownBackends(links []*link, all []Holdings) (names []string) {
	for _, l := range links {
		// The assigner's report of an unresponsive backend can have only its ID.
		reported := slices.ContainsFunc(all, func(h Holdings) bool { return h.Backend == l.Name && (!h.silent || h.shards.len() > 0) })
		// A new backend can respond to a lookup, and then fail before its first poll.
		isAway := l.lastResponse.Load() == nil || l.lastPoll.Load() == nil && !l.isUp()
		if l.Teller != nil && !reported && isAway {
			names = append(names, l.Name)
		}
	}
	return names
}

// replacementOf returns the replacement of a stale replica, or nil.
func (c *coverage) replacementOf(backend string, publisher peer.ID) *replacement {
	if len(c.stale) == 0 && len(c.unknown) == 0 {
		return nil
	}
	shard := c.shards[shardOf(publisher)]
	if shard == nil {
		return nil
	}
	if slices.Contains(c.unknown, backend) && len(shard.supply[publisher]) > 0 {
		return &replacement{catchingUp: true}
	}
	return shard.replacements[lagKey{backend, publisher}]
}

// replacementAfterRestart returns the replacement of a replica whose backend may have restarted with an older disk, or nil.
func (c *coverage) replacementAfterRestart(backend string, publisher peer.ID) *replacement {
	shard := c.shards[shardOf(publisher)]
	if shard == nil {
		return nil
	}
	r, restarted := new(replacement), c.restarted()
	for _, h := range shard.supply[publisher] {
		switch {
		case h.backend == backend:
			r.stale = h.Replica
		case !h.incomplete && !shard.behind[lagKey{h.backend, publisher}] && !slices.Contains(restarted, h.backend):
			r.current = append(r.current, h)
		}
	}
	if r.stale.CoveredPublisher == nil {
		return nil
	}
	r.catchingUp = len(r.current) > 0 // until its next report, which is requested immediately
	return r
}

// isSuspect reports whether a backend's result for a provider must be withheld.
func (c *coverage) isSuspect(l *link, provider peer.ID) bool {
	if c.replacementOf(l.Name, provider) != nil {
		return true
	}
	reported := c.processes[l.Name]
	return reported != "" && reported != l.process.ID()
}

// resolve decides about the suspect results of one key. silent lists the backends that did not answer, and others has the results
// that were not withheld. It returns the results to pass on, and the backends that make the answer partial.
func (c *coverage) resolve(
	suspects []withheld, silent []string, others ...[]find.ProviderResult,
) (pass []find.ProviderResult, doubtful []string) {
	type record struct {
		provider peer.ID
		context  string
	}
	returned := make(map[record]bool)
	for _, r := range slices.Concat(others...) {
		if r.Provider != nil {
			returned[record{r.Provider.ID, string(r.ContextID)}] = true
		}
	}
	absent, now := slices.Clone(silent), time.Now()
	for _, s := range suspects {
		if slices.Contains(absent, s.backend) && !slices.Contains(silent, s.backend) {
			continue
		}
		if trial := sortedUnion(absent, []string{s.backend}); c.completeWithout(trial, now) {
			absent = trial
			continue
		}
		replacement := c.replacementOf(s.backend, s.result.Provider.ID)
		if replacement == nil {
			replacement = c.replacementAfterRestart(s.backend, s.result.Provider.ID)
		}
		switch {
		case !replacement.holdsWithout(absent):
			pass = append(pass, s.result)
		case !returned[record{s.result.Provider.ID, string(s.result.ContextID)}] && !slices.Contains(doubtful, s.backend):
			doubtful = append(doubtful, s.backend)
		}
	}
	return pass, doubtful
}
