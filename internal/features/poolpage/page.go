// Package poolpage renders the pool page, the assigner's web UI. It shows the pool's problems, indexers, publishers, load
// and events.
//
//	Config.Pool, Chart ──────────┐
//	Config.Publisher, Find ──────┼─▶ templates ─▶ GET /            the page
//	Config.Events ───────────────┘           └──▶ GET /?part=live  its dynamic part
//
// The page works without JavaScript, by reloading itself. With JavaScript, it fetches the dynamic part every two
// seconds and replaces the elements that have changed. It loads no external resources, and its security policy permits
// no other scripts. All text from other sources is escaped.
//
// Each section of the page is a template in a file of the same name. To add a section, add a file and a line in the
// template "live".
//
// The page does not authorize actions. Its buttons call the operator API, which does.
package poolpage

import (
	"bytes"
	"context"
	"embed"
	"html/template"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/semaphore"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/webui"
)

// These constants limit the number of indexers per page, the number of concurrent renderings, and how long a request
// waits to be rendered.
const (
	NodesShown      = 50
	maxRenders      = 4
	renderWait      = 2 * time.Second
	maxName         = 200 // maximum length of a query parameter
	minSearchLength = 4   // minimum length of a search term
)

// Access is the permission level of the page's viewer.
type Access int

const (
	// ReadOnly means that no actions are available.
	ReadOnly Access = iota
	// AskToken means that actions are available once the viewer enters an admin token.
	AskToken
	// Operate means that the request is authorized for actions.
	Operate
)

// Config supplies the data of a page.
type Config struct {
	Access Access
	// Pool returns the current state of the pool. It is called for every request, and may return a cached value. The
	// page does not modify it.
	Pool func() *Pool
	// Publisher returns the details of a publisher, or nil if it is unknown.
	Publisher func(peer.ID) *Detail
	// Find, Events and Chart each may be nil.
	//
	// Find searches for publishers by a substring of their own name or of their indexer's name. Its second result is
	// true if there are more matches than it returns.
	//
	// Events returns the events about the indexers or publishers that match a search text.
	//
	// Chart returns the named chart. The names of an indexer's charts start with its admin URL.
	Find   func(part string) (found []Publisher, more bool)
	Events func(about string) []Event
	Chart  func(name string) Chart
	// History returns an indexer's state history, newest first. It may be nil.
	History func(peer.ID) []Turn
	// Largest returns the providers that take the most space, the largest first. It may be nil.
	Largest func() []admin.ProviderSize
	// Advice says how the reader of the page runs commands.
	Advice advice.Setup
}

//go:embed *.html
var files embed.FS

//go:embed page.js
var pageJS string

var (
	pageTemplate = template.Must(template.New("page").Funcs(templateFuncs).ParseFS(files, "*.html"))
	script       = template.JS(pageJS)
	head         = webui.Head("Signpost pool")
)

// navigation returns the header of the page.
func (s *pageData) navigation() template.HTML {
	links := []webui.Link{{URL: "#nodes", Text: s.RowTitle + "s"}, {URL: "#publishers", Text: "Publishers"}}
	if s.ShowsMoves() {
		links = append(links, webui.Link{URL: "#moves", Text: "Moves"})
	}
	return webui.Top("", append(links, webui.Link{URL: "#events", Text: "Events"})...)
}

// ShowsMoves reports whether the page has a section for moves. A single indexer needs it only while it lists something.
func (s *pageData) ShowsMoves() bool {
	p := s.Pool
	return len(p.Nodes) != 1 || len(p.Tasks) > 0 || len(p.Steps) > 0 || len(p.Next) > 0
}

// pageData holds the data that is passed to the templates.
type pageData struct {
	cfg    Config
	reader advice.Setup // completes suggested commands
	Access Access
	Pool   *Pool
	Nodes  []Node // all indexers, with those that need attention first
	Shown  []Node // the indexers on this page
	Page   int    // starts at 1
	Pages  int

	Daemons  daemonLayout
	RowTitle string // what a row of the table of indexers stands for

	Publisher string // the publisher search term
	Problem   string // why the search failed
	Detail    *Detail
	Found     []Publisher // the publishers that match the search
	MoreFound bool

	Largest []admin.ProviderSize // nil unless the viewer is an operator

	Recalled peer.ID // the indexer whose history was requested
	Turns    []Turn

	About  string // the event search term
	Events []Event

	Head, Top template.HTML
	JS        template.JS
}

// Handler serves the page at the root path. Other paths return 404, with a link to the page for browsers.
func Handler(cfg Config) http.Handler {
	renders := semaphore.NewWeighted(maxRenders)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" && !strings.Contains(r.Header.Get("Accept"), "text/html") {
			http.NotFound(w, r)
			return
		}
		if !api.Method(w, r, http.MethodGet) {
			return
		}
		if r.URL.Path != "/" {
			webui.SetHeaders(w.Header())
			w.WriteHeader(http.StatusNotFound)
			_ = pageTemplate.ExecuteTemplate(w, "lost", pageData{
				Head: head,
				Top:  webui.Top(r.URL.Path, webui.Link{URL: "/", Text: "Pool"}),
			})
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), renderWait)
		defer cancel()
		if renders.Acquire(ctx, 1) != nil {
			w.Header().Set("Retry-After", "5")
			api.Error(w, http.StatusServiceUnavailable, "too many concurrent requests for this page")
			return
		}
		defer renders.Release(1)
		q := r.URL.Query()
		s, status := templateData(cfg, q)
		s.reader = cfg.Advice.ForPage(r.Header)
		name := "page"
		if q.Get("part") == "live" {
			name, status = "live", http.StatusOK // with an error status, the browser would log an error at every refresh
		}
		var body bytes.Buffer
		// This cannot fail: the template has been parsed, the data has known types, and the output is in memory.
		_ = pageTemplate.ExecuteTemplate(&body, name, s)
		webui.SetHeaders(w.Header(), script)
		w.Header().Set("Vary", "Authorization")
		w.WriteHeader(status)
		_, _ = w.Write(body.Bytes())
	})
}

// templateData returns the template data and the HTTP status for the query q.
func templateData(cfg Config, q url.Values) (*pageData, int) {
	s := &pageData{cfg: cfg, Access: cfg.Access, Pool: cfg.Pool(), Head: head, JS: script, RowTitle: "Indexer"}
	s.Daemons = layOutDaemons(s.Pool)
	if s.Daemons.HasMachines() {
		s.RowTitle = "Machine"
	}
	if cfg.Largest != nil {
		s.Largest = cfg.Largest()
	}
	s.Top = s.navigation()
	s.Nodes = byUrgency(s.Pool.Nodes)
	s.Pages = max(1, (len(s.Nodes)+NodesShown-1)/NodesShown)
	s.Page, _ = strconv.Atoi(q.Get("page"))
	s.Page = min(max(s.Page, 1), s.Pages)
	first := (s.Page - 1) * NodesShown
	s.Shown = s.Nodes[first:min(first+NodesShown, len(s.Nodes))]
	if id, err := userinput.PeerID(queryValue(q, "history")); err == nil && cfg.History != nil {
		s.Recalled, s.Turns = id, cfg.History(id)
	}
	s.Events = s.Pool.Events
	s.About = queryValue(q, "about")
	if id, err := userinput.PeerID(s.About); err == nil {
		s.About = id.String() // events are searched by the base58 form
	}
	if s.About != "" && cfg.Events != nil {
		s.Events = cfg.Events(s.About)
	}
	s.Publisher = queryValue(q, "publisher")
	if s.Publisher != "" {
		return s, s.search()
	}
	return s, http.StatusOK
}

func queryValue(q url.Values, key string) string {
	return api.PlainText(strings.TrimSpace(q.Get(key)), maxName)
}

// search looks up the requested publisher by its peer ID or a substring.
func (s *pageData) search() (status int) {
	id, err := userinput.PeerID(s.Publisher)
	if err != nil && len(s.Publisher) >= minSearchLength && s.cfg.Find != nil {
		s.Found, s.MoreFound = s.cfg.Find(s.Publisher)
		if len(s.Found) == 0 {
			s.Problem = "No publisher or indexer matches the search."
			return http.StatusNotFound
		}
		id = s.Found[0].ID
		if s.MoreFound || s.Found[len(s.Found)-1].ID != id {
			return http.StatusOK
		}
	} else if err != nil {
		s.Problem = "That is not a peer ID. To search, enter at least four characters of a name or peer ID."
		return http.StatusBadRequest
	}
	s.Detail = s.cfg.Publisher(id)
	if s.Detail == nil {
		s.Problem = "No indexer has this publisher, and no announce from it has arrived."
		return http.StatusNotFound
	}
	return http.StatusOK
}

// sectionData holds the data for the template of one section of the page.
type sectionData struct {
	*pageData
	It any
}

// With pairs its argument with the page's data, so that both can be passed to a section's template.
func (s *pageData) With(it any) sectionData { return sectionData{s, it} }

// Line draws the named chart. The unit is "s", "%", or "" for plain numbers.
func (s *pageData) Line(name, description, unit string) template.HTML {
	if s.cfg.Chart == nil {
		return ""
	}
	c, whole := s.cfg.Chart(name), 0.0
	if unit == "%" {
		whole = 100
	}
	format := func(v float64) string { return figure(v, unit) }
	return webui.Spark(description+" over the last "+formatDuration(c.Over), unit, c.Over, whole, format, c.Values)
}
