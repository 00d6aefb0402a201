package pool

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// A holder keeps reading its publisher's chain, and the owners must have read as much before it may delete its replica. If the
// publisher is busy, whichever indexer was polled last is ahead, so that condition would never hold for long enough. The planner
// therefore also accepts a report that the holder made a few seconds earlier, if its content is unchanged.
//
// The newer advertisements may include a removal that only the holder has read. The pool cannot have confirmed that removal, because it
// waits for the owners for up to holdings.RelayedAfter.

// reportAge is the minimum age of an earlier report, which is at most about twice as old. It covers a poll interval and an owner's usual
// delay.
const reportAge = 5 * time.Second

// roleHistory keeps two past reports of an indexer's roles. The zero value is empty.
type roleHistory struct {
	earlier roleSet
	// next replaces earlier once it is reportAge old.
	next       roleSet
	nextReadAt time.Time
}

// continueHistory sets f.history. previous is the result of the last poll, or nil. The caller must not have shared f yet.
func (f *Facts) continueHistory(previous *Facts, now time.Time) {
	f.history = roleHistory{next: f.roleSet, nextReadAt: now}
	if previous == nil || previous.ID != f.ID || !previous.Node.Started.Equal(f.Node.Started) {
		return
	}
	switch age := now.Sub(previous.history.nextReadAt); {
	case age < reportAge:
		f.history = previous.history
	case age < 2*reportAge: // otherwise polls have failed, and the report is too old
		f.history.earlier = previous.history.next
	}
}

// earlierReport returns a holder's earlier report of a role, if the holder has since read further but has the same content. Otherwise it
// returns nil.
func (f *Facts) earlierReport(r *admin.PublisherRole) *admin.PublisherRole {
	if r.Role != admin.RoleHolder {
		return nil
	}
	earlier := f.history.earlier.Role(r.Publisher)
	if earlier == nil || earlier == r || !hasSameContent(earlier, r) {
		return nil
	}
	return earlier
}

// hasSameContent reports whether two reports of a role describe the same stored content.
func hasSameContent(a, b *admin.PublisherRole) bool {
	sameRole := a.Role == b.Role && a.Since.Equal(b.Since) && !a.Filling && !b.Filling
	sameRanges := slices.Equal(a.Ranges, b.Ranges) && slices.Equal(a.Spans, b.Spans) && slices.Equal(a.Borrowed, b.Borrowed)
	sameTail := a.Top == b.Top && a.ExtraAds == b.ExtraAds
	sameOffChain := a.OffChain == b.OffChain && slices.Equal(a.OffChainParts, b.OffChainParts)
	return sameRole && sameRanges && sameTail && sameOffChain && a.Multihashes == b.Multihashes
}
