package poolpage

import (
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/base/advice"
)

// TestPageOfOneMachine checks that a single machine's page omits what needs a second one, and shows how to add it.
func TestPageOfOneMachine(t *testing.T) {
	machine := func(name string) Node {
		return Node{ID: newID(t), Name: name, State: "active", Actions: []Action{{Label: "Freeze", Do: "PUT /freeze"}}}
	}
	join, commands := advice.JoinCommand("NEW_DIR", "a:3002", 0).Unpack()
	p := &Pool{
		Nodes:   []Node{machine("a:3002")},
		Actions: []Action{{Label: "Add a machine", Ask: "To add a machine, run " + join, Commands: commands}},
	}
	p.UnderReplicated = 2
	check := func(pool string, want map[string]bool) {
		t.Helper()
		body := textOf(t, get(t, Operate, p, nil, ""))
		for text, shown := range want {
			if got := strings.Contains(body, text); got != shown {
				t.Errorf("%s: the page has %q: got %v, want %v", pool, text, got, shown)
			}
		}
	}
	command, folded := "<code>"+join+"</code>", "<summary>Add a machine"
	check("one machine", map[string]bool{
		command: true, folded: false, `data-do=""`: false, "<hr>": false, `id="moves"`: false, `#moves"`: false, "2 under-replicated": false,
	})

	p.Tasks = []Task{{ID: "upgrade-1", State: "running", Total: 1}}
	check("one machine with a task", map[string]bool{`id="moves"`: true, `#moves"`: true})

	p.Tasks, p.Nodes = nil, append(p.Nodes, machine("b:3002"))
	check("two machines", map[string]bool{command: true, folded: true, `id="moves"`: true, `#moves"`: true, "2 under-replicated": true})
}
