// Package judge derives the status of a publisher at a standalone indexer or in a pool: whether clients find all, some or
// none of its content, and why. The package's functions are pure. Web pages, commands, alerts and followers all call
// [Publisher], so that they always agree.
package judge

import (
	"math"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/replicas/branch"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// Reading is one indexer's latest report about a publisher.
type Reading struct {
	Indexer peer.ID `json:",omitempty"`
	// Silent is true if the indexer is unresponsive, so that its content cannot be found.
	Silent bool `json:",omitzero"`
	// Frozen is true if the indexer ingests no new content.
	Frozen bool `json:",omitzero"`
	// Plain is true if the indexer does not report ranges and heights.
	Plain bool `json:",omitzero"`
	// Known lists the other indexers that are confirmed to be on the same branch of the chain as this indexer.
	Known branch.Known `json:"-"`
	admin.PublisherRole
}

// End returns the last advertisement of the indexer's part of the chain. It returns the zero End if the indexer does
// not report ranges (r.Plain).
func (r *Reading) End() branch.End {
	if r.Plain || r.Log != nil {
		return branch.End{}
	}
	return branch.EndOf(r.Indexer, r.Ranges, r.Mark, r.Passed, r.Height)
}

// ReadingOf derives a Reading from a provider record, for an indexer without the roles API.
func ReadingOf(info *find.ProviderInfo) Reading {
	r := Reading{Plain: true, Frozen: !info.FrozenAtTime.IsZero(), PublisherRole: admin.PublisherRole{
		Publisher: info.AddrInfo.ID, Role: admin.RoleOwner, Pending: info.Lag, LastError: info.LastError,
	}}
	r.Obstacles.Inactive = info.Inactive
	if info.LastAdvertisement.Defined() {
		r.Mark = info.LastAdvertisement.String()
	}
	if r.Frozen && info.FrozenAt != info.LastAdvertisement { // the indexer has skipped ads since it froze
		r.LeftOut, r.Passed, r.PassedHeight, r.Mark = 1, r.Mark, 1, ""
		if info.FrozenAt.Defined() {
			r.Mark = info.FrozenAt.String()
			r.Ranges = []admin.Range{{To: r.Mark}}
		}
	}
	return r
}

// State summarizes whether clients find a publisher's content.
type State string

const (
	// Indexed means that clients find the content of every advertisement that any indexer knows.
	Indexed State = "indexed"
	// Unreached is like Indexed, but the last attempt to reach the publisher failed.
	Unreached State = "unreached"
	// Stopped is like Indexed, but no indexer will ingest the next advertisement.
	Stopped State = "stopped"
	// Indexing means that an indexer is fetching the missing content.
	Indexing State = "indexing"
	// Failing means that the attempts to fetch the missing content are failing.
	Failing State = "failing"
	// Unfetched means that no indexer has ever fetched anything from the publisher.
	Unfetched State = "unfetched"
	// Waiting means that no indexer can ingest the missing content.
	Waiting State = "waiting"
	// Silent means that the missing content is on an unresponsive indexer.
	Silent State = "silent"
	// Partial means that nothing is pending, but some content was rejected or is hidden by the policy.
	Partial State = "partial"
	// Refused means that clients find nothing, because advertisements were invalid or their entries unavailable.
	Refused State = "refused"
	// Excluded means that the policy blocks the publisher, or keeps clients from finding any of its content.
	Excluded State = "excluded"
	// Unreachable means that clients find nothing because the publisher does not respond. Either its content is hidden
	// after a long outage, or it is known only from a followed index.
	Unreachable State = "unreachable"
	// NoPublisher means that a provider's record names no publisher, so there is no chain to fetch.
	NoPublisher State = "no-publisher"
	// Unknown means that the readings are insufficient to determine the state.
	Unknown State = "unknown"
)

// Found reports whether, in this state, clients find the content of every advertisement that any indexer knows of.
func (s State) Found() bool { return s == Indexed || s == Unreached || s == Stopped }

// Lagging reports whether, in this state, content is missing that the indexers are expected to serve.
func (s State) Lagging() bool {
	return !s.Found() && !slices.Contains([]State{Partial, Refused, Excluded, Unreachable, NoPublisher}, s)
}

// Values of Judgement.Finds.
const (
	All  = "all"
	Some = "some"
	None = "none"
)

// Judgement is the status of a publisher.
type Judgement struct {
	State State
	// Finds says how much of the content clients find: All, Some or None. It is empty if the indexers cannot tell.
	Finds string `json:",omitempty"`
	// Unreachable is true if the last requests for the publisher's head failed, whatever the state.
	Unreachable bool `json:",omitzero"`
	// Gap is true if the missing content includes a part of the chain whose length is unknown.
	Gap bool `json:",omitzero"`
	// Detail has complete sentences about content that was rejected, is hidden, or is in doubt.
	Detail string `json:",omitempty"`
	// Missing is the number of advertisements whose content clients do not find, or 0 if that is unknown.
	Missing int `json:",omitzero"`
	// Whole is the number of complete replicas on responsive indexers.
	Whole int
	// Cause is the last error of an indexer that is fetching from the publisher, if any.
	Cause string `json:",omitempty"`
	// At lists the indexers that are ingesting the content, cannot ingest it, or are unresponsive, depending on the state.
	At []peer.ID `json:",omitempty"`
}

// maxRanges limits the size of the input for one publisher. Each indexer report counts toward the limit, and so does
// each range or other list item in a report. A limit is needed because counting replicas takes quadratic time.
const maxRanges = 1024

// Readable reports whether a list of indexer reports from another process is small enough to be passed to the function
// Publisher.
func Readable(readings []Reading) bool {
	n := len(readings)
	for i := range readings {
		n += len(readings[i].Ranges) + len(readings[i].LeansOn) + len(readings[i].OffChainParts)
		n += len(readings[i].Spans) + len(readings[i].Borrowed) + len(holdings.OrderOf(readings[i].Layout))
	}
	return n <= maxRanges
}

// Coverage is the part of [Publisher] that determines whether the indexers have processed the whole chain. It ignores the
// outcomes of the advertisements, so it is the right check before an indexer leaves the pool.
func Coverage(readings []Reading, numUnreported int) Judgement {
	if slices.ContainsFunc(readings, func(r Reading) bool { return r.Log != nil }) {
		return coverageOfLogs(readings, numUnreported)
	}
	newest := newestOf(readings)
	var answering, all, order []holdings.Part
	for i := range readings {
		r := &readings[i]
		part := newest.storedPart(r)
		all = append(all, part)
		order = append(order, part.OrderOnly())
		if !r.Silent {
			answering = append(answering, part)
		}
	}
	whole := func(parts []holdings.Part, most int) int {
		return holdings.Copies(slices.Concat(parts, order), admin.Range{}, newest.height, most)
	}
	j := Judgement{Whole: whole(answering, len(answering))}
	taking := func(r *Reading) bool { return r.Role == admin.RoleOwner && !r.Frozen }
	takers := indexersWhere(readings, func(r *Reading) bool { return taking(r) && !r.Silent })
	offChain := unresponsiveWithOffChain(readings)
	if len(offChain) == 0 && j.Whole > 0 {
		offChain = indexersWhere(readings, func(r *Reading) bool {
			return r.Silent && whole(partsOnBranch(readings, all, r.End()), 1) == 0
		})
	}
	switch {
	case newest.height == 0 && !slices.ContainsFunc(readings, func(r Reading) bool { return r.Mark != "" }):
		j.Whole = 0
		j.State, j.At = stateWithoutAds(readings, takers, numUnreported)
	case len(offChain) > 0:
		j.State, j.At = Silent, offChain
		if slices.ContainsFunc(readings, func(r Reading) bool { return r.OffChain && !r.Silent }) {
			j.State = Unknown // a responsive indexer may have the same content
		}
		return j // the number of missing ads is not known
	case j.Whole > 0 && len(takers) > 0:
		j.State = Indexed
		j.Cause = fetchError(readings, takers)
		if j.Cause != "" {
			j.State, j.At = Unreached, takers
			if len(indexersWhere(readings, func(r *Reading) bool { return taking(r) && !r.Silent && r.Awaited })) == len(takers) {
				// The publisher has announced an ad that no indexer can fetch, so report one missing ad. Keep the state
				// Unreached, because announces are unsigned and the ad may not exist.
				j.Missing = 1
			}
		}
		return j
	case j.Whole > 0:
		j.State, j.At = Stopped, indexersWhere(readings, func(r *Reading) bool { return r.Role == admin.RoleOwner })
		return j
	case len(takers) == 0 && slices.ContainsFunc(readings, func(r Reading) bool { return r.Silent && taking(&r) }), whole(all, 1) > 0:
		j.State, j.At = Silent, indexersWhere(readings, func(r *Reading) bool { return r.Silent })
	case numUnreported > 0 && (len(takers) == 0 || newest.countMissing(readings) == 0):
		j.State = Unknown // an indexer that has not reported may have the missing content
	case len(takers) == 0:
		j.State, j.At = Waiting, indexersWhere(readings, func(r *Reading) bool { return r.Role == admin.RoleOwner })
	default:
		j.State, j.At = Indexing, takers
	}
	j.Missing = newest.countMissing(readings)
	if j.State == Indexing || j.State == Unfetched {
		j.Cause = fetchError(readings, j.At)
	}
	if j.State == Indexing && j.Cause != "" {
		j.State = Failing
	}
	return j
}

// unresponsiveWithOffChain returns the unresponsive indexers that may have the only copy of some off-chain content
// (content that the publisher no longer serves). It omits an indexer if responsive indexers are known to have all of
// that content too.
func unresponsiveWithOffChain(readings []Reading) []peer.ID {
	var found []string
	for i := range readings {
		if !readings[i].Silent {
			found = append(found, readings[i].OffChainParts...)
		}
	}
	return indexersWhere(readings, func(r *Reading) bool {
		return r.Silent && r.OffChain && !holdings.OffChainCovered(r.OffChainParts, found)
	})
}

// partsOnBranch returns the chain ranges that each responsive indexer stores. The caller uses them to count the
// replicas of the branch that ends at branchEnd. An indexer on another branch is marked as having no ads. Otherwise its
// newest range, which is open-ended, would appear to cover this branch too.
func partsOnBranch(readings []Reading, all []holdings.Part, branchEnd branch.End) (parts []holdings.Part) {
	for i, part := range all {
		if r := &readings[i]; !r.Silent {
			part.Empty = part.Empty || !r.Known.Has(r.End(), branchEnd)
			parts = append(parts, part)
		}
	}
	return parts
}

// stateWithoutAds returns the state of a publisher when no indexer has any of its advertisements. It also returns the
// indexers that are responsible for that state, for Judgement.At.
func stateWithoutAds(readings []Reading, takers []peer.ID, numUnreported int) (State, []peer.ID) {
	switch {
	case slices.ContainsFunc(readings, func(r Reading) bool { return r.progressUnknown() && !r.Silent }):
		return Unknown, nil
	case len(takers) > 0 && !slices.ContainsFunc(readings, func(r Reading) bool { return r.Pending > 0 || r.Gaps > 0 }):
		return Unfetched, takers
	case len(takers) > 0:
		return Indexing, takers
	case numUnreported > 0:
		return Unknown, nil
	case slices.ContainsFunc(readings, func(r Reading) bool { return r.Silent }):
		return Silent, indexersWhere(readings, func(r *Reading) bool { return r.Silent })
	}
	return Waiting, indexersWhere(readings, func(r *Reading) bool { return r.Role == admin.RoleOwner })
}

// fetchError returns a fetch error if all of the given indexers report one, and "" otherwise.
func fetchError(readings []Reading, who []peer.ID) (cause string) {
	for i := range readings {
		if r := &readings[i]; slices.Contains(who, r.Indexer) {
			if r.LastError == "" {
				return ""
			}
			cause = r.LastError
		}
	}
	return cause
}

func indexersWhere(readings []Reading, matches func(*Reading) bool) (ids []peer.ID) {
	for i := range readings {
		if matches(&readings[i]) {
			ids = append(ids, readings[i].Indexer)
		}
	}
	return ids
}

// newestAd identifies the newest advertisement that any indexer knows of, whether or not that indexer has the content.
// Its CID is empty if only the height is known.
type newestAd struct {
	ad     string
	height uint64
}

// newestOf returns the newest advertisement that any owner of the publisher knows of. (An owner is an indexer that
// ingests the publisher's new advertisements.) Other indexers are considered only if there is no owner, as during a
// handoff.
func newestOf(readings []Reading) (n newestAd) {
	owned := slices.ContainsFunc(readings, func(r Reading) bool { return r.Role == admin.RoleOwner })
	for i := range readings {
		r := &readings[i]
		if r.Role != admin.RoleOwner && owned {
			continue
		}
		known := newestAd{r.Mark, r.Height}
		if r.LeftOut > 0 && r.PassedHeight > known.height {
			known = newestAd{r.Passed, r.PassedHeight}
		}
		if r.Top > known.height {
			known = newestAd{"", r.Top}
		}
		if r.hasUnappliedAds() {
			known = newestAd{"", known.height + uint64(max(r.Pending, 1))}
		}
		if known.height > n.height {
			n = known
		}
	}
	return n
}

// hasUnappliedAds reports whether the indexer knows of advertisements that it has not applied.
func (r *Reading) hasUnappliedAds() bool {
	return r.Pending > 0 || r.Gaps > 0 || r.Unsure && !r.progressUnknown()
}

// progressUnknown reports whether the indexer has not reported its progress.
func (r *Reading) progressUnknown() bool { return r.Plain && r.Unsure && r.Mark == "" }

// storedPart returns the ranges of the chain that an indexer stores, and the indexer's height.
//
// An indexer that has stopped ingesting reports the advertisement at which its last range ends. If that advertisement
// is still the newest in the chain, the indexer is missing nothing after it. storedPart then clears the end of the
// range (Range.To), which means that the range reaches the head of the chain.
func (n newestAd) storedPart(r *Reading) holdings.Part {
	p := holdings.Part{
		Ranges:       r.Ranges,
		Spans:        r.Spans,
		Borrowed:     r.Borrowed,
		Layout:       r.Layout,
		Height:       r.Height,
		Empty:        r.Mark == "" && max(r.Height, r.Top) == 0,
		LacksContent: len(r.LeansOn) > 0,
	}
	if r.Mark != "" && r.Mark == n.ad {
		p.Height = n.height
	}
	if r.LeftOut == 0 && !r.hasUnappliedAds() { // all known ads are applied, even those after the checkpoint
		p.Height = max(p.Height, r.Top)
	}
	last := len(r.Ranges) - 1
	if r.Role != admin.RoleOwner && (last < 0 || n.ad == "" || r.Ranges[last].To != n.ad) {
		// This indexer has stopped ingesting, and its last range is not known to end at the newest ad. Do not extend
		// the range based on the indexer's height, because that height also counts ads whose content was skipped.
		return p
	}
	switch {
	case r.Plain && r.Mark != "" && r.Continued == "" && r.LeftOut == 0 && !r.hasUnappliedAds():
		p.Ranges, p.Height, p.Empty = []admin.Range{{}}, n.height, false
	case last >= 0 && r.Ranges[last].To != "" && p.Height >= n.height:
		p.Ranges = slices.Clone(r.Ranges)
		p.Ranges[last].To = ""
	}
	return p
}

// countMissing returns the number of advertisements that the most advanced responsive indexer has not applied yet, or 0
// if that number is unknown.
func (n newestAd) countMissing(readings []Reading) int {
	most := uint64(0)
	for i := range readings {
		r := &readings[i]
		if r.Plain && r.LeftOut > 0 {
			return 0
		}
		if !r.Silent {
			most = max(most, r.numApplied())
		}
	}
	return int(min(n.height-min(most, n.height), math.MaxInt32)) // reported heights are untrusted
}

// numApplied returns the number of advertisements that the indexer has applied. A freeze usually interrupts work that is done out of
// order, so a frozen indexer can have most of a chain although its checkpoint is at the start.
func (r *Reading) numApplied() uint64 {
	if !r.Frozen || r.LeftOut <= 0 {
		return r.Height
	}
	known := newestOf([]Reading{*r}).height
	return max(r.Height, known-min(uint64(r.LeftOut+r.Pending), known))
}
