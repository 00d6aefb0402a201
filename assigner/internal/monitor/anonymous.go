package monitor

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/poolpage"
)

// AnonymousHandler returns the handler for the pool page of the public listener. That page has the fields in public.go,
// but neither admin addresses nor instructions for operators. It calls the indexers "indexer 1", "indexer 2" and so on,
// in pool order.
func (mon *Monitor) AnonymousHandler() http.Handler {
	return poolpage.Handler(poolpage.Config{
		Access:    poolpage.ReadOnly,
		Pool:      func() *poolpage.Pool { return mon.anonymousView().pool },
		Publisher: func(id peer.ID) *poolpage.Detail { return anonymousCopy(mon.anonymousView(), mon.publisher(id, false)) },
		Find: func(query string) ([]poolpage.Publisher, bool) {
			v := mon.anonymousView()
			found, more := mon.find(cmp.Or(v.hosts[query], query), false)
			return anonymousCopy(v, found), more
		},
		Events: func(about string) []poolpage.Event {
			v := mon.anonymousView()
			return anonymousCopy(v, mon.events(cmp.Or(v.hosts[about], about), false))
		},
		Chart: func(name string) poolpage.Chart {
			if n := strings.LastIndexByte(name, ' '); n >= 0 { // the chart of an indexer
				name = mon.anonymousView().adminURLs[name[:n]] + name[n:]
			}
			return mon.chart(name, false)
		},
		History: func(id peer.ID) []poolpage.Turn { return anonymousCopy(mon.anonymousView(), mon.history(id, false)) },
	})
}

// anonymousView holds the page data for the public listener, and the aliases of the indexers. It is immutable.
type anonymousView struct {
	pool             *poolpage.Pool
	aliases          map[string]string // by admin host
	hosts, adminURLs map[string]string // by alias
}

func (mon *Monitor) anonymousView() *anonymousView {
	p := mon.Page(false)
	return mon.anonymous.Get(p, func(time.Time) *anonymousView { return newAnonymousView(p) })
}

func newAnonymousView(p *poolpage.Pool) *anonymousView {
	v := &anonymousView{aliases: make(map[string]string), hosts: make(map[string]string), adminURLs: make(map[string]string)}
	for n, node := range p.Nodes {
		if node.Admin == "" { // a lost indexer has no address
			continue
		}
		alias := fmt.Sprint("indexer ", n+1)
		v.aliases[text.Host(node.Admin)] = alias
		v.hosts[alias] = node.Name
		v.adminURLs[alias] = node.Admin
	}
	v.pool = anonymousCopy(v, p)
	for n := range v.pool.Assigners {
		v.pool.Assigners[n].Name = fmt.Sprint("assigner ", n+1)
	}
	for n := range v.pool.Problems {
		v.pool.Problems[n].Remedy = ""
	}
	return v
}

// anonymousCopy is like publicCopy, but also applies anonymousView.redactText to every string.
func anonymousCopy[T any](v *anonymousView, value T) T {
	return redact(redactor{allowed: public, rewrite: v.redactText}, value)
}

var (
	// hostOrURL matches a URL, or a word that may be a host with an optional port. The submatches are the scheme, the host
	// with its port, and the port.
	hostOrURL = regexp.MustCompile(`(https?://(?:[^\s/@]*@)?)?((?:\[[\w:.%]+\]|[\w-]+(?:\.[\w-]+)*)(:\d+)?)(?:/[^\s"]*[^\s":;,.)])?`)
	// clockTime matches the start of a time of day, which also looks like a host with a port.
	clockTime = regexp.MustCompile(`^(?:[\d-]+T)?\d+:\d+$`)
	// instruction matches a clause that contains a command or a flag.
	instruction = regexp.MustCompile(`(?:^|[;:,] )(?:[^;:,]*[ (])?(?:signpost [a-z]|--[a-z])[^;]*`)
)

// maxRedacted is the number of bytes of a text that redactText keeps. The page shows fewer.
const maxRedacted = 1200

// redactText removes instructions for operators from s, and replaces the admin addresses of members by their aliases.
// Unless s describes a publisher, redactText also hides all other addresses, because errors and old events contain
// resolved addresses and those of former members.
func (v *anonymousView) redactText(s string, ofPublisher bool) string {
	if alias, ok := v.aliases[text.Host(s)]; ok {
		return alias
	}
	s = s[:min(len(s), maxRedacted)]
	if strings.Contains(s, "signpost ") || strings.Contains(s, "--") {
		s = strings.TrimPrefix(instruction.ReplaceAllString(s, ""), "; ")
	}
	s = hostOrURL.ReplaceAllStringFunc(s, func(match string) string {
		if !strings.ContainsAny(match, ":/") {
			return cmp.Or(v.aliases[match], match)
		}
		parts := hostOrURL.FindStringSubmatch(match)
		scheme, host, port := parts[1], parts[2], parts[3]
		if alias, ok := v.aliases[host]; ok {
			return alias
		}
		if ofPublisher || scheme == "" && (port == "" || clockTime.MatchString(host)) {
			return match
		}
		return "[address]"
	})
	return strings.Replace(s, "indexer at indexer ", "indexer ", 1) // events about members start with "indexer at URL"
}
