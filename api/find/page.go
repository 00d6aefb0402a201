package find

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/webui"
	"github.com/signpost-index/signpost/internal/content/protocols"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

//go:embed page.html
var pageHTML string

//go:embed check.js
var checkJS string

// pageTemplate renders the search page: the search form, the results, and examples of API requests.
var pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
	"head": webui.Head, "copy": webui.Copy, "address": webui.Address, "short": text.Short, "join": strings.Join,
}).Parse(pageHTML))

// exampleCID is the well-known empty UnixFS directory.
const exampleCID = "bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354"

// searchPage is the data for pageTemplate.
type searchPage struct {
	Frontend       bool
	Complete       bool // the server also has the page for providers, provider checks and delegated routing
	Version, Query string
	URL            string // base URL of this server
	Top            template.HTML
	Script         template.JS
	Answer         *pageAnswer   // nil if there is no query
	Size           *pageSize     // nil if unknown
	Multihashes    string        // the size of the index without replicas; empty if unknown
	Incomplete     string        // why the index lacks content; empty if no reason is known
	Forwarding     string        // see selection.Forwarder
	Overview       template.HTML // describes a complete index; empty if there is a query
	Browsing       bool          // the visitor has sorted or paged the overview, so the search box must not take the focus
	CID, Multihash string        // used in the examples; taken from the query if it is a CID
}

// pageAnswer is the outcome of a search.
type pageAnswer struct {
	Heading string
	Mood    string // status style from package webui; "" for a list of providers
	Text    string // explains the heading
	Retry   bool   // a retry may find more results
	Peer    bool   // the query is a peer ID
	Nowhere bool   // no indexer knows a provider

	// The remaining fields are set only if the query contains a valid CID.

	CID   cid.Cid
	Read  string // describes the CID's version, codec and hash function
	Below string // the path after the CID, which the lookup ignores
	Took  string // duration of the lookup; empty if it ended with an error

	Source  string // set if the results come from the fallback index
	Partial string // explains why results may be missing
	Rows    []pageRow
	LeftOut int // number of providers omitted from Rows

	truncated bool // the lookup omitted records
}

// servePage writes the search page, including the results if the request has a query.
func (h *handler) servePage(w http.ResponseWriter, r *http.Request) {
	p := searchPage{
		Frontend: h.cfg.Frontend, Complete: h.cfg.isComplete(), Version: h.cfg.Version,
		URL: "http://" + r.Host, Query: strings.TrimSpace(r.URL.Query().Get("q")),
		Top: webui.Top("/"), Script: webui.CopyJS + template.JS(checkJS), CID: exampleCID,
		Size: h.size.Get(struct{}{}, func(time.Time) *pageSize { return askSize(context.WithoutCancel(r.Context()), h.finder) }),
	}
	localOnly, _ := selection.ParseLocalOnly(r.URL.Query()) // the page ignores invalid parameters
	if !localOnly {
		p.Forwarding = selection.ForwardingNotice(h.finder)
	}
	if r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" {
		p.URL = "https://" + r.Host
	}
	if p.Complete {
		p.Top = webui.Top("/", webui.Frontend...)
	}
	index := webui.IndexOf(r)
	if index != nil {
		p.Incomplete = index.Incomplete()
	}
	status := http.StatusOK
	if p.Query != "" {
		p.Answer, status = h.search(r.Context(), p.Query, localOnly, p.Size)
		if p.Answer.CID.Defined() {
			p.CID = p.Answer.CID.String()
		}
	} else if index != nil {
		p.Overview = index.Overview(r)
		if n, known := index.Multihashes(); known {
			p.Multihashes = humanize.Comma(n)
		}
		p.Browsing = r.URL.Query().Has("sort")
	}
	p.Multihash = cid.MustParse(p.CID).Hash().B58String()
	var page bytes.Buffer
	_ = pageTemplate.Execute(&page, p) // cannot fail: it writes to memory and uses only existing fields
	webui.SetHeaders(w.Header(), p.Script)
	w.WriteHeader(status)
	_, _ = w.Write(page.Bytes())
}

// search looks up the CID or multihash in query, and returns the outcome and the HTTP status. The index statistics
// (size) may be nil.
func (h *handler) search(ctx context.Context, query string, localOnly bool, size *pageSize) (*pageAnswer, int) {
	c, below, err := ParseCID(query)
	if err == nil && zeroLength(c.Hash()) {
		err = fmt.Errorf("%q has a zero-length digest", query)
	}
	if err != nil {
		_, noPeer := userinput.PeerID(query)
		return &pageAnswer{Heading: "This is not a CID", Mood: "warn", Text: err.Error() + ".", Peer: noPeer == nil}, http.StatusBadRequest
	}
	a := &pageAnswer{CID: c, Read: strings.ReplaceAll(describe(c), "-", "\u2011"), Below: below}
	start := time.Now()
	found := h.answers.Collect(ctx, c.Hash(), selection.Query{LocalOnly: localOnly})
	results := found.Results
	a.Source = found.Source
	if found.Omitted == selection.Truncated {
		a.Partial = "There are more results than fit on a page."
		a.truncated = true
	}
	if found.Err != nil {
		return a, h.describeFailure(a, found.Err, results, size)
	}
	a.Took = text.Took(max(time.Since(start), 100*time.Microsecond)) // a shorter time could be shown as 0.0 ms
	if len(results) == 0 {
		a.Heading, a.Mood, a.Nowhere = "No provider is known", "idle", true
		return a, http.StatusNotFound
	}
	a.setResults(results, size)
	return a, http.StatusOK
}

// describeFailure handles a search that ended with an error. It fills in the pageAnswer with a description of the
// error, or with the partial results, and returns the HTTP status.
func (h *handler) describeFailure(a *pageAnswer, err error, results []ProviderResult, size *pageSize) int {
	var denied *DeniedError
	var partial *PartialError
	switch {
	case errors.As(err, &denied):
		h.metrics.denied.Inc()
		a.Heading, a.Mood = "Taken down", "idle"
		a.Text = "The operator of this server has blocked lookups of this content. Reason: " + cmp.Or(denied.Reason, "none given") + "."
		return http.StatusGone
	case errors.As(err, &partial) && len(results) > 0:
		a.Partial = "There may be more providers: " + describeMissing(partial) + "."
		a.setResults(results, size)
		return http.StatusOK
	case partial != nil && partial.Header() == selection.Incomplete:
		a.Heading, a.Mood, a.Nowhere = "Inconclusive", "warn", true
		a.Text = "No provider was found, but this index lacks some of the content of the index that it follows."
		return http.StatusServiceUnavailable
	case errors.Is(err, ErrUnavailable):
		a.Heading, a.Mood, a.Retry = "Inconclusive", "warn", true
		a.Text = "No provider was found, but " + describeMissing(partial) + ". Try again in a few seconds."
		return http.StatusServiceUnavailable
	}
	a.Heading, a.Mood, a.Retry = "Server error", "bad", true
	a.Text = "Try again later."
	return http.StatusInternalServerError
}

// describeMissing describes how many indexers did not respond. It omits their names because the page is public.
func describeMissing(partial *PartialError) string {
	if partial != nil && partial.Header() == selection.FallbackBackend {
		return "the fallback index, which may know more, did not answer"
	}
	if partial != nil && partial.Header() == selection.Overloaded {
		return "the index is overloaded, and did not search"
	}
	if partial == nil || len(partial.Missing) < 2 {
		return "an indexer that may know more did not answer"
	}
	return humanize.Comma(int64(len(partial.Missing))) + " indexers that may know more did not answer"
}

// setResults fills in the heading and the provider rows from results.
func (a *pageAnswer) setResults(results []ProviderResult, size *pageSize) {
	var advertised map[peer.ID]time.Time
	if size != nil {
		advertised = size.advertised
	}
	rows := pageRows(a.CID, results, advertised)
	if a.truncated {
		// A truncated answer takes records from the providers in round-robin order. A provider can therefore have lost
		// records only if it has the highest record count, or one record fewer.
		most := slices.MaxFunc(rows, func(a, b pageRow) int { return a.records - b.records }).records
		for i := range rows {
			rows[i].atLeast = rows[i].records >= most-1
		}
	}
	a.Heading = text.Count(len(rows), "provider") + summarizeProtocols(rows)
	a.Rows = rows[:min(len(rows), maxPageResults)]
	a.LeftOut = len(rows) - len(a.Rows)
}

// summarizeProtocols summarizes the number of providers per protocol, most common protocol first.
func summarizeProtocols(rows []pageRow) string {
	counts := make(map[string]int)
	for _, row := range rows {
		for _, word := range row.Protocols {
			counts[word]++
		}
	}
	words := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], strings.Compare(a, b)) })
	for n, word := range words {
		words[n] = fmt.Sprintf("%s by %s", humanize.Comma(int64(counts[word])), word)
	}
	switch {
	case len(words) == 0:
		return ""
	case len(rows) == 1:
		return ", by " + strings.Join(rows[0].Protocols, " and ")
	}
	return ": " + strings.Join(words, ", ")
}

// describe returns a description of the version, codec and hash function of c.
func describe(c cid.Cid) string {
	codec := map[uint64]string{cid.Raw: "raw block", cid.DagProtobuf: "file or directory (DAG-PB)",
		cid.DagCBOR: "DAG-CBOR", cid.DagJSON: "DAG-JSON"}[c.Type()]
	hash := multihash.Codes[c.Prefix().MhType]
	return fmt.Sprintf("CID version %d, %s, %s", c.Version(), cmp.Or(codec, fmt.Sprintf("codec %#x", c.Type())),
		cmp.Or(hash, fmt.Sprintf("hash %#x", c.Prefix().MhType)))
}

// The maximum number of providers, and of addresses per provider, that the search page shows.
const (
	maxPageResults = 100
	maxPageAddrs   = 8
)

// pageRow describes one provider on the search page.
type pageRow struct {
	ID         string
	Protocols  []string // display names
	Host       string   // host and port of the first address
	Addrs      []string
	More       int    // number of addresses not shown
	Gateway    string // URL of the content on the provider's gateway, or ""
	Advertised string // how long ago the provider's newest advertisement was indexed, or ""
	Checked    bool   // the provider offers a protocol that package blockcheck can check
	IsLocal    bool   // this index has one of the records itself, and so has a page about the provider

	records int
	atLeast bool // the provider may have more records than were counted
}

// Records returns the number of the provider's records.
func (row pageRow) Records() string {
	if row.atLeast {
		return humanize.Comma(int64(row.records)) + " or more"
	}
	return humanize.Comma(int64(row.records))
}

// pageRows returns one row for each provider of the CID c, in the order of the results. The map holds the time of each
// provider's newest advertisement, if known.
func pageRows(c cid.Cid, results []ProviderResult, advertised map[peer.ID]time.Time) (rows []pageRow) {
	rowOf := make(map[peer.ID]int)
	for _, r := range results {
		n, ok := rowOf[r.Provider.ID]
		if !ok {
			n = len(rows)
			rowOf[r.Provider.ID] = n
			rows = append(rows, newPageRow(r.Provider, advertised[r.Provider.ID]))
		}
		rows[n].records++
		rows[n].IsLocal = rows[n].IsLocal || r.Source == ""
		rows[n].addProtocols(c, r)
	}
	return rows
}

func newPageRow(info *peer.AddrInfo, advertised time.Time) pageRow {
	row := pageRow{ID: info.ID.String(), More: max(0, len(info.Addrs)-maxPageAddrs)}
	row.Addrs = text.All(info.Addrs[:len(info.Addrs)-row.More])
	if len(row.Addrs) > 0 {
		row.Host = row.Addrs[0]
		if u, err := httpath.ToURL(info.Addrs[0]); err == nil {
			row.Host = u.Host
		}
	}
	if !advertised.IsZero() {
		row.Advertised = humanize.Time(advertised)
	}
	return row
}

// addProtocols adds the retrieval protocols in r.Metadata to the row.
func (row *pageRow) addProtocols(c cid.Cid, r ProviderResult) {
	records, _ := metadata.Parse(r.Metadata)
	for _, record := range records {
		word := protocols.Name(record.Code)
		if slices.Contains(row.Protocols, word) {
			continue
		}
		row.Protocols = append(row.Protocols, word)
		row.Checked = row.Checked || record.Code == metadata.IPFSGatewayHTTP || record.Code == metadata.Bitswap
		if record.Code == metadata.IPFSGatewayHTTP {
			row.Gateway = gatewayURL(c, r.Provider.Addrs)
		}
	}
}

// gatewayURL returns the URL of the content c at the first HTTP address in addrs. The URL requests a format that every
// trustless gateway supports. gatewayURL returns "" if there is no HTTP address.
func gatewayURL(c cid.Cid, addrs []multiaddr.Multiaddr) string {
	gateways := httpath.Servers(addrs)
	if len(gateways) == 0 {
		return ""
	}
	u := gateways[0].JoinPath("ipfs", c.String())
	u.RawQuery = "format=car"
	if c.Type() == cid.Raw {
		u.RawQuery = "format=raw"
	}
	return u.String()
}

// The search page is public, so the index statistics that it shows are cached. statsLifetime is the cache lifetime, and
// statsTimeout is the timeout for refreshing the statistics.
const (
	statsLifetime = 10 * time.Second
	statsTimeout  = time.Second
)

// pageSize describes the size and freshness of the index. Unknown values are empty.
type pageSize struct {
	Entries    string
	Providers  string
	Newest     string // how long ago the newest advertisement was indexed
	IndexTime  string // time from an announce until the advertisement is indexed
	Partial    bool   // an indexer did not respond
	advertised map[peer.ID]time.Time
}

// askSize queries f for the index statistics. It returns nil on any error other than a partial result.
func askSize(ctx context.Context, f Finder) *pageSize {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	var infos []ProviderInfo
	var infosErr error
	var asked sync.WaitGroup
	asked.Go(func() { infos, infosErr = f.Providers(ctx) })
	stats, err := f.Stats(ctx)
	asked.Wait()
	var partial *PartialError
	if err := errors.Join(err, infosErr); err != nil && !errors.As(err, &partial) {
		return nil
	}
	size := &pageSize{
		Entries: humanize.Comma(stats.EntriesEstimate), Providers: humanize.Comma(int64(len(infos))),
		Partial: partial != nil, advertised: make(map[peer.ID]time.Time, len(infos)),
	}
	if stats.IndexSeconds > 0 {
		size.IndexTime = text.Seconds(stats.IndexSeconds)
	}
	var newest time.Time
	for _, info := range infos {
		size.advertised[info.AddrInfo.ID] = info.LastAdvertisementTime
		if info.LastAdvertisementTime.After(newest) {
			newest = info.LastAdvertisementTime
		}
	}
	if !newest.IsZero() {
		size.Newest = humanize.Time(newest)
	}
	return size
}
