package poolpage

import (
	"cmp"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// maxLines limits the number of events, or groups of events, on the page.
const maxLines = 50

// name returns an indexer's host and port, a publisher's display name, or else the abbreviated peer ID.
func (p *Pool) name(id peer.ID) string {
	return cmp.Or(cut(p.Names[id]), cut(p.Called[id]), short(id))
}

// daemonURL matches a URL without a path, such as an indexer's.
var daemonURL = regexp.MustCompile(`\bhttps?://([^\s/?#"]+)(\s|$)`)

// plain returns s with the names of indexers in place of their IDs and URLs, cut to maxText characters.
func (p *Pool) plain(s string) string {
	name := func(id string) string {
		if decoded, err := userinput.PeerID(id); err == nil {
			return p.name(decoded)
		}
		return text.Short(id)
	}
	s = daemonURL.ReplaceAllString(text.ReplaceIDs(s[:min(len(s), utf8.UTFMax*maxText)], name), "$1$2")
	// Truncate only after the IDs have been replaced, so that no ID is cut in the middle.
	return cut(s)
}

// stepTemplates holds two text templates for each kind of step. The first is for a planned or running step, and the
// second is for a finished step.
var stepTemplates = map[string][2]string{
	"assign":  {"PUBLISHERS to ON", "assigned to ON"},
	"handoff": {"PUBLISHERS from FROM to ON", "moved from FROM to ON"},
	"release": {"PUBLISHERS removed from ON", "removed from ON"},
}

// step describes a step of a plan. If publishers is not empty, it names the step's publishers, and the text describes a
// planned or running step. Otherwise the text describes a finished step.
func (p *Pool) step(publishers, kind string, on, from peer.ID) string {
	text := stepTemplates[kind][0]
	if publishers == "" {
		text = stepTemplates[kind][1]
	}
	return strings.NewReplacer("PUBLISHERS", publishers, "FROM", p.name(from), "ON", p.name(on)).Replace(text)
}

// Line is one line in the page's event list. It represents one event, or several events that differ only by time and
// publisher.
type Line struct {
	Last, First time.Time
	Times       int
	Publisher   peer.ID // the publisher of the newest event, if any
	Publishers  int     // number of distinct publishers
	Text, Error string
}

// Tell formats events, which are ordered newest first, and merges similar events into one line. It returns at most
// limit lines.
func (p *Pool) Tell(events []Event, limit int) []*Line {
	var lines []*Line
	known := make(map[Event]*Line) // keyed by the fields that the merged events share
	seen := make(map[*Line]map[peer.ID]bool)
	for _, e := range events {
		if strings.Contains(e.Text, e.Publisher.String()) {
			e.Publisher = "" // the event's text already names the publisher
		}
		k := e
		k.Time = (time.Time{})
		if k.Publisher != "" {
			k.Publisher = "any"
		}
		l := known[k]
		if l == nil && len(lines) == limit {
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
	for key, l := range known {
		if _, isStep := stepTemplates[key.Kind]; isStep {
			l.Text = reasonInPast(l.Text, l.Publishers)
		}
	}
	return lines
}

// ownerCount matches the reason of a step that changes the number of a publisher's owners.
var ownerCount = regexp.MustCompile(`: it has (no owner|too few owners|too many owners)$`)

// reasonInPast rewords such a reason for a finished step, after which it no longer holds.
func reasonInPast(sentence string, publishers int) string {
	subject := "it"
	if publishers > 1 {
		subject = "they"
	}
	return ownerCount.ReplaceAllString(sentence, ": "+subject+" had $1")
}

// sentence describes an event. It omits the publisher, which the page shows as the subject of the sentence.
func (p *Pool) sentence(e Event) string {
	if _, isStep := stepTemplates[e.Kind]; isStep {
		return strings.TrimSuffix(p.step("", e.Kind, e.Indexer, e.From)+": "+cut(text.StepReason(e.Text)), ": ")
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
