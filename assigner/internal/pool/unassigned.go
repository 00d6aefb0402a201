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
// member. The pool cannot move such content. The text includes the remedy, and is empty if there is no such content.
func (s Seen) UnassignedContent() string {
	if !s.Up || s.Facts.Unassigned == nil {
		return ""
	}
	if s.Facts.Unassigned.Unreadable {
		return "its store cannot be read; run " + s.Direct(advice.StoreCheck.With()) + ", or stop the indexer to abandon its content"
	}
	var causes []string
	if ids := s.Facts.Unassigned.Publishers; len(ids) > 0 {
		causes = append(causes, fmt.Sprintf("it stores content of publishers that are not assigned to it (%s); "+
			"if those publishers were just released, wait until their content is deleted; otherwise undrain the indexer, "+
			"and assign the publishers to it with %s", text.Some(ids, unassignedNamed, ", "), advice.PoolPin.With(ids[0], s.Host())))
	}
	if ids := s.Facts.Unassigned.Relayed; len(ids) > 0 {
		causes = append(causes, fmt.Sprintf("it stores the index of a storetheindex daemon (providers %s); "+
			"retire that daemon, then restart the indexer without the relay", text.Some(ids, unassignedNamed, ", ")))
	}
	causes = append(causes, "to delete that content, run "+s.Direct(advice.StoreRemoveProvider.With()))
	return strings.Join(causes, "; ")
}
