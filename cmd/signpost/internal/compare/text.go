package compare

import (
	"fmt"
	"strings"

	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
)

// Text formats r for the user.
func (r Result) Text(s screen.Layout) string {
	var out strings.Builder
	fmt.Fprintf(&out, "%s of %s multihashes were found in at least one index\n", screen.Comma(r.Found), screen.Comma(r.Asked))
	if r.Equal {
		fmt.Fprintf(&out, "the %d indexes return the same results and list the same providers\n", len(r.URLs))
		return out.String()
	}
	head := []string{"provider"}
	for n, u := range r.URLs {
		fmt.Fprintf(&out, "index %d: %s found %s", n+1, u, screen.Comma(r.FoundBy[n]))
		if r.Undecided[n] > 0 {
			fmt.Fprintf(&out, "; %s lookups were inconclusive", screen.Comma(r.Undecided[n]))
		}
		out.WriteString("\n")
		head = append(head, fmt.Sprintf("index %d lacks", n+1))
	}
	if len(r.Providers) == 0 {
		return out.String()
	}
	head = append(head, "other contexts", "other metadata", "other addresses")
	var rows [][]any
	for _, p := range r.Providers {
		row := []any{p.ID}
		for n := range r.URLs {
			cell := screen.Comma(p.Lacks[n])
			if p.Unlisted[n] {
				cell += ", not listed"
			}
			row = append(row, cell)
		}
		rows = append(rows, append(row, screen.Comma(p.Contexts), screen.Comma(p.Metadata), screen.Comma(p.Addresses)))
	}
	fmt.Fprintf(&out, "multihashes with different results: %s\n%s", screen.Comma(r.Different), s.Table(head, rows))
	for _, example := range r.Examples {
		fmt.Fprintf(&out, "for example %s: %s\n", example.Multihash, example.Difference)
	}
	return out.String()
}
