package e2e

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// TestPoolPageExplainsHowToAddAMachine checks that the page of a single, full machine shows the command that adds another.
func TestPoolPageExplainsHowToAddAMachine(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	s := harness.StartServed(t, dir, "full", "--disk-quota", "1", "--freeze-at", "100", "--disk-reserve", "0")
	d := &deployment{dir: dir, operator: advice.Setup{DataDir: s.Dir}}
	tb := startBrowser(t, dir).open(t)
	new(poolPageStory).visit(tb, strings.TrimSuffix(d.pageURL(t), "/"), "")
	tells(tb, "larger --disk-quota")
	tb.screenshot(artefacts(t), "pool-add-a-machine")
	got := read(tb, "the command", chromedp.Evaluate[string](`document.querySelector("#nodes > .steps code").innerText`))
	if want := advice.JoinCommand("NEW_DIR", s.Pool, 1).String(); got != want {
		t.Errorf("the page shows the command %q, want %q", got, want)
	}
}
