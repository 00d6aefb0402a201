// Package page is the pool page: what is wrong in a pool, its indexers, publishers and
// load, and what happened, for people with a browser.
//
//	Config.Pool, Charts ──▶ see ─┐
//	Config.Publisher, Find ──────┼─▶ templates ─▶ GET /            the page
//	Config.Events ───────────────┘           └──▶ GET /?part=live  what of it changes
//
// The page is whole without scripts, and then loads itself anew. With them it asks
// every two seconds for the part that changes and replaces what differs from before.
// It needs nothing but its own two addresses, and lets a browser run nothing else. What
// others wrote is text in it.
//
// Each section of the page is a template in a file of its name. A new section is a new
// file, and a line in the template "live".
//
// The page does not decide who may act: a button asks the operator's API, which lets the
// request in or not.
package page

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
	"github.com/signpost-index/signpost/internal/look"
	"github.com/signpost-index/signpost/internal/userinput"
)

// Bounds of the page: how many nodes one shows, how many pages are made at once, and
// how long a request waits for its turn.
const (
	NodesShown = 50
	maxMaking  = 4
	turnWithin = 2 * time.Second
	maxName    = 200 // bytes of a publisher's ID in the address
	leastPart  = 4   // characters of what is searched for
)

// Access is what a reader may do.
type Access int

const (
	// ReadOnly: nothing can be done from here.
	ReadOnly Access = iota
	// AskToken: something can, with the token of the admin API.
	AskToken
	// Operate: the request had what it takes.
	Operate
)

// Config of a page.
type Config struct {
	Access Access
	// Pool is the pool as it is now. It is called for each page and part, and may
	// return the same value often; it is not changed.
	Pool func() *Pool
	// Publisher is what is known of one publisher, or nil if nothing is.
	Publisher func(peer.ID) *Detail
	// Find has publishers with a text in their name, or in that of an indexer that has them, and
	// reports whether there are more. Events has the events about an indexer or publisher that a text names. Chart
	// has that of the pool, or of an indexer by its admin URL, with a name. Each may be nil.
	Find   func(part string) (found []Publisher, more bool)
	Events func(about string) []Event
	Chart  func(name string) Chart
	// Deprecated: use Chart.
	Charts func(adminURL string) Charts
	// History has the states that an indexer was in, the newest first. It may be nil.
	History func(peer.ID) []Turn
}

//go:embed *.html
var files embed.FS

//go:embed page.js
var pageJS string

var (
	pageTemplate = template.Must(template.New("page").Funcs(words).ParseFS(files, "*.html"))
	script       = template.JS(pageJS)
	head         = look.Head("Signpost pool")
	top          = look.Top("", look.Link{URL: "#nodes", Text: "Indexers"}, look.Link{URL: "#publishers", Text: "Publishers"}, look.Link{URL: "#moves", Text: "Moves"}, look.Link{URL: "#events", Text: "Events"})
)

// shown is what the templates get.
type shown struct {
	cfg    Config
	Access Access
	Pool   *Pool
	Nodes  []Node // all, by need
	Shown  []Node // of this page
	Page   int    // from 1
	Pages  int

	Publisher string // that is asked for
	Problem   string // with that
	Detail    *Detail
	Found     []Publisher // with that in a name
	MoreFound bool

	Recalled peer.ID // whose history is asked for
	Turns    []Turn

	About  string // that events are asked about
	Events []Event

	Head, Top template.HTML
	JS        template.JS
}

// Handler serves the page at the root. People who ask for any other path are led there.
func Handler(cfg Config) http.Handler {
	turns := semaphore.NewWeighted(maxMaking)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" && !strings.Contains(r.Header.Get("Accept"), "text/html") {
			http.NotFound(w, r)
			return
		}
		if !api.Method(w, r, http.MethodGet) {
			return
		}
		if r.URL.Path != "/" {
			look.SetHeaders(w.Header())
			w.WriteHeader(http.StatusNotFound)
			_ = pageTemplate.ExecuteTemplate(w, "lost", shown{Head: head, Top: look.Top(r.URL.Path, look.Link{URL: "/", Text: "Pool"})})
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), turnWithin)
		defer cancel()
		if turns.Acquire(ctx, 1) != nil {
			w.Header().Set("Retry-After", "5")
			api.Error(w, http.StatusServiceUnavailable, "too many concurrent requests for this page")
			return
		}
		defer turns.Release(1)
		q := r.URL.Query()
		s, status := see(cfg, q)
		name := "page"
		if q.Get("part") == "live" {
			name, status = "live", http.StatusOK // else a browser would report it each time
		}
		var body bytes.Buffer
		// A template that parsed, over values of ours, into memory: no error.
		_ = pageTemplate.ExecuteTemplate(&body, name, s)
		look.SetHeaders(w.Header(), script)
		w.Header().Set("Vary", "Authorization")
		w.WriteHeader(status)
		_, _ = w.Write(body.Bytes())
	})
}

// see is what a reader sees who asked with q.
func see(cfg Config, q url.Values) (*shown, int) {
	s := &shown{cfg: cfg, Access: cfg.Access, Pool: cfg.Pool(), Head: head, Top: top, JS: script}
	s.Nodes = byNeed(s.Pool.Nodes)
	s.Pages = max(1, (len(s.Nodes)+NodesShown-1)/NodesShown)
	s.Page, _ = strconv.Atoi(q.Get("page"))
	s.Page = min(max(s.Page, 1), s.Pages)
	first := (s.Page - 1) * NodesShown
	s.Shown = s.Nodes[first:min(first+NodesShown, len(s.Nodes))]
	if id, err := userinput.PeerID(asked(q, "history")); err == nil && cfg.History != nil {
		s.Recalled, s.Turns = id, cfg.History(id)
	}
	s.Events = s.Pool.Events
	s.About = asked(q, "about")
	if id, err := userinput.PeerID(s.About); err == nil {
		s.About = id.String() // events are searched by the base58 form
	}
	if s.About != "" && cfg.Events != nil {
		s.Events = cfg.Events(s.About)
	}
	if s.Publisher = asked(q, "publisher"); s.Publisher != "" {
		return s, s.search()
	}
	return s, http.StatusOK
}

func asked(q url.Values, key string) string {
	return api.PlainText(strings.TrimSpace(q.Get(key)), maxName)
}

// search looks up the publisher that is asked for, by its peer ID or a part of it.
func (s *shown) search() (status int) {
	id, err := userinput.PeerID(s.Publisher)
	if err != nil && len(s.Publisher) >= leastPart && s.cfg.Find != nil {
		if s.Found, s.MoreFound = s.cfg.Find(s.Publisher); len(s.Found) == 0 {
			s.Problem = "No publisher or indexer matches the search."
			return http.StatusNotFound
		}
		if id = s.Found[0].ID; s.MoreFound || s.Found[len(s.Found)-1].ID != id {
			return http.StatusOK
		}
	} else if err != nil {
		s.Problem = "That is not a peer ID. To search, enter at least four characters of a name or peer ID."
		return http.StatusBadRequest
	}
	if s.Detail = s.cfg.Publisher(id); s.Detail == nil {
		s.Problem = "No indexer has this publisher, and no announce from it has arrived."
		return http.StatusNotFound
	}
	return http.StatusOK
}

// part is a part of the page, for the template that shows it.
type part struct {
	*shown
	It any
}

// With is it as a part of the page.
func (s *shown) With(it any) part { return part{s, it} }

// Line draws the chart with a name. What says what it shows, and unit of what its values are: "s",
// "%" or, if they are numbers, "".
func (s *shown) Line(name, what, unit string) template.HTML {
	if s.cfg.Chart == nil {
		return ""
	}
	c, whole := s.cfg.Chart(name), 0.0
	if unit == "%" {
		whole = 100
	}
	return look.Spark(what+" over the last "+span(c.Over), unit, c.Over, whole, func(v float64) string { return figure(v, unit) }, c.Values)
}
