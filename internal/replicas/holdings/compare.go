package holdings

import (
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// Scope selects the content of an indexer that others must have.
type Scope int

const (
	// ReportedContent is the content that the indexer's report lists. This scope suffices if the indexer is known to have ingested
	// nothing since the report.
	ReportedContent Scope = iota
	// ConfirmedContent is the content that the pool may have reported as indexed. An owner may have ingested some of that content since
	// its last report, so the others contain an owner only if one of them is ingesting the chain too. Lookups, upgrades and health use
	// this scope.
	ConfirmedContent
)

// Compare decides whether the other indexers have the wanted number of replicas of the needed replica's content, and returns the cause if
// they do not.
func Compare(others []Replica, needed Replica, scope Scope, wanted int) Result {
	if needed.Log == nil || needed.Unsure {
		return Result{Cause: Unknown}
	}
	required := needed.Log.Report
	reports := make([]segment.Report, 0, len(others))
	successors := 0
	for i := range others {
		r := &others[i]
		if r.Log == nil || r.Unavailable || r.Damaged || r.Leaving {
			continue
		}
		if slices.Contains(r.Log.Replaces, needed.Indexer) {
			required = placement.Without(placement.Logged(r.Log.Report), r.Log.Superseded)
		}
		if r.isIngesting() {
			successors++
		}
		if r.MayLag {
			reports = append(reports, placement.CaughtUp(r.Log.Report, needed.Log.Report))
		} else {
			reports = append(reports, r.Log.Report)
		}
	}
	isIncomplete := placement.Replicas(reports, required, wanted) < wanted
	lacksSuccessors := scope == ConfirmedContent && needed.isIngesting() && successors < wanted
	if !isIncomplete && !lacksSuccessors {
		return Result{}
	}
	return explain(others, required, isIncomplete)
}

// explain returns the cause for which the other indexers do not replace a member. isIncomplete is true if they miss items.
func explain(others []Replica, required segment.Report, isIncomplete bool) Result {
	result := Result{Cause: TooFew}
	for i := range others {
		switch r := &others[i]; {
		case r.Log == nil || r.Leaving:
		case r.Unavailable:
			return Result{Cause: Unavailable, Indexer: r.Indexer}
		case r.Damaged:
			return Result{Cause: Damaged, Indexer: r.Indexer}
		case isIncomplete && r.isIngesting() && !placement.Covers([]segment.Report{r.Log.Report}, required):
			result = Result{Cause: Behind, Indexer: r.Indexer}
			for id, holding := range required.Segments {
				result.Has += uint64(min(r.Log.Segments[id].Items, holding.Items))
				result.Of += uint64(holding.Items)
			}
		}
	}
	return result
}

// Result is the result of [Compare].
type Result struct {
	// Cause says why there are fewer replicas than wanted. It is None if there are enough.
	Cause Cause
	// Indexer is an indexer to which the cause applies. It is empty if there is none.
	Indexer peer.ID
	// Has and Of are set if Cause is Behind. Of is the number of items of the needed replica, and Has is how many of them Indexer has.
	Has, Of uint64
}

// Enough reports whether there are as many replicas as wanted.
func (r Result) Enough() bool { return r.Cause == None }

// Cause is a reason why some indexers do not contain the replica that [Compare] was asked about. In the comments below, "it" is the
// indexer that Result.Indexer names.
type Cause int

const (
	None        Cause = iota
	Behind            // it has fewer items
	Damaged           // its store may have lost content
	Unknown           // the report of the needed replica does not show its content
	Unavailable       // it does not respond, or cannot write
	TooFew            // too few indexers have the publisher
)

// Describe returns the cause as a clause about a publisher that the caller has named before. indexer is the name of r.Indexer.
func (r Result) Describe(indexer string) string {
	if r.Indexer == "" {
		indexer = "every other indexer"
	}
	switch r.Cause {
	case Behind:
		if r.Has >= r.Of {
			return indexer + " is behind: it has yet to apply older advertisements"
		}
		return fmt.Sprintf("%s is behind: it has %d of the %d advertisements", indexer, r.Has, r.Of)
	case Damaged:
		return indexer + " has a damaged store"
	case Unknown:
		return "it is unknown whether " + indexer + " has all of the content"
	case Unavailable:
		return indexer + " is unavailable"
	case TooFew:
		return "too few other indexers ingest it"
	}
	return "other indexers have the content"
}
