package checkin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/internal/base/text"
)

// This file formats measurements as text, so that a frontend and its assigners describe a failure in the same way.

// maxNamedIndexers is the maximum number of indexers that are listed in one description.
const maxNamedIndexers = 5

// Percent formats a share between 0 and 1. A positive share never appears as 0.
func Percent(share float64) string {
	switch percent := 100 * share; {
	case percent == 0 || percent >= 9.95:
		return fmt.Sprintf("%.0f %%", percent)
	case percent < 0.1:
		return "< 0.1 %"
	default:
		return fmt.Sprintf("%.1f %%", percent)
	}
}

// LocalShare formats the share of hits that did not need the fallback index. It rounds down, so "100 %" means all of them.
func LocalShare(local, fallback uint64) string {
	permille := 1000 * local / max(local+fallback, 1)
	return fmt.Sprintf("%g %%", float64(permille)/10)
}

// Describe returns a text that lists the indexers in the given states and their problems, the worst first. displayName
// converts an indexer's find URL to the name in the text.
func Describe(indexers []Indexer, displayName func(find string) string, states ...string) string {
	var all []string
	for _, ix := range slices.SortedStableFunc(slices.Values(indexers), CompareIndexers) {
		switch {
		case !slices.Contains(states, ix.State):
		case ix.State == IndexerUnreachable:
			all = append(all, displayName(ix.Find)+" does not respond")
		case ix.FailedShare > 0:
			all = append(all, fmt.Sprintf("%s fails or times out in %s of its lookups", displayName(ix.Find), Percent(ix.FailedShare)))
		case ix.State == IndexerFailing:
			all = append(all, fmt.Sprintf("%s is slow, with a p99 latency of %s", displayName(ix.Find), text.Seconds(ix.Seconds99)))
		}
	}
	return text.Some(all, maxNamedIndexers, "; ")
}

// Cause describes the unreachable, failing or slow indexers that can explain failed lookups. It returns "" if there are
// none.
func Cause(indexers []Indexer, name func(find string) string) string {
	return Describe(indexers, name, indexerStates...)
}

// DescribeFailures returns a text with the fractions of lookups that failed or were partial, and the cause if it is
// known.
func DescribeFailures(failed, partial float64, cause string) string {
	var said strings.Builder
	fmt.Fprintf(&said, "%s of lookups fail and %s are partial", Percent(failed), Percent(partial))
	if cause != "" {
		said.WriteString(": " + cause)
	}
	return said.String()
}
