package judge

import (
	"cmp"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/text"
)

// Admission is what a daemon knows about a peer even if no indexer has its chain.
type Admission struct {
	// Denied is true if the pool's policy refuses the publisher's announces.
	Denied bool `json:",omitzero"`
	// Blocked is true if one indexer's policy excludes the peer. It is ignored if any indexer has the chain.
	Blocked bool `json:",omitzero"`
	// Listed is true if a followed index lists the peer. Error is why the follower could not fetch the head.
	Listed bool   `json:",omitzero"`
	Error  string `json:",omitempty"`
	// NoPublisher is true if the peer's provider record names no publisher. Stored is true if lookups find content of the
	// provider nevertheless, as after an import.
	NoPublisher bool `json:",omitzero"`
	Stored      bool `json:",omitzero"`
}

// Merge combines the reports of several daemons or followed indexes.
func Merge(admissions ...Admission) (all Admission) {
	for _, a := range admissions {
		all.Denied = all.Denied || a.Denied
		all.Blocked = all.Blocked || a.Blocked
		all.Listed = all.Listed || a.Listed
		all.Error = cmp.Or(all.Error, a.Error)
		all.NoPublisher = all.NoPublisher || a.NoPublisher
		all.Stored = all.Stored || a.Stored
	}
	return all
}

// maxDetail limits each text in Judgement.Detail that comes from another process.
const maxDetail = 300

// Publisher returns the status of a publisher, given the reports of a standalone indexer or of a pool's indexers. The
// reports omit indexers that store nothing of the publisher, and indexers that are permanently lost. numUnreported is the
// number of indexers that have not reported and may have content.
func Publisher(readings []Reading, numUnreported int, admissions ...Admission) Judgement {
	admission := Merge(admissions...)
	if len(readings) == 0 && admission != (Admission{}) {
		return withoutChain(admission, numUnreported)
	}
	readings = withUncountedWork(readings)
	j := Coverage(readings, numUnreported)
	if j.State == Silent || j.State == Unknown {
		return j
	}
	o := combinedObstacles(readings)
	j.Unreachable = o.Unreachable || o.Inactive || admission.Error != ""
	j.Cause = cmp.Or(j.Cause, admission.Error)
	if o.Finds == Some || numUnreported == 0 {
		j.Finds = o.Finds
	}
	if o.Deleted && o.Finds != Some {
		j.Finds = None // frontends hide what an unresponsive indexer still has
	}
	if !j.State.Found() && o.Walking {
		j.Gap, j.Missing = true, 0
	}
	complete := j.State.Found() && wholeWithout(readings, losesContent)
	if !complete {
		j.Detail = describeLosses(o)
	}
	switch {
	case admission.Denied || o.Blocked:
		j.State = Excluded
		if complete && j.Finds != None {
			// The content is complete only if the publisher has not published since, which no indexer knows.
			j.Finds, j.Detail = "", "Clients still find the content that is already indexed."
		}
	case o.Inactive && j.Finds != Some:
		j.State, j.Finds = Unreachable, None
		j.Detail = "The pool has not reached the publisher for a long time."
	case j.State == Indexing:
		j.setFetching(readings)
	case !j.State.Found():
	case !complete && o.Retrying:
		j.Gap = true
		j.setFetching(readings)
	case !complete && j.Finds != None:
		j.State = Partial
	case !complete && (o.ByPolicy || o.Hidden):
		j.State = Excluded
	case !complete:
		j.State = Refused
	default:
		if admission.Error != "" {
			j.Missing = 1 // a followed index lists a newer advertisement
		}
		j.setComplete(readings, o)
	}
	return j
}

// setFetching chooses between Indexing and Failing. It ignores a replica that has no error only because it has rejected
// the missing content.
func (j *Judgement) setFetching(readings []Reading) {
	fetching := indexersWhere(readings, func(r *Reading) bool {
		idle := losesContent(*r) && !r.hasUnappliedAds() && !r.Obstacles.Retrying
		return r.isReader() && !idle
	})
	j.State = Indexing
	if cause := fetchError(readings, fetching); cause != "" {
		j.State, j.Cause = Failing, cause
	}
}

// setComplete finishes the judgement of a chain of which nothing is pending, rejected or hidden.
func (j *Judgement) setComplete(readings []Reading, o admin.Obstacles) {
	switch {
	case j.State == Indexed && j.Unreachable:
		j.State = Unreached
	case j.State == Unreached && o.Responds && !j.Unreachable:
		j.State, j.At = Indexed, nil // the error has another cause, such as a forged announce
	}
	switch {
	case !wholeWithout(readings, func(r Reading) bool { return losesContent(r) || r.Obstacles.Doubt != "" }):
		j.Finds, j.Detail = "", "Content may be missing: "+api.PlainText(o.Doubt, maxDetail)+"."
	case j.Missing == 0:
		j.Finds = All
	}
}

// withoutChain returns the status of a peer whose chain no responding indexer has.
func withoutChain(a Admission, numUnreported int) Judgement {
	j := Judgement{State: Unfetched, Cause: a.Error, Unreachable: a.Error != ""}
	switch {
	case a.Stored:
		j.Finds = Some
	case numUnreported == 0:
		j.Finds = None
	}
	switch {
	case numUnreported > 0 && !a.Denied:
		j.State = Unknown
	case a.Denied || a.Blocked:
		j.State = Excluded
	case j.Unreachable:
		j.State = Unreachable
	case a.NoPublisher:
		j.State = NoPublisher
	}
	return j
}

// withUncountedWork returns readings in which an unfinished walk counts as a pending advertisement.
func withUncountedWork(readings []Reading) []Reading {
	uncounted := func(r Reading) bool { return r.Pending == 0 && r.Obstacles.Walking }
	if !slices.ContainsFunc(readings, uncounted) {
		return readings
	}
	readings = slices.Clone(readings)
	for i := range readings {
		if uncounted(readings[i]) {
			readings[i].Pending = 1
		}
	}
	return readings
}

func losesContent(r Reading) bool {
	return r.Obstacles.Rejected > 0 || r.Obstacles.Retrying || r.Obstacles.Hidden || r.Obstacles.Inactive
}

// wholeWithout reports whether a chain that has a complete replica still has one without the given indexers.
func wholeWithout(readings []Reading, omit func(Reading) bool) bool {
	if !slices.ContainsFunc(readings, omit) {
		return true
	}
	readings = slices.Clone(readings)
	for i := range readings {
		readings[i].Silent = readings[i].Silent || omit(readings[i])
	}
	return Coverage(readings, 0).Whole > 0
}

// combinedObstacles merges the obstacles of the responsive indexers. Blocked, Inactive and Unreachable hold only if they
// hold at all owners. Rejected is the greatest count, because replicas reject the same advertisements.
func combinedObstacles(readings []Reading) (all admin.Obstacles) {
	empty := 0
	for i := range readings {
		if readings[i].Silent {
			continue
		}
		o := &readings[i].Obstacles
		if o.Rejected > all.Rejected {
			all.Rejected, all.Reason = o.Rejected, o.Reason
		}
		all.ByPolicy = all.ByPolicy || o.ByPolicy
		all.Hidden = all.Hidden || o.Hidden
		all.Deleted = all.Deleted || o.Deleted
		all.Responds = all.Responds || o.Responds
		all.Walking = all.Walking || o.Walking
		all.Retrying = all.Retrying || o.Retrying
		all.Doubt = cmp.Or(all.Doubt, o.Doubt)
		switch o.Finds {
		case Some:
			all.Finds = Some
		case None:
			empty++
		}
	}
	if empty > 0 && empty == len(readings) {
		all.Finds = None
	}
	all.Blocked = atAllOwners(readings, func(o *admin.Obstacles) bool { return o.Blocked })
	all.Inactive = atAllOwners(readings, func(o *admin.Obstacles) bool { return o.Inactive })
	all.Unreachable = atAllOwners(readings, func(o *admin.Obstacles) bool { return o.Unreachable })
	return all
}

// atAllOwners reports whether there is a responsive owner, and the condition holds at each one.
func atAllOwners(readings []Reading, holds func(*admin.Obstacles) bool) (owned bool) {
	for i := range readings {
		if r := &readings[i]; r.isOwner() && !r.Silent {
			if !holds(&r.Obstacles) {
				return false
			}
			owned = true
		}
	}
	return owned
}

func describeLosses(o admin.Obstacles) string {
	var sentences []string
	if o.Rejected > 0 {
		separator := ": "
		if o.Rejected > 1 {
			separator = ", for example: "
		}
		sentences = append(sentences,
			"The pool refused "+text.Count(o.Rejected, "advertisement")+separator+api.PlainText(o.Reason, maxDetail)+".")
	}
	if o.Hidden && !o.Blocked {
		sentences = append(sentences, "The policy blocks a provider that it publishes for.")
	}
	return strings.Join(sentences, " ")
}
