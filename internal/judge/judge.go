// Package judge says how a publisher stands in a pool: whether clients find all of its
// content, and if not, what is missing, why, and what to do. It is pure. Pages, commands,
// alarms, and the checks before an indexer leaves the pool show or use this judgement and
// derive none of their own.
package judge

import (
	"math"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/branch"
	"github.com/signpost-index/signpost/internal/holdings"
)

// Reading is what one indexer last said of a publisher.
type Reading struct {
	Indexer peer.ID `json:",omitempty"`
	// Silent is true if the indexer does not answer now. What it has cannot be found
	// meanwhile.
	Silent bool `json:",omitzero"`
	// Frozen is true if the indexer takes no new content.
	Frozen bool `json:",omitzero"`
	// Plain is true if the indexer does not report ranges and heights.
	Plain bool `json:",omitzero"`
	// Known are the ends of other indexers that this one was seen to have.
	Known branch.Known `json:"-"`
	admin.PublisherRole
}

// End is where the indexer's part of the chain ends. That of a plain indexer has no name.
func (r *Reading) End() branch.End {
	if r.Plain {
		return branch.End{}
	}
	return branch.EndOf(r.Indexer, r.Ranges, r.Mark, r.Passed)
}

// ReadingOf is what an indexer without the roles API says of a publisher in the record of its
// provider.
func ReadingOf(info *find.ProviderInfo) Reading {
	r := Reading{Plain: true, Frozen: !info.FrozenAtTime.IsZero(), PublisherRole: admin.PublisherRole{
		Publisher: info.AddrInfo.ID, Role: admin.RoleOwner, Pending: info.Lag, LastError: info.LastError,
	}}
	if info.LastAdvertisement.Defined() {
		r.Mark = info.LastAdvertisement.String()
	}
	if r.Frozen && info.FrozenAt != info.LastAdvertisement { // it has passed others since
		r.LeftOut, r.Passed, r.PassedHeight, r.Mark = 1, r.Mark, 1, ""
		if info.FrozenAt.Defined() {
			r.Mark = info.FrozenAt.String()
			r.Ranges = []admin.Range{{To: r.Mark}}
		}
	}
	return r
}

// State says whether clients find a publisher's content.
type State string

const (
	// Indexed: clients find all content of every advertisement that an indexer knows.
	Indexed State = "indexed"
	// Unreached is Indexed as far as is known: the last visit to the publisher failed.
	Unreached State = "unreached"
	// Stopped is Indexed, and no indexer takes what comes next.
	Stopped State = "stopped"
	// Indexing: an indexer fetches what is missing.
	Indexing State = "indexing"
	// Failing: an indexer tries to fetch what is missing, and cannot.
	Failing State = "failing"
	// Unfetched: no indexer has ever fetched anything of the publisher.
	Unfetched State = "unfetched"
	// Waiting: no indexer takes what is missing.
	Waiting State = "waiting"
	// Silent: an indexer that does not answer has what is missing.
	Silent State = "silent"
	// Unknown: too little was read to tell.
	Unknown State = "unknown"
)

// Found reports whether clients find all content that an indexer knows.
func (s State) Found() bool { return s == Indexed || s == Unreached || s == Stopped }

// Judgement is how a publisher stands.
type Judgement struct {
	State State
	// Missing is how many advertisements have content that clients do not find. It is 0
	// if that number is not known.
	Missing int `json:",omitzero"`
	// Whole is how many whole copies of the chain are on indexers that answer.
	Whole int
	// Cause is the last error of the indexer that tries, or empty.
	Cause string `json:",omitempty"`
	// Subjects provides the field At. It is nil only in the zero Judgement.
	*Subjects
}

// maxRanges bounds the ranges of all readings together: to count copies takes their square.
const maxRanges = 1024

// Readable reports whether readings from elsewhere are few enough to be judged.
func Readable(readings []Reading) bool {
	n := len(readings)
	for i := range readings {
		n += len(readings[i].Ranges) + len(readings[i].LeansOn) + len(readings[i].OffChainParts)
	}
	return n <= maxRanges
}

// Publisher judges a publisher by what the indexers of its pool said of it. An indexer
// that has nothing of the publisher, or is lost for good, gives no reading. unread is how
// many indexers were not read and may have something.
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
			j.State = Unknown // an indexer that answers may have the same content
		}
		return j // the number of missing ads is not known
	case j.Whole > 0 && len(takers) > 0:
		if j.State, j.Cause = Indexed, blame(readings, takers); j.Cause != "" {
			j.State, j.At = Unreached, takers
			if len(among(readings, func(r *Reading) bool { return taking(r) && !r.Silent && r.Awaited })) == len(takers) {
				j.Missing = 1 // at least; the state stays, as no signature stands behind an announce
			}
		}
		return j
	case j.Whole > 0:
		j.State, j.At = Stopped, among(readings, func(r *Reading) bool { return r.Role == admin.RoleOwner })
		return j
	case len(takers) == 0 && slices.ContainsFunc(readings, func(r Reading) bool { return r.Silent && taking(&r) }), whole(all, 1) > 0:
		j.State, j.At = Silent, among(readings, func(r *Reading) bool { return r.Silent })
	case unread > 0 && (len(takers) == 0 || newest.missing(readings) == 0):
		j.State = Unknown // what is missing may be there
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

// onlySilentOffChain returns indexers that do not answer and have content which the publisher no longer
// serves, and which no indexer that answers is known to have.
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

// along returns the parts of the indexers that answer. A range that grows counts only if its indexer is
// on the branch of an end.
func along(readings []Reading, all []holdings.Part, end branch.End) (parts []holdings.Part) {
	for i, part := range all {
		if r := &readings[i]; !r.Silent {
			part.Empty = part.Empty || !r.Known.Has(r.End(), end)
			parts = append(parts, part)
		}
	}
	return parts
}

// nothing is the state of a publisher of which no indexer has an advertisement.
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

// blame is the error of the indexers that try, or empty if one of them gets on.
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

// newest is the newest advertisement that an indexer knows, whether it has the content
// or not. Its ad is empty if only the height is known.
type newest struct {
	ad     string
	height uint64
}

// newestOf looks at indexers that follow the chain. A holder keeps what it had, and that
// is in its ranges. Between two owners, holders tell what is newest.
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

// untold reports whether the indexer has not told its progress.
func (r *Reading) untold() bool { return r.Plain && r.Unsure && r.Mark == "" }

// part is what an indexer has of the chain. The last range of an indexer that takes nothing more counts
// as growing as long as nothing has come after it.
func (n newest) part(r *Reading) holdings.Part {
	p := holdings.Part{Ranges: r.Ranges, Height: r.Height, Empty: r.Mark == "" && max(r.Height, r.Top) == 0, Leans: len(r.LeansOn) > 0}
	if r.Mark != "" && r.Mark == n.ad {
		p.Height = n.height
	}
	if r.LeftOut == 0 && !r.behind() { // it has all that it knows, also above its mark
		p.Height = max(p.Height, r.Top)
	}
	last := len(r.Ranges) - 1
	if r.Role != admin.RoleOwner && (last < 0 || n.ad == "" || r.Ranges[last].To != n.ad) {
		return p // a holder's mark goes on over ads of which it takes nothing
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

// missing is how many advertisements the most advanced indexer lacks; 0 if that is not
// known.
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
	return int(min(n.height-min(most, n.height), math.MaxInt32)) // indexers may say anything
}
