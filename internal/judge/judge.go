// Package judge derives the status of a publisher in a pool: whether clients find all of its content and, if not, what
// is missing and why. The package's functions are pure. Web pages, commands, alerts, and the checks before an indexer
// leaves the pool all use this package, so that they always agree.
package judge

import (
	"math"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/coverage/branch"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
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
	// Known records which other indexers' last advertisements this indexer is confirmed to have, which shows that they
	// are on the same branch of the chain.
	Known branch.Known `json:"-"`
	admin.PublisherRole
}

// End returns the last advertisement of the indexer's part of the chain. It returns the zero End if the indexer does
// not report ranges (r.Plain).
func (r *Reading) End() branch.End {
	if r.Plain {
		return branch.End{}
	}
	return branch.EndOf(r.Indexer, r.Ranges, r.Mark, r.Passed)
}

// ReadingOf derives a Reading from a provider record, for an indexer without the roles API.
func ReadingOf(info *find.ProviderInfo) Reading {
	r := Reading{Plain: true, Frozen: !info.FrozenAtTime.IsZero(), PublisherRole: admin.PublisherRole{
		Publisher: info.AddrInfo.ID, Role: admin.RoleOwner, Pending: info.Lag, LastError: info.LastError,
	}}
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
	// Unknown means that the readings are insufficient to determine the state.
	Unknown State = "unknown"
)

// Found reports whether, in this state, clients find the content of every advertisement that any indexer knows of.
func (s State) Found() bool { return s == Indexed || s == Unreached || s == Stopped }

// Judgement is the status of a publisher.
type Judgement struct {
	State State
	// Missing is the number of advertisements whose content clients do not find, or 0 if that is unknown.
	Missing int `json:",omitzero"`
	// Whole is the number of complete replicas on responsive indexers.
	Whole int
	// Cause is the last error of an indexer that is fetching from the publisher, if any.
	Cause string `json:",omitempty"`
	// Subjects provides the field At, which lists the indexers involved. Subjects is nil only in the zero Judgement.
	*Subjects
}

// maxRanges limits the total number of indexer reports and of the ranges and other list items in them. A limit is
// needed because counting replicas takes quadratic time.
const maxRanges = 1024

// Readable reports whether a list of indexer reports from another process is small enough to be passed to the function
// Publisher.
func Readable(readings []Reading) bool {
	n := len(readings)
	for i := range readings {
		n += len(readings[i].Ranges) + len(readings[i].LeansOn) + len(readings[i].OffChainParts)
	}
	return n <= maxRanges
}

// Publisher returns the status of a publisher, given the reports of the pool's indexers. The reports omit indexers that
// store nothing of the publisher, and indexers that are permanently lost. The argument unread is the number of indexers
// that have not reported and may have content.
func Publisher(readings []Reading, unread int) Judgement {
	newest := newestOf(readings)
	var answering, all []holdings.Part
	for i := range readings {
		r := &readings[i]
		part := newest.part(r)
		all = append(all, part)
		if !r.Silent {
			answering = append(answering, part)
		}
	}
	whole := func(parts []holdings.Part, most int) int {
		return holdings.Copies(parts, admin.Range{}, newest.height, most)
	}
	j := Judgement{Whole: whole(answering, len(answering)), Subjects: new(Subjects)}
	taking := func(r *Reading) bool { return r.Role == admin.RoleOwner && !r.Frozen }
	takers := among(readings, func(r *Reading) bool { return taking(r) && !r.Silent })
	offChain := onlySilentOffChain(readings)
	if len(offChain) == 0 && j.Whole > 0 {
		offChain = among(readings, func(r *Reading) bool { return r.Silent && whole(along(readings, all, r.End()), 1) == 0 })
	}
	switch {
	case newest.height == 0 && !slices.ContainsFunc(readings, func(r Reading) bool { return r.Mark != "" }):
		j.Whole = 0
		j.State, j.At = nothing(readings, takers, unread)
	case len(offChain) > 0:
		j.State, j.At = Silent, offChain
		if slices.ContainsFunc(readings, func(r Reading) bool { return r.OffChain && !r.Silent }) {
			j.State = Unknown // a responsive indexer may have the same content
		}
		return j // the number of missing ads is not known
	case j.Whole > 0 && len(takers) > 0:
		j.State = Indexed
		j.Cause = blame(readings, takers)
		if j.Cause != "" {
			j.State, j.At = Unreached, takers
			if len(among(readings, func(r *Reading) bool { return taking(r) && !r.Silent && r.Awaited })) == len(takers) {
				// This is a lower bound. The announce does not change the state, because announces are unsigned and
				// prove nothing.
				j.Missing = 1
			}
		}
		return j
	case j.Whole > 0:
		j.State, j.At = Stopped, among(readings, func(r *Reading) bool { return r.Role == admin.RoleOwner })
		return j
	case len(takers) == 0 && slices.ContainsFunc(readings, func(r Reading) bool { return r.Silent && taking(&r) }), whole(all, 1) > 0:
		j.State, j.At = Silent, among(readings, func(r *Reading) bool { return r.Silent })
	case unread > 0 && (len(takers) == 0 || newest.missing(readings) == 0):
		j.State = Unknown // an indexer that has not reported may have the missing content
	case len(takers) == 0:
		j.State, j.At = Waiting, among(readings, func(r *Reading) bool { return r.Role == admin.RoleOwner })
	default:
		j.State, j.At = Indexing, takers
	}
	j.Missing = newest.missing(readings)
	if j.State == Indexing || j.State == Unfetched {
		j.Cause = blame(readings, j.At)
	}
	if j.State == Indexing && j.Cause != "" {
		j.State = Failing
	}
	return j
}

// onlySilentOffChain returns the unresponsive indexers that may have the only copy of some off-chain content (content
// that the publisher no longer serves). It omits an indexer if responsive indexers are known to have all of that
// content too.
func onlySilentOffChain(readings []Reading) []peer.ID {
	var found []string
	for i := range readings {
		if !readings[i].Silent {
			found = append(found, readings[i].OffChainParts...)
		}
	}
	return among(readings, func(r *Reading) bool {
		return r.Silent && r.OffChain && !holdings.OffChainCovered(r.OffChainParts, found)
	})
}

// along returns the chain parts of the responsive indexers, for counting the replicas of one branch. The argument end
// identifies that branch. The part of an indexer on another branch is marked as empty, so that its open-ended range is
// not counted.
func along(readings []Reading, all []holdings.Part, end branch.End) (parts []holdings.Part) {
	for i, part := range all {
		if r := &readings[i]; !r.Silent {
			part.Empty = part.Empty || !r.Known.Has(r.End(), end)
			parts = append(parts, part)
		}
	}
	return parts
}

// nothing determines the state of a publisher when no indexer has any of its advertisements. It returns that state and
// the value of Judgement.At: the indexers that are trying to fetch, are unresponsive, or cannot ingest, depending on
// the state.
func nothing(readings []Reading, takers []peer.ID, unread int) (State, []peer.ID) {
	switch {
	case slices.ContainsFunc(readings, func(r Reading) bool { return r.untold() && !r.Silent }):
		return Unknown, nil
	case len(takers) > 0 && !slices.ContainsFunc(readings, func(r Reading) bool { return r.Pending > 0 || r.Gaps > 0 }):
		return Unfetched, takers
	case len(takers) > 0:
		return Indexing, takers
	case unread > 0:
		return Unknown, nil
	case slices.ContainsFunc(readings, func(r Reading) bool { return r.Silent }):
		return Silent, among(readings, func(r *Reading) bool { return r.Silent })
	}
	return Waiting, among(readings, func(r *Reading) bool { return r.Role == admin.RoleOwner })
}

// blame returns a fetch error if all of the given indexers report one, and "" otherwise.
func blame(readings []Reading, who []peer.ID) (cause string) {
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

func among(readings []Reading, is func(*Reading) bool) (ids []peer.ID) {
	for i := range readings {
		if is(&readings[i]) {
			ids = append(ids, readings[i].Indexer)
		}
	}
	return ids
}

// newest identifies the newest advertisement that any indexer knows of, whether or not that indexer has the content.
// The field ad is empty if only the height is known.
type newest struct {
	ad     string
	height uint64
}

// newestOf returns the newest advertisement that any owner of the publisher knows of. It ignores indexers in the holder
// role, which only keep older content, unless there is no owner because a handoff is in progress.
func newestOf(readings []Reading) (n newest) {
	owned := slices.ContainsFunc(readings, func(r Reading) bool { return r.Role == admin.RoleOwner })
	for i := range readings {
		r := &readings[i]
		if r.Role != admin.RoleOwner && owned {
			continue
		}
		known := newest{r.Mark, r.Height}
		if r.LeftOut > 0 && r.PassedHeight > known.height {
			known = newest{r.Passed, r.PassedHeight}
		}
		if r.Top > known.height {
			known = newest{"", r.Top}
		}
		if r.behind() {
			known = newest{"", known.height + uint64(max(r.Pending, 1))}
		}
		if known.height > n.height {
			n = known
		}
	}
	return n
}

// behind reports whether the indexer knows of advertisements that it has not applied.
func (r *Reading) behind() bool { return r.Pending > 0 || r.Gaps > 0 || r.Unsure && !r.untold() }

// untold reports whether the indexer has not reported its progress.
func (r *Reading) untold() bool { return r.Plain && r.Unsure && r.Mark == "" }

// part returns the part of the chain that an indexer stores. If an indexer has stopped ingesting, its last range has an
// end. As long as no newer advertisement exists, part removes that end, so that the range reaches the head of the
// chain.
func (n newest) part(r *Reading) holdings.Part {
	p := holdings.Part{Ranges: r.Ranges, Height: r.Height, Empty: r.Mark == "" && max(r.Height, r.Top) == 0, Leans: len(r.LeansOn) > 0}
	if r.Mark != "" && r.Mark == n.ad {
		p.Height = n.height
	}
	if r.LeftOut == 0 && !r.behind() { // all known ads are applied, even those after the checkpoint
		p.Height = max(p.Height, r.Top)
	}
	last := len(r.Ranges) - 1
	if r.Role != admin.RoleOwner && (last < 0 || n.ad == "" || r.Ranges[last].To != n.ad) {
		return p // a holder's checkpoint also passes ads whose content it does not store
	}
	switch {
	case r.Plain && r.Mark != "" && r.Continued == "" && r.LeftOut == 0 && !r.behind():
		p.Ranges, p.Height, p.Empty = []admin.Range{{}}, n.height, false
	case last >= 0 && r.Ranges[last].To != "" && p.Height >= n.height:
		p.Ranges = slices.Clone(r.Ranges)
		p.Ranges[last].To = ""
	}
	return p
}

// missing returns the number of advertisements that the most advanced responsive indexer has not applied yet, or 0 if
// that number is unknown.
func (n newest) missing(readings []Reading) int {
	most := uint64(0)
	for i := range readings {
		r := &readings[i]
		if r.Plain && r.LeftOut > 0 {
			return 0
		}
		if !r.Silent {
			most = max(most, r.Height)
		}
	}
	return int(min(n.height-min(most, n.height), math.MaxInt32)) // reported heights are untrusted
}
