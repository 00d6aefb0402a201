package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// TestServeLooksLikeOneIndex checks the banner, the commands and the pool page of a pool of two machines.
func TestServeLooksLikeOneIndex(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	followed := freeAddr(t)
	first := startServed(t, dir, "first", "--allow-private", "--follow", "http://user:password@"+followed)
	if list := commandOK(t, "pool", "list", "--data", first.dir).stdout; !strings.HasPrefix(list, "1 indexer, ") {
		t.Errorf("pool list of one machine must start with its size:\n%s", list)
	}
	second := startServed(t, dir, "second", append(first.joinFlags(), "--disk-quota", "3GiB")...)
	_, banner, _ := strings.Cut(second.log(), "====\n")
	banner, _, _ = strings.Cut(banner, "====")
	for _, want := range []string{second.HTTP, second.Pool, "http://" + followed, "3.0 GiB"} {
		if !strings.Contains(banner, want) {
			t.Errorf("the banner lacks %q:\n%s", want, banner)
		}
	}

	c := newChain(t, "replicated")
	c.add("only", multihashes("replicated", 7))
	c.announce(first.HTTP)
	first.awaitOutput(t, "pool list", "the pool would survive", "1 indexed", "  primary", "  standby")
	first.awaitOutput(t, "status --json", `"EntriesEstimate":14`)
	first.awaitOutput(t, "status", "about 7 index entries\n")

	page := spawn(t, dir, "page", "pool", "page", "--data", first.dir, "--listen", anyPort, "--json")
	var printed struct{ Page string }
	page.await(0, "the URL of the page", func(line []byte) bool { return json.Unmarshal(line, &printed) == nil })
	eventually(t, "the pool page has one row for each machine", func() error {
		body := string(mustGet(t, printed.Page, "text/html").body)
		counts := map[string]int{`<td data-is="Disk">`: 2, "from clients": 2, "standby assigner, passive": 1, `id="daemons"`: 0}
		for text, want := range counts {
			if got := strings.Count(body, text); got != want {
				return fmt.Errorf("it has %q %d times, want %d", text, got, want)
			}
		}
		return nil
	})
	list := commandOK(t, "pool", "list", "--data", first.dir).stdout
	if strings.Contains(list, "DAEMON") || strings.Contains(list, "LOOKUPS AT") {
		t.Errorf("pool list must have one row for each machine:\n%s", list)
	}
}
