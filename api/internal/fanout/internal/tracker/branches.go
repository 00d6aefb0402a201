package tracker

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/branch"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// noQuestions is the result for a shard in which there is nothing to ask.
var noQuestions = &shardBranches{known: branch.Known{}}

// subjects lists, for each publisher of one shard, the advertisements that backends are asked about.
type subjects struct {
	ends map[peer.ID][]branch.End
	gaps map[peer.ID][]gap
}

// gap is an advertisement that an indexer is missing.
type gap struct {
	indexer peer.ID
	ad      string
	stuck   bool // the indexer has been missing it for a whole polling round
}

// maxGapQuestions is the number of missing advertisements of one publisher that a backend is asked about.
const maxGapQuestions = 8

// withoutBranches returns a copy of the reports without the results of askBranches.
func withoutBranches(reports []Holdings) []Holdings {
	reports = slices.Clone(reports)
	for i := range reports {
		reports[i].branches = nil
	}
	return reports
}

func hasOpenQuestions(reports map[string]Holdings, n int) bool {
	for _, h := range reports {
		if h.branches != nil && h.branches[n].open {
			return true
		}
	}
	return false
}

// Many questions never get a positive answer. For example, an owner has not read the advertisements of the holders that precede it.
// Repeating them in every round would cost each owner a ledger read for each frontend, holder and publisher, for ever.
const (
	// promptRounds is the number of rounds after a change of a shard in which its open questions are repeated. An answer can change
	// holdings.ReportedAfter later than the report does.
	promptRounds = int(holdings.ReportedAfter/holdings.PollEvery) + 2
	// After that, they are repeated once in slowRounds rounds, in case a request has failed.
	slowRounds = 10
)

// isRepetitionDue reports whether the open questions of shard n are asked again, after the given number of rounds without a change. The
// shards take turns, which keeps the requests small.
func isRepetitionDue(n, quietRounds int) bool {
	return quietRounds <= promptRounds || (quietRounds+n)%slowRounds == 0
}

// neededEnds returns, for each publisher of shard n, the newest advertisements of the backends that others may have to replace.
func neededEnds(reports []Holdings, n int, stale []string) map[peer.ID][]branch.End {
	needed := make(map[peer.ID][]branch.End)
	add := func(h Holdings) {
		publishers := h.shards[n].list()
		for i := range publishers {
			p := &publishers[i]
			// Each backend gets a question about each end. In a pool with many holders, most ends are empty or unchanged.
			end := h.end(p)
			if (end.Ad != "" || end.Beyond != "") && !slices.Contains(needed[p.Publisher], end) {
				needed[p.Publisher] = append(needed[p.Publisher], end)
			}
		}
	}
	for _, h := range reports {
		if restarted := h.baseline().process != h.process; restarted || h.Coverage.Frozen || slices.Contains(stale, h.Backend) {
			add(h)
		}
		if h.Coverage.Replicas > 1 {
			add(h.baseline())
		}
	}
	return needed
}

// gapsOf returns, for each publisher of shard n, the advertisements that replicated backends are missing, with the stuck ones first.
// A backend that has one of them is still needed, even if the other has applied as many advertisements. The result omits the publishers
// without a stuck advertisement, whose replicas only lag.
func gapsOf(reports []Holdings, n int) map[peer.ID][]gap {
	stuck, recent := make(map[peer.ID][]gap), make(map[peer.ID][]gap)
	for _, h := range reports {
		publishers := h.shards[n].list()
		for i := 0; i < len(publishers) && h.Coverage.Replicas > 1; i++ {
			p := &publishers[i]
			if len(p.Gaps) == 0 {
				continue
			}
			missedBefore := missingAds(h.baseline().shards.find(p.Publisher))
			for _, ad := range p.Gaps {
				if missedBefore[ad] {
					stuck[p.Publisher] = append(stuck[p.Publisher], gap{indexer: h.Coverage.ID, ad: ad, stuck: true})
				} else {
					recent[p.Publisher] = append(recent[p.Publisher], gap{indexer: h.Coverage.ID, ad: ad})
				}
			}
		}
	}
	for publisher := range stuck {
		stuck[publisher] = append(stuck[publisher], recent[publisher]...)
	}
	return stuck
}

// missingAds returns the set of p.Gaps. p may be nil.
func missingAds(p *admin.CoveredPublisher) map[string]bool {
	if p == nil {
		return nil
	}
	missing := make(map[string]bool, len(p.Gaps))
	for _, ad := range p.Gaps {
		missing[ad] = true
	}
	return missing
}

// askWitness asks this backend about the needed advertisements of all shards at once. For the other shards, it keeps the results
// of the previous round.
func (h Holdings) askWitness(
	ctx context.Context, w branch.Witness, needed *[shardCount]*subjects, lastRound Holdings,
) *[shardCount]*shardBranches {
	results := [shardCount]*shardBranches(slices.Repeat([]*shardBranches{noQuestions}, shardCount))
	if lastRound.process != h.process {
		lastRound = Holdings{} // the backend may have restarted with an older disk
	}
	if lastRound.branches != nil {
		results = *lastRound.branches
	}
	var questions [shardCount][]branch.Question
	earlier := make(branch.Known)
	for n, about := range needed {
		if about != nil {
			own := h.inShard(n)
			questions[n] = append(own.branchQuestions(about.ends, lastRound.inShard(n)), own.gapQuestions(about.gaps)...)
			maps.Copy(earlier, results[n].known)
		}
	}
	// If the backend does not respond, it is treated as being on a different branch.
	answers, _ := earlier.Ask(ctx, w, slices.Concat(questions[:]...))
	for n, about := range needed {
		if about == nil {
			continue
		}
		known, open := answers.Select(questions[n])
		if open != results[n].open || !maps.Equal(known, results[n].known) {
			results[n] = &shardBranches{known, open}
		}
	}
	return &results
}

// branchQuestions returns the queries that check whether this backend is on the same branch of each chain as other
// indexers. A query asks whether this backend has the other indexer's newest advertisement. No query is needed if both
// have the same newest advertisement, unless this backend has since followed a fork without storing its content. lastRound
// is this backend's report from the previous polling round.
func (h Holdings) branchQuestions(ends map[peer.ID][]branch.End, lastRound Holdings) []branch.Question {
	var questions []branch.Question
	previous := sync.OnceValue(lastRound.byPublisher)
	for i := range h.Coverage.Publishers {
		p := &h.Coverage.Publishers[i]
		if p.Role == admin.RoleHolder && len(p.OffChainParts) == 0 {
			continue // its ranges are closed, so their ends show what it has
		}
		own := h.end(p)
		for _, other := range ends[p.Publisher] {
			hasLeftBranch := len(p.OffChainParts) > 0 && other.Passed != own.Passed
			if other.Indexer == own.Indexer || other.Ad == own.Ad && other.Beyond == "" && !hasLeftBranch {
				continue
			}
			// Also compare with this backend's newest advertisement of the previous round. It is often the same as the
			// other indexer's newest advertisement, which proves without a request that both are on the same branch.
			if q := previous()[p.Publisher]; q != nil && lastRound.Coverage.ID == own.Indexer && lastRound.end(q) != own {
				questions = append(questions, branch.Question{Own: lastRound.end(q), Other: other, Unasked: true})
			}
			questions = append(questions, branch.Question{
				Own: own, Other: other, Unasked: h.silent, Holder: p.Role != admin.RoleOwner, Parts: p.OffChainParts,
			})
		}
	}
	return questions
}

// gapQuestions returns the queries that check whether this backend has advertisements that other indexers are missing. That matters
// only if it has content beyond its checkpoint, because heights describe the rest.
//
// Busy replicas miss different advertisements all the time, so there is a query only if one of the two indexers is stuck. If this
// backend is, the pool may have reported its content long before the other indexer found that it cannot fetch it.
func (h Holdings) gapQuestions(gaps map[peer.ID][]gap) []branch.Question {
	var questions []branch.Question
	for i := range h.Coverage.Publishers {
		p := &h.Coverage.Publishers[i]
		if p.Above == 0 || p.Role != admin.RoleOwner {
			continue
		}
		isStuck := slices.ContainsFunc(gaps[p.Publisher], func(g gap) bool { return g.stuck && g.indexer == h.Coverage.ID })
		missing, limit := missingAds(p), len(questions)+maxGapQuestions
		for _, g := range gaps[p.Publisher] {
			if len(questions) < limit && (g.stuck || isStuck) && g.indexer != h.Coverage.ID && !missing[g.ad] {
				questions = append(questions, branch.MissingQuestion(h.end(p), g.indexer, g.ad, h.silent))
			}
		}
	}
	return questions
}
