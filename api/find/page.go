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

	"github.com/signpost-index/signpost/api/internal/answer"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/httpath"
	"github.com/signpost-index/signpost/internal/look"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/userinput"
)

//go:embed page.html
var pageHTML string

//go:embed check.js
var checkJS string

// pageTemplate is the search page: a question, its answer, and how programs ask.
var pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
	"head": look.Head, "copy": look.Copy, "address": look.Address, "short": text.Short, "join": strings.Join,
}).Parse(pageHTML))

// exampleCID is the well-known empty UnixFS directory.
const exampleCID = "bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354"

// searchPage is what the template gets.
type searchPage struct {
	Frontend       bool
	Version, Query string
	URL            string // of this server
	Top            template.HTML
	Script         template.JS
	Answer         *pageAnswer // nil: nothing was asked
	Size           *pageSize   // nil: not known
	CID, Multihash string      // in the examples: what was asked for, if it was a CID
}

// pageAnswer is what a search came to.
type pageAnswer struct {
	Heading string
	Mood    string // how look shows it; "" for a list of providers
	Text    string // what it means
	Retry   bool   // a later try may find more
	Peer    bool   // a peer ID was typed
	Nowhere bool   // no indexer knows a provider

	// What follows is set if a CID was understood.

	CID   cid.Cid
	Read  string // what the CID says
	Below string // the path below it, which is not looked up
	Took  string // empty: there is no answer

	Partial string // which results may be missing
	Rows    []pageRow
	LeftOut int // providers for which there is no row
}

// servePage writes the search page, with an answer if a CID is searched.
func (h *handler) servePage(w http.ResponseWriter, r *http.Request) {
	p := searchPage{
		Frontend: h.cfg.Frontend, Version: h.cfg.Version, URL: "http://" + r.Host, Query: strings.TrimSpace(r.URL.Query().Get("q")),
		Top: look.Top("/"), Script: look.CopyJS + template.JS(checkJS), CID: exampleCID, Size: h.size.Get(struct{}{}, func(time.Time) *pageSize { return askSize(context.WithoutCancel(r.Context()), h.finder) }),
	}
	if r.TLS != nil {
		p.URL = "https://" + r.Host
	}
	if p.Frontend {
		p.Top = look.Top("/", look.Frontend...)
	}
	status := http.StatusOK
	if p.Query != "" {
		p.Answer, status = h.search(r.Context(), p.Query, p.Size)
		if p.Answer.CID.Defined() {
			p.CID = p.Answer.CID.String()
		}
	}
	p.Multihash = cid.MustParse(p.CID).Hash().B58String()
	var page bytes.Buffer
	_ = pageTemplate.Execute(&page, p) // into memory, over fields that are there: no error
	look.SetHeaders(w.Header(), p.Script)
	w.WriteHeader(status)
	_, _ = w.Write(page.Bytes())
}

// search looks a CID or multihash up, for people. size may be nil.
func (h *handler) search(ctx context.Context, query string, size *pageSize) (*pageAnswer, int) {
	c, below, err := ParseCID(query)
	if err == nil && zeroLength(c.Hash()) {
		err = fmt.Errorf("%q is a hash of no length", query)
	}
	if err != nil {
		_, noPeer := userinput.PeerID(query)
		return &pageAnswer{Heading: "This is not a CID", Mood: "warn", Text: err.Error() + ".", Peer: noPeer == nil}, http.StatusBadRequest
	}
	a := &pageAnswer{CID: c, Read: strings.ReplaceAll(describe(c), "-", "\u2011"), Below: below}
	start := time.Now()
	results, full, err := answer.Gather(h.finder.Find(ctx, c.Hash()), new(Budget).Take)
	if err != nil {
		return a, h.incomplete(a, err, results, size)
	}
	if full {
		a.Partial = "There are more results than fit on a page."
	}
	a.Took = text.Took(time.Since(start))
	if len(results) == 0 {
		a.Heading, a.Mood, a.Nowhere = "No provider is known", "idle", true
		return a, http.StatusNotFound
	}
	a.list(results, size)
	return a, http.StatusOK
}

// incomplete says what an error means that ended a search, and returns the page's status.
func (h *handler) incomplete(a *pageAnswer, err error, results []ProviderResult, size *pageSize) int {
	var denied *DeniedError
	var partial *PartialError
	switch {
	case errors.As(err, &denied):
		h.metrics.denied.Inc()
		a.Heading, a.Mood = "Taken down", "idle"
		a.Text = "The operator of this server has it answer nothing for this content. Reason: " + cmp.Or(denied.Reason, "none is given") + "."
		return http.StatusGone
	case errors.As(err, &partial) && len(results) > 0:
		a.Partial = "There may be more providers: " + missing(partial) + "."
		a.list(results, size)
		return http.StatusOK
	case errors.Is(err, ErrUnavailable):
		a.Heading, a.Mood, a.Retry = "Not decided", "warn", true
		a.Text = "No provider was found, but " + missing(partial) + ". Try again in a few seconds."
		return http.StatusServiceUnavailable
	}
	a.Heading, a.Mood, a.Retry = "This server failed", "bad", true
	a.Text = "Try again later."
	return http.StatusInternalServerError
}

// missing counts the indexers that did not answer. Their names are no business of readers.
func missing(partial *PartialError) string {
	if partial == nil || len(partial.Missing) < 2 {
		return "an indexer that may know more did not answer"
	}
	return humanize.Comma(int64(len(partial.Missing))) + " indexers that may know more did not answer"
}

// list shows the providers of results.
func (a *pageAnswer) list(results []ProviderResult, size *pageSize) {
	var advertised map[peer.ID]time.Time
	if size != nil {
		advertised = size.advertised
	}
	rows := pageRows(a.CID, Merge(results), advertised)
	a.Heading = text.Count(len(rows), "provider") + offers(rows)
	a.Rows = rows[:min(len(rows), maxPageResults)]
	a.LeftOut = len(rows) - len(a.Rows)
}

// offers counts providers by protocol, the most frequent first.
func offers(rows []pageRow) string {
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

// describe names what a CID says of its content: how it is encoded and hashed.
func describe(c cid.Cid) string {
	codec := map[uint64]string{cid.Raw: "raw block", cid.DagProtobuf: "file or directory (DAG-PB)", cid.DagCBOR: "DAG-CBOR", cid.DagJSON: "DAG-JSON"}[c.Type()]
	hash := multihash.Codes[c.Prefix().MhType]
	return fmt.Sprintf("CID version %d, %s, %s", c.Version(), cmp.Or(codec, fmt.Sprintf("codec %#x", c.Type())), cmp.Or(hash, fmt.Sprintf("hash %#x", c.Prefix().MhType)))
}

// Bounds of what the search page shows of an answer.
const (
	maxPageResults = 100
	maxPageAddrs   = 8
)

// pageRow is a provider on the search page.
type pageRow struct {
	ID         string
	Protocols  []string // in words
	Host       string   // of the first address, with its port
	Addrs      []string
	More       int    // addresses not shown
	Gateway    string // URL at which the provider's gateway has the content, or ""
	Advertised string // how long ago the provider's newest advertisement was indexed, or ""
	Checked    bool   // internal/reach can ask the provider for the content
}

// protocolWords are the names that people know.
var protocolWords = map[metadata.Code]string{
	metadata.Bitswap:             "Bitswap",
	metadata.GraphsyncFilecoinV1: "Graphsync",
	metadata.IPFSGatewayHTTP:     "HTTP",
	metadata.FilecoinPieceHTTP:   "Filecoin pieces",
}

// pageRows are the providers of c, by merged results. advertised has the time of each provider's
// newest advertisement, where it is known.
func pageRows(c cid.Cid, results []ProviderResult, advertised map[peer.ID]time.Time) (rows []pageRow) {
	for n, r := range results {
		if n == 0 || results[n-1].Provider.ID != r.Provider.ID {
			rows = append(rows, newPageRow(r.Provider, advertised[r.Provider.ID]))
		}
		rows[len(rows)-1].serves(c, r)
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

// serves adds the protocols of a result.
func (row *pageRow) serves(c cid.Cid, r ProviderResult) {
	records, _ := metadata.Parse(r.Metadata)
	for _, record := range records {
		word, known := protocolWords[record.Code]
		if !known {
			word = fmt.Sprintf("protocol %#x", uint64(record.Code))
		}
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

// gatewayURL is where a gateway at one of the addresses has the content of c, in a form
// that every trustless gateway gives. It is "" if no address is one of HTTP.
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

// The search page is public, so it shows the same size of the index for a while. A request
// waits for the size no longer than sizeWithin.
const (
	sizeFor    = 10 * time.Second
	sizeWithin = time.Second
)

// pageSize is how much is in the index, and how fresh it is. What is not known is empty.
type pageSize struct {
	Entries    string
	Providers  string
	Newest     string // how long ago the newest advertisement was indexed
	IndexTime  string // how long that takes from an announce on
	Partial    bool   // an indexer did not answer
	advertised map[peer.ID]time.Time
}

// askSize is nil if no answer comes.
func askSize(ctx context.Context, f Finder) *pageSize {
	ctx, cancel := context.WithTimeout(ctx, sizeWithin)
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
