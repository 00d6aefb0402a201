package adstatus

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"html/template"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/webui"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// PagePath is the path of the status page for providers. A peer ID or CID may follow it.
const PagePath = "/provider/"

const (
	// firstLoadTimeout is how long the first load of the page waits for indexers. If an indexer has not responded by
	// then, the page names that indexer and makes the browser reload. The reload adds the waitQuery parameter, which
	// selects a longer timeout.
	firstLoadTimeout = 800 * time.Millisecond
	waitQuery        = "wait"

	maxQuery = 512
	maxLines = 10 // per list on the page
	maxText  = 300
)

//go:embed page.html
var pageHTML string

var pageTemplate = template.Must(template.New("provider").Funcs(template.FuncMap{
	"head": webui.Head, "copy": webui.Copy, "linked": linkIDs, "sentence": capitalize,
}).Parse(pageHTML))

// linkIDs returns s as HTML, with each peer ID and CID linked to its page. A multiaddr is styled like an ID.
func linkIDs(s string) template.HTML {
	html := webui.Text(s)
	if strings.HasPrefix(s, "/") {
		html = `<span class="id">` + webui.Address(s) + `</span>`
	}
	return template.HTML(text.ReplaceIDs(string(html), func(id string) string {
		return `<a class="id" href="./` + id + `">` +
			`<span class="brief">` + text.Short(id) + `</span><span class="whole">` + id + `</span></a>`
	}))
}

// capitalize capitalizes the first letter of text, which must not be empty.
func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// page tells storage providers whether the pool has indexed their advertisements.
type page struct {
	finder find.Finder
	source Prober
}

// NewPage serves the page for providers at PagePath.
func NewPage(finder find.Finder, source Prober) http.Handler {
	return &page{finder, source}
}

func (p *page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet, http.MethodPost) {
		return
	}
	query := strings.TrimSpace(strings.TrimPrefix(r.URL.Path, PagePath))
	if q := strings.TrimSpace(r.URL.Query().Get("q")); q != "" { // submitted through the search form
		w.Header().Set("Location", "./"+url.PathEscape(q[:min(len(q), maxQuery)])) // http.Redirect would make the path absolute
		w.WriteHeader(http.StatusSeeOther)
		return
	}
	report, status := Report{Title: "Is my advertisement indexed?"}, http.StatusOK
	var tried *attempt
	waits := false // an indexer has not answered yet
	if query != "" {
		if id, err := userinput.PeerID(query); err == nil && r.Method == http.MethodPost {
			tried = p.probe(r.Context(), id)
		}
		first, patience := r.Method != http.MethodPost && !r.URL.Query().Has(waitQuery), 2*queryTimeout
		if first {
			patience = firstLoadTimeout
		}
		ctx, cancel := context.WithTimeout(r.Context(), patience)
		defer cancel()
		report, status = Explain(ctx, p.finder, p.source, query)
		if report.missing != "" {
			report.Partial = partialNotice + "." // the page is public, and an indexer may serve its admin API at the same address
		}
		if first && (report.missing != "" || status == http.StatusServiceUnavailable) {
			waits = true
			w.Header().Set("Refresh", "0; url=?"+waitQuery)
		}
	}
	var out bytes.Buffer
	_ = pageTemplate.Execute(&out, struct {
		Report
		Query      string
		Forwarding string
		Waits      bool
		Mood       mood
		Tried      *attempt
		Chart      template.HTML
		Top        template.HTML
		Script     template.JS
	}{
		report, query, selection.ForwardingNotice(p.finder), waits, report.mood, tried, drawIndexTimes(report.indexTimes, time.Now()),
		webui.Top(PagePath, webui.Frontend...), webui.CopyJS,
	}) // cannot fail: the output is a buffer, and all fields exist
	webui.SetHeaders(w.Header(), webui.CopyJS)
	w.WriteHeader(status)
	_, _ = w.Write(out.Bytes())
}

// attempt is the result of probing a publisher.
type attempt struct {
	mood
	Text string
}

var (
	isReached  = mood{"ok", "Reachable", http.StatusOK}
	isNotTried = mood{"warn", "Not tested", http.StatusOK}
)

// probe asks an indexer to probe the publisher, and describes the result.
func (p *page) probe(ctx context.Context, id peer.ID) *attempt {
	found, err := p.source.Probe(ctx, id)
	switch {
	case errors.Is(err, ErrTooSoon), errors.Is(err, ErrNoAddress):
		return &attempt{isNotTried, capitalize(err.Error()) + "."}
	case err != nil:
		return &attempt{isNotTried, capitalize(noneAnswered) + "."}
	case found.OK:
		return &attempt{isReached, "An indexer has just tested the publisher, and can fetch its chain."}
	}
	return &attempt{isSilent, "An indexer has just tested the publisher. " + remedy(found.Problem)}
}

// An indexer reports the latency from announce to indexed for the last week, in periods of six hours.
const (
	indexPeriod  = 6 * time.Hour
	indexPeriods = 28
)

// indexTime holds the latest and the highest latency of one period, in seconds.
type indexTime struct {
	Start         time.Time
	Last, Longest float64
}

// addIndexTimes adds the latency of the newest advertisement, and the highest latency of the last week, to the report
// r. The list must be ordered newest first.
func (r *Report) addIndexTimes(times []indexTime) {
	if len(times) == 0 {
		return
	}
	r.indexTimes = times
	said, longest := text.Seconds(times[0].Last), 0.0
	for _, t := range times {
		if time.Since(t.Start) < indexPeriods*indexPeriod {
			longest = max(longest, t.Longest)
		}
	}
	if longest > times[0].Last {
		said += "; at most " + text.Seconds(longest) + " in the last week"
	}
	r.fact("from announce to indexed", said)
}

// drawIndexTimes returns a chart of the latencies in the week before now.
func drawIndexTimes(times []indexTime, now time.Time) template.HTML {
	longest := slices.Repeat([]float64{math.NaN()}, indexPeriods)
	thisPeriod := now.UTC().Truncate(indexPeriod)
	for _, t := range times {
		n := indexPeriods - 1 - int(thisPeriod.Sub(t.Start)/indexPeriod)
		if n < 0 || n >= indexPeriods {
			continue // older than a week, or a clock is wrong
		}
		longest[n] = t.Longest
	}
	return webui.Spark("longest time from announce to indexed, for each six-hour period of the last week", "s",
		indexPeriods*indexPeriod, 0, text.Seconds, longest)
}
