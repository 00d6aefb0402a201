package pool

import (
	"fmt"
	"strings"

	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

// unassignedNamed limits the number of peer IDs in each list in the result of Seen.UnassignedContent.
const unassignedNamed = 3

// UnassignedContent describes content on a running member that belongs to none of the publishers assigned to that
// member. The pool cannot move such content. Both results are empty if there is none.
func (s Seen) UnassignedContent() (description string, remedy advice.Text) {
	if !s.Up || s.Facts.Unassigned == nil {
		return "", advice.Text{}
	}
	if s.Facts.Unassigned.Unreadable {
		return "its store cannot be read",
			advice.Textf("run %s, or stop the indexer to abandon its content", s.Direct(advice.StoreCheck.With()))
	}
	var causes []string
	var remedies []advice.Text
	if ids := s.Facts.Unassigned.Publishers; len(ids) > 0 {
		causes = append(causes,
			fmt.Sprintf("it stores content of publishers that are not assigned to it (%s)", text.Some(ids, unassignedNamed, ", ")))
		remedies = append(remedies, advice.Textf("if those publishers were just released, wait until their content is deleted; "+
			"otherwise undrain the indexer, and assign the publishers to it with %s", advice.PoolPin.With(ids[0], s.Host())))
	}
	if ids := s.Facts.Unassigned.Relayed; len(ids) > 0 {
		causes = append(causes,
			fmt.Sprintf("it stores the index of a storetheindex daemon (providers %s)", text.Some(ids, unassignedNamed, ", ")))
		remedies = append(remedies, advice.Plain("retire that daemon, then restart the indexer without the relay"))
	}
	remedies = append(remedies, advice.Textf("to delete that content, run %s", s.Direct(advice.StoreRemoveProvider.With())))
	return strings.Join(causes, "; "), advice.Concat("; ", remedies...)
}
