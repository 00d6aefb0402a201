package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestServeLooksLikeOneIndex checks the banner, the commands and the pool page of a pool of two machines.
func TestServeLooksLikeOneIndex(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	followed := harness.FreeAddr(t)
	first := harness.StartServed(t, dir, "first", "--allow-private", "--follow", "http://user:password@"+followed)
	if list := harness.CommandOK(t, "pool", "list", "--data", first.Dir).Stdout; !strings.HasPrefix(list, "1 indexer, ") {
		t.Errorf("pool list of one machine must start with its size:\n%s", list)
	}
	second := harness.StartServed(t, dir, "second", append(first.JoinFlags(), "--disk-quota", "3GiB")...)
	_, banner, _ := strings.Cut(second.Log(), "====\n")
	banner, _, _ = strings.Cut(banner, "====")
	for _, want := range []string{second.HTTP, second.Pool, "http://" + followed, "3.0 GiB"} {
		if !strings.Contains(banner, want) {
			t.Errorf("the banner lacks %q:\n%s", want, banner)
		}
	}

	c := harness.NewChain(t, "replicated")
	c.Add("only", harness.Multihashes("replicated", 7))
	c.Announce(first.HTTP)
	first.AwaitOutput(t, "pool list", "the pool would survive", "1 indexed", "  primary", "  standby")
	first.AwaitOutput(t, "status --json", `"EntriesEstimate":14`)
	first.AwaitOutput(t, "status", "about 7 index entries\n")

	page := harness.Spawn(t, dir, "page", "pool", "page", "--data", first.Dir, "--listen", harness.AnyPort, "--json")
	var printed struct{ Page string }
	page.Await(0, "the URL of the page", func(line []byte) bool { return json.Unmarshal(line, &printed) == nil })
	harness.Eventually(t, "the pool page has one row for each machine", func() error {
		body := string(harness.MustGet(t, printed.Page, "text/html").Body)
		counts := map[string]int{`<td data-is="Disk">`: 2, "from clients": 2, "standby assigner, passive": 1, `id="daemons"`: 0}
		for text, want := range counts {
			if got := strings.Count(body, text); got != want {
				return fmt.Errorf("it has %q %d times, want %d", text, got, want)
			}
		}
		return nil
	})
	list := harness.CommandOK(t, "pool", "list", "--data", first.Dir).Stdout
	if strings.Contains(list, "DAEMON") || strings.Contains(list, "LOOKUPS AT") {
		t.Errorf("pool list must have one row for each machine:\n%s", list)
	}
}
