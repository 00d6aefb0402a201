package page

import (
	"cmp"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/text"
)

// maxLines is how many events, or groups of them, the page shows.
const maxLines = 50

// name is host and port of an indexer, what operators call a publisher, or else a short peer ID.
func (p *Pool) name(id peer.ID) string {
	return cmp.Or(cut(p.Names[id]), cut(p.Called[id]), short(id))
}

// daemonURL is a URL without a path, as indexers have.
var daemonURL = regexp.MustCompile(`\bhttps?://([^\s/?#"]+)(\s|$)`)

// plain returns s with the names of indexers in place of their IDs and URLs, cut to maxText characters.
func (p *Pool) plain(s string) string {
	s = text.ReplaceIDs(s[:min(len(s), utf8.UTFMax*maxText)], func(id string) string {
		if decoded, err := peer.Decode(id); err == nil {
			return p.name(decoded)
		}
		return text.Short(id)
	})
	return cut(daemonURL.ReplaceAllString(s, "$1$2")) // last, so that no ID is cut in the middle
}

// deeds say what each kind of step does with publishers, and what it has done.
var deeds = map[string][2]string{
	"assign":   {"PUBLISHERS to ON", "assigned to ON"},
	"handoff":  {"PUBLISHERS from FROM to ON", "moved from FROM to ON"},
	"close":    {"PUBLISHERS closed at ON, which keeps its content", "closed at ON, which keeps its content"},
	"backfill": {"older advertisements of PUBLISHERS to ON", "older advertisements fetched by ON"},
	"release":  {"PUBLISHERS removed from ON", "removed from ON"},
}

// step says what is done with publishers, now or later; without publishers, what was done.
func (p *Pool) step(publishers, kind string, on, from peer.ID) string {
	text := deeds[kind][0]
	if publishers == "" {
		text = deeds[kind][1]
	}
	return strings.NewReplacer("PUBLISHERS", publishers, "FROM", p.name(from), "ON", p.name(on)).Replace(text)
}

// Line is one event, or several that differ only by time and publisher.
type Line struct {
	Last, First time.Time
	Times       int
	Publisher   peer.ID // of the last; empty: none
	Publishers  int     // how many
	Text, Error string
}

// Tell puts events into words, the newest first, and repetitions into one line. It leaves out what would be
// more than most lines.
func (p *Pool) Tell(events []Event, most int) []*Line {
	var lines []*Line
	known := make(map[Event]*Line) // by what they have in common
	seen := make(map[*Line]map[peer.ID]bool)
	for _, e := range events {
		if strings.Contains(e.Text, e.Publisher.String()) {
			e.Publisher = "" // the text names it
		}
		k := e
		if k.Time = (time.Time{}); k.Publisher != "" {
			k.Publisher = "any"
		}
		l := known[k]
		if l == nil && len(lines) == most {
			continue
		}
		if l == nil {
			l = &Line{Last: e.Time, Publisher: e.Publisher, Text: p.sentence(e), Error: text.Cause(e.Error)}
			known[k], seen[l] = l, make(map[peer.ID]bool)
			lines = append(lines, l)
		}
		l.First = e.Time
		l.Times++
		if e.Publisher != "" && !seen[l][e.Publisher] {
			seen[l][e.Publisher] = true
			l.Publishers++
		}
	}
	return lines
}

// sentence is an event without its publisher, which is the subject if there is one.
func (p *Pool) sentence(e Event) string {
	if _, isStep := deeds[e.Kind]; isStep {
		return strings.TrimSuffix(p.step("", e.Kind, e.Indexer, e.From)+": "+cut(e.Text), ": ")
	}
	if e.Kind == "operator" {
		return "Operator: " + p.plain(e.Text)
	}
	said := cmp.Or(p.plain(e.Text), cut(e.Kind))
	if e.Indexer == "" || strings.Contains(said, p.name(e.Indexer)) {
		return said
	}
	if word, _, _ := strings.Cut(said, ":"); states[word] != (state{}) {
		return p.name(e.Indexer) + " is " + said
	}
	if said == "restarted" {
		return p.name(e.Indexer) + " restarted"
	}
	return p.name(e.Indexer) + ": " + said
}
