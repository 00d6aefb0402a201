package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"
)

// An indexer sends a long report in pages, each of which is a delta from the previous one. A Client joins the pages. If a call
// times out, the next call continues with the next page. Otherwise a report that takes longer than one poll would never arrive,
// and the repeated attempts would keep the indexer busy.

// maxJoinedEntries limits the publishers in a joined report. It exceeds the number of publishers that an indexer can own.
const maxJoinedEntries = 1 << 18

// reportList points to the fields of Roles or Coverage that describe its list of publishers.
type reportList[E any] struct {
	entries *[]E
	removed *[]peer.ID
	since   *string
	cursor  string
	more    bool
}

// reportKind describes a report R whose entries have the type E.
type reportKind[R, E any] struct {
	path      string
	list      func(*R) reportList[E]
	publisher func(*E) peer.ID
}

var rolesReport = reportKind[Roles, PublisherRole]{
	path: RolesPath,
	list: func(r *Roles) reportList[PublisherRole] {
		return reportList[PublisherRole]{&r.Publishers, &r.Removed, &r.Since, r.Cursor, r.More}
	},
	publisher: func(r *PublisherRole) peer.ID { return r.Publisher },
}

var coverageReport = reportKind[Coverage, CoveredPublisher]{
	path: CoveragePath,
	list: func(c *Coverage) reportList[CoveredPublisher] {
		return reportList[CoveredPublisher]{&c.Publishers, &c.Removed, &c.Since, c.Cursor, c.More}
	},
	publisher: func(p *CoveredPublisher) peer.ID { return p.Publisher },
}

// joinedPages holds the pages of a report that have arrived so far.
type joinedPages[E any] struct {
	requested string         // the caller's cursor
	since     string         // the same, or empty if the pages are a complete report
	next      string         // the cursor for the next page
	entries   map[peer.ID]*E // nil for a removed publisher
}

// get requests the changes of a report since a cursor. It keeps the pages of a failed call in unfinished.
func (k reportKind[R, E]) get(ctx context.Context, c *Client, cursor string, unfinished *atomic.Pointer[joinedPages[E]]) (R, error) {
	var none R
	joined := unfinished.Swap(nil)
	if joined == nil || joined.requested != cursor {
		joined = &joinedPages[E]{requested: cursor, since: cursor, next: cursor}
	}
	for {
		var page R
		if err := c.call(ctx, http.MethodGet, k.path, url.Values{"since": {joined.next}}, nil, &page); err != nil {
			unfinished.Store(joined)
			return none, notFoundAsUnsupported(err)
		}
		list := k.list(&page)
		if joined.entries == nil && !list.more {
			return page, nil
		}
		if err := joined.add(list, k.publisher); err != nil {
			return none, fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		if !list.more {
			joined.copyTo(list)
			return page, nil
		}
	}
}

// add applies a page.
func (j *joinedPages[E]) add(page reportList[E], publisherOf func(*E) peer.ID) error {
	switch {
	case *page.since == "": // the indexer has started a complete report, for example after a restart
		j.since, j.entries = "", nil
	case *page.since != j.next:
		return errors.New("the report lists changes that were not requested")
	}
	if page.more && (page.cursor == "" || page.cursor == j.next) {
		return errors.New("a page of the report has no cursor for the next page")
	}
	if j.entries == nil {
		j.entries = make(map[peer.ID]*E)
	}
	for _, id := range *page.removed {
		j.entries[id] = nil
	}
	for _, entry := range *page.entries {
		j.entries[publisherOf(&entry)] = &entry
	}
	if len(j.entries) > maxJoinedEntries {
		return fmt.Errorf("the report lists more than %d publishers", maxJoinedEntries)
	}
	j.next = page.cursor
	return nil
}

// copyTo replaces the list of the last page with the joined list.
func (j *joinedPages[E]) copyTo(report reportList[E]) {
	*report.since, *report.entries, *report.removed = j.since, make([]E, 0, len(j.entries)), nil
	for _, id := range slices.Sorted(maps.Keys(j.entries)) {
		if entry := j.entries[id]; entry != nil {
			*report.entries = append(*report.entries, *entry)
		} else if j.since != "" {
			*report.removed = append(*report.removed, id)
		}
	}
}
