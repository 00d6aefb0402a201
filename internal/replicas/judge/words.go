package judge

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/signpost-index/signpost/internal/base/text"
)

// wording holds the display texts of a state. An explanation may contain the placeholder MISSING, which is replaced by
// a description of the content that clients do not find.
type wording struct {
	state                        State
	label, cssClass, explanation string
}

const unreachable = "The publisher is unreachable."

// wordings lists all states, from the least to the most urgent.
var wordings = []wording{
	{Indexed, "Indexed", "ok", "Clients find all of its content."},
	{NoPublisher, "No publisher", "idle", "Its record names no publisher, so no advertisements can be fetched."},
	{Excluded, "Excluded", "warn", "The operator's policy excludes it."},
	{Unreached, "Not reached", "warn", "Clients find all of its known content, but the last sync with the publisher failed."},
	{Unfetched, "Never fetched", "calm", "No indexer has fetched any of its advertisements."},
	{Partial, "Partly indexed", "warn", "Not all of its advertisements are in effect."},
	{Unreachable, "Unreachable", "bad", unreachable},
	{Refused, "Refused", "bad", "Its advertisements cannot be used."},
	{Indexing, "Being indexed", "calm", "MISSING is being indexed."},
	{Unknown, "Not known", "calm", "The indexers have not reported enough to tell."},
	{Failing, "Not fetched", "warn", "MISSING cannot be fetched."},
	{Stopped, "Stopped", "warn", "Clients find all of its content, but no indexer will ingest its next advertisement."},
	{Waiting, "Waiting", "warn", "MISSING is waiting for an indexer that can ingest it."},
	{Silent, "Not findable", "bad", "MISSING cannot be found: an indexer that has it does not answer."},
}

// States returns all states, from the least to the most urgent.
func States() (all []State) {
	for _, w := range wordings {
		all = append(all, w.state)
	}
	return all
}

// Need returns the urgency of the state. It is 0 if the publisher needs no attention, and -1 for an unrecognized state.
func (s State) Need() int {
	return slices.IndexFunc(wordings, func(w wording) bool { return w.state == s })
}

// wording returns the texts for s. An unrecognized state, from a newer version, is shown as Unknown.
func (s State) wording() wording {
	if s.Need() < 0 {
		s = Unknown
	}
	return wordings[s.Need()]
}

// Word returns the short label that pages and tables show for the state.
func (s State) Word() string { return s.wording().label }

// Count summarizes the number of publishers in each state, the most urgent first: "1 waiting, 30 indexed".
func Count(publishers map[State]int) string {
	var said []string
	for _, s := range slices.SortedFunc(maps.Keys(publishers), func(a, b State) int { return cmp.Compare(b.Need(), a.Need()) }) {
		said = append(said, humanize.Comma(int64(publishers[s]))+" "+strings.ToLower(s.Word()))
	}
	return strings.Join(said, ", ")
}

// Shade returns the CSS class of the state in package webui.
func (s State) Shade() string { return s.wording().cssClass }

// Sentence says what the state means for clients, without the last error.
func (j Judgement) Sentence() string {
	sentences := []string{j.explanation()}
	if !j.State.Found() && (j.Finds == Some || j.Finds == None) {
		sentences = append(sentences, "This index itself serves "+j.Finds+" of its content.") // a fallback may have more
	}
	if j.Unreachable && j.State != Unreachable {
		sentences = append(sentences, unreachable)
	}
	if j.Detail != "" {
		sentences = append(sentences, j.Detail)
	}
	return strings.Join(sentences, " ")
}

func (j Judgement) explanation() string {
	missing := "New content"
	switch {
	case j.State.Found() && j.Detail != "":
		return "All of its known advertisements are processed."
	case j.State == Unreached && j.Missing > 0:
		return "It has announced new content, which cannot be fetched. Clients find the older content."
	case j.Missing > 0:
		missing = "The content of " + text.Count(j.Missing, "advertisement")
	case j.Gap:
		missing = "Part of its chain"
	}
	return strings.Replace(j.State.wording().explanation, "MISSING", missing, 1)
}

// OneReplica is an assigner's statement about the survival of a pool that is meant to keep one replica. That is not a fault.
const OneReplica = "the pool would not survive the loss of one indexer: it keeps one replica"
