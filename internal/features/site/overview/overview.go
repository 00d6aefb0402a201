// Package overview renders the part of the home page that describes a complete index: where it accepts announces, which
// other indexes it follows, and a sortable, paged table of its providers.
//
// The page is public, so the cost of a request does not depend on the number of providers. All visitors share one
// sorted listing (listing.go), and a request renders only one page of it. Nothing is computed while nobody visits.
package overview

import (
	"context"
	_ "embed"
	"fmt"
	"html/template"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/webui"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

const (
	rowsPerPage = 25
	// staleAfter is the age from which the page states how old its table is.
	staleAfter = time.Minute
)

//go:embed overview.html
var overviewHTML string

var overviewTemplate = template.Must(template.New("overview").Funcs(template.FuncMap{
	"copy": webui.Copy, "address": webui.Address, "short": text.Short, "join": strings.Join, "ago": humanize.Time,
	"comma": func(n int) string { return humanize.Comma(int64(n)) },
}).Parse(overviewHTML))

// Config describes the index. Providers and Counts are required.
type Config struct {
	// Providers lists the providers. It may return a result together with a *find.PartialError.
	Providers func(context.Context) ([]find.ProviderInfo, error)
	// Counts supplies the sizes and protocols of the providers. It has the contract of the argument of metering.Handler.
	Counts func(context.Context, http.Header) (*metering.Report, error)
	// Denylist hides the providers that it denies entirely. It may be nil.
	Denylist *deny.List
	// Follows returns the URLs of the indexes that the site follows. The page shows only their number. It may be nil.
	Follows func() []string
	// Shortfall returns why the index lacks content. It must not block, and may be nil.
	Shortfall func() judge.Shortfall

	// AnnouncesHere is true if the site accepts announces at the origin of the page.
	AnnouncesHere bool
	// AnnounceAddr is the address of a separate listener of this process that accepts announces. It may be nil.
	AnnounceAddr net.Addr
}

// Handler adds the overview to requests for the home page, and passes all requests to next.
func Handler(cfg Config, next http.Handler) http.Handler {
	d := &description{cfg: cfg, listings: &listingCache{cfg: cfg}}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" && r.URL.Path != "/index.html" {
			next.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, webui.WithIndex(r, d))
	})
}

// description implements webui.Index.
type description struct {
	cfg      Config
	listings *listingCache
}

func (d *description) Overview(r *http.Request) template.HTML {
	return render(d.cfg, d.listings.current(), r)
}

func (d *description) Multihashes() (n int64, known bool) {
	l := d.listings.current()
	if l == nil {
		return 0, false
	}
	return l.multihashes, !l.uncounted
}

func (d *description) Incomplete() string {
	if d.cfg.Shortfall == nil {
		return ""
	}
	return strings.Join(d.cfg.Shortfall().Sentences(), " ")
}

// view is the data for overviewTemplate.
type view struct {
	Announce string // empty if unknown
	Follows  string // the number of followed indexes, whose URLs may be secret; empty if there are none
	Table    *table // nil until the providers have been listed once
}

func render(cfg Config, l *listing, r *http.Request) template.HTML {
	v := view{Announce: announceURL(cfg, r)}
	if cfg.Follows != nil {
		v.Follows = countIndexes(len(cfg.Follows()))
	}
	if l != nil {
		v.Table = newTable(l, r.URL.Query())
	}
	var out strings.Builder
	_ = overviewTemplate.Execute(&out, v) // cannot fail: it writes to memory and uses only existing fields
	return template.HTML(out.String())
}

func countIndexes(n int) string {
	switch n {
	case 0:
		return ""
	case 1:
		return "1 other index"
	}
	return fmt.Sprint(n, " other indexes")
}

// table is one page of a listing.
type table struct {
	Headers            []header
	Rows               []*row
	First, Last, Total int       // First and Last are the 1-based positions of the rows shown
	Previous, Next     string    // URLs of the adjacent pages; empty if there is none
	Partial, Uncounted bool      // see listing
	AsOf               time.Time // zero if the listing is recent
}

// header is the heading of a column.
type header struct {
	Title, Class string
	URL          string // sorts by the column, or reverses the order if the table is already sorted by it
	Sorted       string // the value of aria-sort; empty if the table is sorted by another column
}

// newTable returns the page of l that the parameters sort, order and page select. It replaces invalid values with the
// nearest valid ones, because the listing may have shrunk since a link was created.
func newTable(l *listing, query url.Values) *table {
	sortBy := slices.IndexFunc(columns, func(c column) bool { return c.key == query.Get("sort") })
	if sortBy < 0 {
		sortBy = defaultColumn
	}
	order := query.Get("order")
	descending := order == "desc" || order != "asc" && columns[sortBy].descending
	rows := l.sorted[sortBy]
	pages := max(1, (len(rows)+rowsPerPage-1)/rowsPerPage)
	page, _ := strconv.Atoi(query.Get("page"))
	page = min(max(page, 1), pages)

	t := &table{Total: len(rows), Partial: l.partial, Uncounted: l.uncounted}
	t.First = (page-1)*rowsPerPage + 1
	t.Last = min(page*rowsPerPage, len(rows))
	for n := t.First - 1; n < t.Last; n++ {
		if descending {
			t.Rows = append(t.Rows, rows[len(rows)-1-n])
		} else {
			t.Rows = append(t.Rows, rows[n])
		}
	}
	for n, c := range columns {
		h := header{Title: c.title, Class: c.key, URL: pageURL(c, c.descending, 1)}
		if n == sortBy {
			h.URL = pageURL(c, !descending, 1)
			h.Sorted = "ascending"
			if descending {
				h.Sorted = "descending"
			}
		}
		t.Headers = append(t.Headers, h)
	}
	if page > 1 {
		t.Previous = pageURL(columns[sortBy], descending, page-1)
	}
	if page < pages {
		t.Next = pageURL(columns[sortBy], descending, page+1)
	}
	if time.Since(l.asOf) >= staleAfter {
		t.AsOf = l.asOf
	}
	return t
}

func pageURL(sortBy column, descending bool, page int) string {
	query := url.Values{"sort": {sortBy.key}, "order": {"asc"}}
	if descending {
		query.Set("order", "desc")
	}
	if page > 1 {
		query.Set("page", strconv.Itoa(page))
	}
	return "./?" + query.Encode() + "#providers"
}
