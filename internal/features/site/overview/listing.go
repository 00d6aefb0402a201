package overview

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/internal/content/protocols"
	"github.com/signpost-index/signpost/internal/features/metering"
)

const (
	// A listing is reused for minLifetime, or for lifetimeFactor times the duration of its refresh if that is longer.
	// Refreshes therefore run for at most 5 % of the time, regardless of the size of the index.
	minLifetime    = 10 * time.Second
	lifetimeFactor = 20
	// maxWait is how long requests wait for a refresh, counted from its start. Afterwards they get the previous listing.
	maxWait        = time.Second
	refreshTimeout = 30 * time.Second
)

// row describes one provider.
type row struct {
	peer        peer.ID
	ID          string
	Multihashes int
	Counted     bool // false if Multihashes and Protocols are unknown
	Protocols   protocols.Set
	Updated     time.Time // when the newest advertisement was indexed; zero if unknown
	Inactive    bool
}

// column is a sortable column of the table.
type column struct {
	key, title string
	descending bool // the direction of the first sort
	compare    func(a, b *row) int
}

var columns = []column{
	{"provider", "Provider", false, func(a, b *row) int { return strings.Compare(a.ID, b.ID) }},
	{"size", "Multihashes", true, func(a, b *row) int { return cmp.Compare(a.Multihashes, b.Multihashes) }},
	{"protocols", "Protocols", false, func(a, b *row) int { return cmp.Compare(a.Protocols, b.Protocols) }},
	{"updated", "Last update", true, func(a, b *row) int { return a.Updated.Compare(b.Updated) }},
}

// defaultColumn is the index of the column that sorts the table unless the visitor selects another.
const defaultColumn = 1

// listing is an immutable list of all providers.
type listing struct {
	sorted      [][]*row // for each column, all rows in ascending order
	multihashes int64    // in the whole index, without replicas
	asOf        time.Time
	partial     bool // an indexer did not respond, so providers may be missing and sizes too low
	uncounted   bool // no sizes were available
}

// newListing joins the provider records with their counts. counts may be nil.
func newListing(infos []find.ProviderInfo, counts *metering.Report) *listing {
	l := &listing{uncounted: counts == nil}
	countOf := make(map[string]*metering.Provider)
	if counts != nil {
		l.multihashes = int64(counts.Totals.Active.Entries)
		for n := range counts.Providers {
			countOf[counts.Providers[n].ProviderID] = &counts.Providers[n]
		}
	}
	rows := make([]*row, len(infos))
	for n, info := range infos {
		r := &row{peer: info.AddrInfo.ID, ID: info.AddrInfo.ID.String(), Updated: info.LastAdvertisementTime, Inactive: info.Inactive}
		if c := countOf[r.ID]; c != nil {
			r.Counted = true
			r.Multihashes = int(c.Multihashes)
			r.Protocols = c.Protocols
		} else if counts != nil {
			// The counts omit providers without content, but also those that are newer than the counts.
			r.Counted = r.Updated.Before(counts.MeasuredAt)
		}
		rows[n] = r
	}
	for _, c := range columns {
		// Ties are ordered by ID, so that the pages of consecutive listings neither repeat nor skip such rows.
		slices.SortFunc(rows, func(a, b *row) int { return cmp.Or(c.compare(a, b), strings.Compare(a.ID, b.ID)) })
		l.sorted = append(l.sorted, slices.Clone(rows))
	}
	return l
}

// without returns a copy of l without the providers that list denies.
func (l *listing) without(list *deny.List) *listing {
	denied := make(map[*row]bool)
	for _, r := range l.sorted[0] {
		if list.DeniesProvider(r.peer) {
			denied[r] = true
		}
	}
	if len(denied) == 0 {
		return l
	}
	allowed := *l
	allowed.sorted = nil
	for _, rows := range l.sorted {
		allowed.sorted = append(allowed.sorted, slices.DeleteFunc(slices.Clone(rows), func(r *row) bool { return denied[r] }))
	}
	return &allowed
}

// listingCache refreshes the listing on demand, in the background. It is safe for concurrent use.
type listingCache struct {
	cfg Config

	mu      sync.Mutex
	all     *listing // nil until a refresh has succeeded
	expires time.Time
	// awaited is not nil while a refresh is running. It is done when the refresh has ended, or has run for maxWait.
	awaited context.Context
	// allowed is the part of all that the denylist with the digest denylist permits. It is nil if it must be recomputed.
	allowed  *listing
	denylist string
}

// current returns the listing without denied providers, and starts a refresh if the listing has expired. It returns nil
// if there is no listing yet. A change of the denylist takes effect immediately.
func (c *listingCache) current() *listing {
	if awaited := c.refreshIfExpired(); awaited != nil {
		<-awaited.Done()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	digest := c.cfg.Denylist.Digest()
	if c.all != nil && (c.allowed == nil || c.denylist != digest) {
		c.allowed = c.all.without(c.cfg.Denylist)
		c.denylist = digest
	}
	return c.allowed
}

func (c *listingCache) refreshIfExpired() (awaited context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.awaited == nil && !time.Now().Before(c.expires) {
		ctx, done := context.WithTimeout(context.Background(), maxWait)
		c.awaited = ctx
		go func() {
			defer done()
			c.refresh()
		}()
	}
	return c.awaited
}

// refresh replaces the listing. It keeps the previous one if the providers cannot be listed.
func (c *listingCache) refresh() {
	start := time.Now()
	l := c.fetch()
	c.mu.Lock()
	defer c.mu.Unlock()
	lifetime := max(minLifetime, lifetimeFactor*time.Since(start))
	if l == nil || l.partial || l.uncounted {
		// The refresh may have been slow only because it waited for a timeout.
		lifetime = min(lifetime, staleAfter)
	}
	c.expires = time.Now().Add(lifetime)
	c.awaited = nil
	if l != nil {
		c.all = l
		c.allowed = nil
	}
}

// fetch builds a new listing. It returns nil if the providers cannot be listed.
func (c *listingCache) fetch() *listing {
	ctx, cancel := context.WithTimeout(context.Background(), refreshTimeout)
	defer cancel()
	asOf := time.Now()
	infos, err := c.cfg.Providers(ctx)
	var partial *find.PartialError
	if err != nil && !errors.As(err, &partial) {
		return nil
	}
	header := make(http.Header)
	counts, err := c.cfg.Counts(ctx, header)
	if err != nil {
		counts = nil
	}
	l := newListing(infos, counts)
	l.asOf = asOf
	if counts != nil && counts.MeasuredAt.Before(asOf) {
		l.asOf = counts.MeasuredAt
	}
	l.partial = partial != nil || header.Get(find.HeaderPartial) != ""
	return l
}
