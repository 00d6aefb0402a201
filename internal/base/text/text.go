// Package text formats peer IDs, numbers, durations and errors for command-line output and web pages.
package text

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// ids matches peer IDs and CIDs by their common prefixes.
var ids = regexp.MustCompile(`\b(?:12D3KooW|16Uiu2HA|Qm|bafy|bafk|bagu)[0-9A-Za-z]{38,}\b`)

// Short abbreviates each peer ID and CID in s to its first four and last six characters, such as 12D3…aB3xY9. Among
// 100,000 peers, the probability that any two abbreviations collide is about 1 in 7.
func Short(s string) string {
	return ReplaceIDs(s, func(id string) string { return id[:4] + "…" + id[len(id)-6:] })
}

// ReplaceIDs replaces each peer ID and CID in s with the result of the given function.
func ReplaceIDs(s string, with func(id string) string) string {
	return ids.ReplaceAllStringFunc(s, with)
}

// Host returns a daemon's URL without the scheme and trailing slashes, for use as a display name.
func Host(url string) string {
	_, host, found := strings.Cut(url, "://")
	if !found {
		return url
	}
	return strings.TrimRight(host, "/")
}

// Rate formats a per-second rate, with an SI prefix for values of 1,000 and above. Values below 1 get no prefix,
// because "570 m" could be misread as millions.
func Rate(r float64) string {
	if r < 1 {
		return humanize.FtoaWithDigits(r, 2)
	}
	return strings.TrimSpace(humanize.SIWithDigits(r, 1, ""))
}

// Count formats n followed by noun. Unless n is 1, it pluralizes the noun by adding "s", or "es" after an "h".
func Count(n int, noun string) string {
	if n != 1 && strings.HasSuffix(noun, "h") {
		noun += "e"
	}
	if n != 1 {
		noun += "s"
	}
	return humanize.Comma(int64(n)) + " " + noun
}

// All returns the result of String for each element of list.
func All[T fmt.Stringer](list []T) []string {
	texts := make([]string, len(list))
	for n, one := range list {
		texts[n] = one.String()
	}
	return texts
}

// Some joins the first elements of list with separator, and appends "and N more" if any are left out. It shows at most
// limit elements.
func Some[T any](list []T, limit int, separator string) string {
	var names []string
	for _, one := range list[:min(len(list), limit)] {
		names = append(names, fmt.Sprint(one))
	}
	said := strings.Join(names, separator)
	if more := len(list) - limit; more > 0 {
		said += fmt.Sprintf(" and %d more", more)
	}
	return said
}

var (
	// locationPattern matches a URL, path or ID that shows where an operation failed. This and the following pattern
	// apply to one layer of a wrapped error, which is the text between two colons.
	locationPattern = regexp.MustCompile(`[a-z]+://[^\s"]+|/[a-zA-Z0-9]|` + ids.String())
	// stepPattern matches a layer of a wrapped error that only names a step of a request, without describing the
	// problem.
	stepPattern = regexp.MustCompile(`^(fetch|connect|discover|open stream|read (status|roles|assignments)|unavailable|read|write|` +
		`((dial|read|write) (tcp|udp)|lookup )\S*.*)$`)
)

// Cause shortens an error message to one sentence that starts with the root cause. For example, "fetch head of X: head
// of X: fetch: Get URL: dial tcp ADDRESS: connect: connection refused" becomes "connection refused (URL)". Each line of
// a joined error is shortened separately, and the results are separated by semicolons.
//
// Cause is for displaying errors that exist only as text, such as a publisher's last error in the store. It merely omits layers,
// so a layer that it does not recognize makes the result longer. Use [Brief] for an error value.
func Cause(err string) string {
	var causes []string
	for line := range strings.Lines(err) {
		if c := cause(strings.TrimSpace(line)); c != "" && !slices.Contains(causes, c) {
			causes = append(causes, c)
		}
	}
	return strings.Join(causes, "; ")
}

func cause(err string) string {
	layers := strings.Split(err, ": ")
	last := len(layers) - 1
	var where, url string
	var why []string
	for n, l := range layers {
		at := locationPattern.FindString(l)
		switch {
		case n < last && strings.Contains(at, "://"):
			url = at // the innermost URL is the most specific
		case n < last && at != "":
			where = cmp.Or(where, l)
		case n < last && stepPattern.MatchString(l):
		default:
			why = slices.DeleteFunc(why, func(outer string) bool { return containsWords(l, outer) })
			why = append(why, l)
		}
	}
	text := strings.Join(why, ": ")
	if at := cmp.Or(url, where); at != "" && !strings.Contains(text, at) {
		text += " (" + at + ")"
	}
	return text
}

// containsWords reports whether the first string contains every word of the second, ignoring case.
func containsWords(text, part string) bool {
	words := strings.Fields(strings.ToLower(text))
	for _, w := range strings.Fields(strings.ToLower(part)) {
		if !slices.Contains(words, w) {
			return false
		}
	}
	return true
}

// Took formats a duration in a single unit, with one decimal for small values in ms and s. Examples are 0.7 ms, 42 ms,
// 1.3 s, 12 min, 3 h and 5 days.
func Took(d time.Duration) string {
	d = max(d, 0)
	for _, u := range []struct {
		upTo, one time.Duration
		name      string
	}{{time.Second, time.Millisecond, "ms"}, {2 * time.Minute, time.Second, "s"}, {2 * time.Hour, time.Minute, "min"},
		{48 * time.Hour, time.Hour, "h"}} {
		n := float64(d) / float64(u.one)
		switch {
		case d >= u.upTo:
		case n < 9.95 && u.one <= time.Second:
			return fmt.Sprintf("%.1f %s", n, u.name)
		default:
			return fmt.Sprintf("%.0f %s", n, u.name)
		}
	}
	return fmt.Sprintf("%.0f days", d.Hours()/24)
}

// Tally counts the elements of list by the label that labelOf returns for each. It formats the counts in order of first
// appearance, such as "1 down, 12 active".
func Tally[T any](list []T, labelOf func(T) string) string {
	var order []string
	count := make(map[string]int64)
	for _, it := range list {
		count[labelOf(it)]++
		if count[labelOf(it)] == 1 {
			order = append(order, labelOf(it))
		}
	}
	for n, w := range order {
		order[n] = humanize.Comma(count[w]) + " " + w
	}
	return strings.Join(order, ", ")
}

// Seconds is like [Took], for a duration in seconds.
func Seconds(n float64) string { return Took(time.Duration(n * float64(time.Second))) }
