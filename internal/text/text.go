// Package text has how peer IDs, rates and errors are shown to people: in the tables
// of the command line and on the pool page.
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

// ids finds peer IDs and CIDs, which begin alike.
var ids = regexp.MustCompile(`\b(?:12D3KooW|16Uiu2HA|Qm|bafy|bafk|bagu)[0-9A-Za-z]{38,}\b`)

// Short is s with each peer ID and CID in it cut to its first four and last six
// characters, such as 12D3…aB3xY9. Six tell a hundred thousand peers apart, but for one
// pair in every seventh pool.
func Short(s string) string {
	return ReplaceIDs(s, func(id string) string { return id[:4] + "…" + id[len(id)-6:] })
}

// ReplaceIDs is s with each peer ID and CID in it replaced.
func ReplaceIDs(s string, with func(id string) string) string {
	return ids.ReplaceAllStringFunc(s, with)
}

// Host is the URL of a daemon without its scheme, as people name the daemon.
func Host(url string) string {
	_, host, found := strings.Cut(url, "://")
	if !found {
		return url
	}
	return strings.TrimRight(host, "/")
}

// Rate is a number of things a second. It has a prefix from a thousand on, and none
// below one: 570 m would be read as millions.
func Rate(r float64) string {
	if r < 1 {
		return humanize.FtoaWithDigits(r, 2)
	}
	return strings.TrimSpace(humanize.SIWithDigits(r, 1, ""))
}

// Count is a number with its noun, which has a plural with s, or with es after h.
func Count(n int, noun string) string {
	if n != 1 && strings.HasSuffix(noun, "h") {
		noun += "e"
	}
	if n != 1 {
		noun += "s"
	}
	return humanize.Comma(int64(n)) + " " + noun
}

// All has the text of each thing in a list.
func All[T fmt.Stringer](list []T) []string {
	texts := make([]string, len(list))
	for n, one := range list {
		texts[n] = one.String()
	}
	return texts
}

// Some names the first of a list, up to most, and says how many more there are.
func Some[T any](list []T, most int, separator string) string {
	var names []string
	for _, one := range list[:min(len(list), most)] {
		names = append(names, fmt.Sprint(one))
	}
	said := strings.Join(names, separator)
	if more := len(list) - most; more > 0 {
		said += fmt.Sprintf(" and %d more", more)
	}
	return said
}

var (
	// place is in a layer that says at which address or peer something failed.
	place = regexp.MustCompile(`[a-z]+://[^\s"]+|/[a-zA-Z0-9]|` + ids.String())
	// request is a layer that names an operation and its server, which is followed by a path there, or its file.
	request = regexp.MustCompile(`^(?:\w+ )?"?([a-z]+://[^\s"/]+|[.~]*/[^\s"]+)[^\s]*$`)
	// step is a layer that names a step of a request, and not what was wrong.
	step = regexp.MustCompile(`^(fetch|connect|discover|open stream|read (status|roles|assignments)|unavailable|read|write|((dial|read|write) (tcp|udp)|lookup )\S*.*)$`)
)

// Cause is the text of an error as one sentence that begins with the cause. An error
// that was wrapped again and again, "fetch head of X: head of X: fetch: Get URL: dial tcp
// ADDRESS: connect: connection refused", becomes "connection refused (URL)". Errors
// that were joined, a line each, stay apart.
func Cause(err string) string {
	var causes []string
	for line := range strings.Lines(err) {
		if c := cause(strings.TrimSpace(line)); c != "" && !slices.Contains(causes, c) {
			causes = append(causes, c)
		}
	}
	return strings.Join(causes, "; ")
}

// Once is the text of an error without what a line of it says twice: steps of a request, and requests to a
// server or operations on a file that is named before.
func Once(err string) string {
	lines := strings.Split(err, "\n")
	for i, line := range lines {
		layers := strings.Split(line, ": ")
		kept := layers[:0:0]
		for n, l := range layers {
			at := request.FindStringSubmatch(l)
			known := at != nil && slices.ContainsFunc(kept, func(k string) bool { return strings.Contains(k, at[1]) })
			if n == len(layers)-1 || !known && !step.MatchString(l) {
				kept = append(kept, l)
			}
		}
		lines[i] = strings.Join(kept, ": ")
	}
	return strings.Join(lines, "\n")
}

func cause(err string) string {
	layers := strings.Split(err, ": ")
	last := len(layers) - 1
	var where, url string
	var why []string
	for n, l := range layers {
		at := place.FindString(l)
		switch {
		case n < last && strings.Contains(at, "://"):
			url = at // the innermost says most
		case n < last && at != "":
			where = cmp.Or(where, l)
		case n < last && step.MatchString(l):
		default:
			why = slices.DeleteFunc(why, func(outer string) bool { return says(l, outer) })
			why = append(why, l)
		}
	}
	text := strings.Join(why, ": ")
	if at := cmp.Or(url, where); at != "" && !strings.Contains(text, at) {
		text += " (" + at + ")"
	}
	return text
}

// says reports whether text has all words of part.
func says(text, part string) bool {
	words := strings.Fields(strings.ToLower(text))
	for _, w := range strings.Fields(strings.ToLower(part)) {
		if !slices.Contains(words, w) {
			return false
		}
	}
	return true
}

// Took is a length of time in one unit, with two digits where they matter: 0.7 ms, 42 ms,
// 1.3 s, 12 min, 3 h, 5 days.
func Took(d time.Duration) string {
	d = max(d, 0)
	for _, u := range []struct {
		upTo, one time.Duration
		name      string
	}{{time.Second, time.Millisecond, "ms"}, {2 * time.Minute, time.Second, "s"}, {2 * time.Hour, time.Minute, "min"}, {48 * time.Hour, time.Hour, "h"}} {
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

// Tally counts the words for a list, in the order in which they come first: "1 down, 12 active".
func Tally[T any](list []T, word func(T) string) string {
	var order []string
	count := make(map[string]int64)
	for _, it := range list {
		if count[word(it)]++; count[word(it)] == 1 {
			order = append(order, word(it))
		}
	}
	for n, w := range order {
		order[n] = humanize.Comma(count[w]) + " " + w
	}
	return strings.Join(order, ", ")
}

// Seconds is Took of a number of seconds.
func Seconds(n float64) string { return Took(time.Duration(n * float64(time.Second))) }
