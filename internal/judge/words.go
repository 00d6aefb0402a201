package judge

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/signpost-index/signpost/internal/text"
)

// Word is the state in a word or two, as pages and tables show it.
func (s State) Word() string {
	switch s {
	case Indexed:
		return "Indexed"
	case Unreached:
		return "Not reached"
	case Stopped:
		return "Takes nothing new"
	case Indexing:
		return "Being indexed"
	case Failing:
		return "Not fetched"
	case Unfetched:
		return "Never fetched"
	case Waiting:
		return "Waiting"
	case Silent:
		return "Not findable"
	}
	return "Not known"
}

// Count says how many publishers stand how, those in need first: "1 waiting, 30 indexed".
func Count(publishers map[State]int) string {
	var said []string
	for _, s := range slices.SortedFunc(maps.Keys(publishers), func(a, b State) int { return cmp.Compare(b.Need(), a.Need()) }) {
		said = append(said, humanize.Comma(int64(publishers[s]))+" "+strings.ToLower(s.Word()))
	}
	return strings.Join(said, ", ")
}

// Shade is the class that package look shows the state with.
func (s State) Shade() string {
	switch {
	case s == Indexed:
		return "ok"
	case s == Silent:
		return "bad"
	case s == Unreached, s.Need() > Unknown.Need():
		return "warn"
	}
	return "calm"
}

// Sentence says what the state means for clients, without the cause.
func (j Judgement) Sentence() string {
	missing := "New content"
	if j.Missing > 0 {
		missing = "The content of " + text.Count(j.Missing, "advertisement")
	}
	switch j.State {
	case Indexed:
		return "Clients find all of its content."
	case Unreached:
		if j.Missing > 0 {
			return "It has announced new content, which cannot be fetched. Clients find the older content."
		}
		return "Clients find all content that is known of it, but the last visit to the publisher failed."
	case Stopped:
		return "Clients find all of its content, but no indexer takes what comes next."
	case Indexing:
		return missing + " is being indexed."
	case Failing:
		return missing + " cannot be fetched."
	case Unfetched:
		return "No indexer has ever fetched anything of it."
	case Waiting:
		return missing + " waits, as no indexer takes it."
	case Silent:
		return missing + " cannot be found: an indexer that has it does not answer."
	}
	return "The indexers that were read do not know enough to tell."
}
