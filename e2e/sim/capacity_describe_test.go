package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
)

// describeIndexers returns each member's usage, content and roles, for the report of a failure. The line "has" comes from lookups in the
// store, and lists the heights of the advertisements whose content it finds. The line "role" is what the indexer tells the assigner.
// The caller must hold world.mu.
func (w *world) describeIndexers() string {
	var b strings.Builder
	for _, u := range w.usages() {
		m := u.machine
		fmt.Fprintf(&b, "%s: %s\n", m, u)
		roles, err := m.proc.indexer.Roles().Roles(context.Background(), "")
		if err != nil {
			fmt.Fprintf(&b, "    cannot read its roles: %v\n", err)
			continue
		}
		for _, p := range w.publishers {
			if heights := m.storedHeights(p); heights != "" {
				fmt.Fprintf(&b, "    %s has  %s of %d\n", p.name, heights, len(p.chain))
			}
			for _, role := range roles.Publishers {
				if role.Publisher == p.id {
					fmt.Fprintf(&b, "    %s role %s\n", p.name, w.abbreviate(role))
				}
			}
		}
	}
	return b.String()
}

func (u usage) String() string {
	m := u.machine
	text := fmt.Sprintf("%d KiB, %.0f %% used, %d entries, %d removed", m.sizeKiB, u.node.Usage, u.store.Postings, u.store.Garbage)
	if m.zone() != "" {
		text += ", in " + m.zone()
	}
	if u.node.Frozen {
		text += ", frozen by " + string(u.node.FrozenBy)
	}
	if m.draining {
		text += ", draining"
	}
	if c, isCopying := incomingCopy(u.node); isCopying {
		text += fmt.Sprintf(", at %.0f %% of a copy from %s", 100*c.Done, m.w.abbreviate(c.From))
	}
	return text
}

// abbreviate returns a value as JSON without quotes, and with names instead of peer IDs and CIDs.
func (w *world) abbreviate(value any) string {
	text, _ := json.Marshal(value) // the admin API encodes the same types
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	named := strings.NewReplacer(w.log.names...).Replace(string(text))
	return strings.NewReplacer(`{"/":"`, "", `"}`, "", `"`, "", ",", " ").Replace(named)
}

// storedHeights returns the runs of a chain whose content the indexer finds, such as "1-20 35-40". A run continues across
// advertisements that have no content, or whose content was removed. The caller must hold world.mu.
func (m *machine) storedHeights(p *publisher) string {
	var runs []string
	first, last := 0, 0
	endRun := func() {
		if first > 0 {
			runs = append(runs, fmt.Sprintf("%d-%d", first, last))
		}
		first = 0
	}
	for i, a := range p.chain {
		switch {
		case a != a.record.added:
		case m.has(a.record):
			last = i + 1
			if first == 0 {
				first = last
			}
		case a.record.removal == nil:
			endRun()
		}
	}
	endRun()
	return strings.Join(runs, " ")
}
